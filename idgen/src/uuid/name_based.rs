//! UUIDs of names: versions 3 and 5.

use md5::Md5;
use sha1::Sha1;
use sha1::digest::Digest;

use super::Uuid;

/// Namespaces from the RFC (section 6.6, table 3).
impl Uuid {
    /// For fully qualified domain names.
    pub const NAMESPACE_DNS: Self = Self::from_u128(0x6ba7_b810_9dad_11d1_80b4_00c0_4fd4_30c8);
    /// For URLs.
    pub const NAMESPACE_URL: Self = Self::from_u128(0x6ba7_b811_9dad_11d1_80b4_00c0_4fd4_30c8);
    /// For object identifiers.
    pub const NAMESPACE_OID: Self = Self::from_u128(0x6ba7_b812_9dad_11d1_80b4_00c0_4fd4_30c8);
    /// For X.500 distinguished names, in DER or as text.
    pub const NAMESPACE_X500: Self = Self::from_u128(0x6ba7_b814_9dad_11d1_80b4_00c0_4fd4_30c8);
}

impl Uuid {
    /// Makes the id of a name in a namespace, with MD5 (section 5.3). The same name always has the same id, but you
    /// must bring it into a canonical form first (section 6.5). Use [`v5`](Self::v5) unless you already have ids of
    /// version 3.
    pub fn v3(namespace: Self, name: &[u8]) -> Self {
        Self::of_hash::<Md5>(namespace, name, 3)
    }

    /// Makes the id of a name in a namespace, with SHA-1 (section 5.5). The same name always has the same id. The id
    /// does not hide the name. And since SHA-1 is broken, somebody who can choose names may find two with the same id
    /// (section 6.7).
    pub fn v5(namespace: Self, name: &[u8]) -> Self {
        Self::of_hash::<Sha1>(namespace, name, 5)
    }

    /// Uses the first 128 bits of a hash of the namespace and the name.
    fn of_hash<D: Digest>(namespace: Self, name: &[u8], version: u8) -> Self {
        let hash = D::new().chain_update(namespace.to_bytes()).chain_update(name).finalize();
        let first = hash.iter().take(16).fold(0, |bits, byte| bits << 8 | u128::from(*byte));
        Self::with_version(first, version)
    }
}
