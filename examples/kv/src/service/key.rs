//! The keys of the map. Short ones are stored inline: a search compares about twenty keys, and each pointer would cost a cache miss.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The longest key that is stored inline. With its length byte and the enum's tag, it takes as much space as `Key::Long`.
const SHORT_BYTES: usize = 38;

/// A key of the map. It compares, hashes and serializes as its bytes do.
#[derive(Clone)]
pub(super) enum Key {
    Short(u8, [u8; SHORT_BYTES]),
    Long(Bytes),
}

impl Key {
    /// A short key is padded with zeros, which keeps its order.
    #[inline]
    fn start(&self) -> Option<u128> {
        let Self::Short(_, bytes) = self else { return None };
        bytes.first_chunk().copied().map(u128::from_be_bytes)
    }

    #[cold]
    #[inline(never)]
    fn cmp_bytes(&self, other: &Self) -> Ordering {
        self.bytes().cmp(other.bytes())
    }

    fn bytes(&self) -> &[u8] {
        match self {
            Self::Short(len, bytes) => bytes.get(..usize::from(*len)).unwrap_or_default(),
            Self::Long(bytes) => bytes,
        }
    }
}

impl From<&Bytes> for Key {
    #[inline]
    fn from(key: &Bytes) -> Self {
        let mut bytes = [0; SHORT_BYTES];
        let Some((start, len)) = bytes.get_mut(..key.len()).zip(u8::try_from(key.len()).ok()) else {
            return Self::Long(key.clone());
        };
        start.copy_from_slice(key);
        Self::Short(len, bytes)
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        self.bytes()
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.bytes() == other.bytes()
    }
}

impl Eq for Key {}

impl PartialOrd for Key {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Key {
    /// Most keys differ in their first 16 bytes, and comparing those as one number saves a call of `memcmp`.
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        match (self.start(), other.start()) {
            (Some(own), Some(other)) if own != other => {
                if own < other {
                    Ordering::Less
                } else {
                    Ordering::Greater
                }
            }
            _ => self.cmp_bytes(other),
        }
    }
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.bytes().hash(state);
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Bytes::copy_from_slice(self.bytes()).fmt(f)
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.bytes())
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Bytes::deserialize(deserializer).map(|key| Self::from(&key))
    }
}
