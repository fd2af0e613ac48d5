//! The data of all workloads.

use bytes::Bytes;
use synod_etcd::internal::PutRequest;

/// How many keys the servers hold.
pub const KEYS: usize = 100_000;
/// The length of every value.
pub const VALUE_BYTES: usize = 256;

/// The range of all keys.
pub(crate) const FIRST: Bytes = Bytes::from_static(b"/registry/bench/");
pub(crate) const END: Bytes = Bytes::from_static(b"/registry/bench0");

/// Keys are ordered like their numbers.
pub(crate) fn key(number: usize) -> Bytes {
    format!("/registry/bench/{number:08}").into()
}

/// Neither server compresses or deduplicates values, so all are the same.
pub(crate) fn put(number: usize) -> PutRequest {
    PutRequest { key: key(number), value: Bytes::from_static(&[b'v'; VALUE_BYTES]), ..PutRequest::default() }
}

/// A linear congruential generator, with Knuth's constants. The field is its seed.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % limit
    }
}
