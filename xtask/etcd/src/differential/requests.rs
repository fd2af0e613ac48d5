//! Makes up requests. Keys, values, revisions and leases come from small sets, so that requests often concern each other.

use bytes::Bytes;
use synod_etcd::internal::{
    CompactionRequest, Compare, DeleteRangeRequest, Empty, LeaseGrantRequest, LeaseId,
    LeaseTimeToLiveRequest, PutRequest, RangeRequest, Request as Operation, RequestOp, TxnRequest,
    WatchCreateRequest,
};
use synod_transport::rng::Rng;

use super::endpoint::{Method, Request};

/// Both servers get these limits, which are low so that requests often reach them.
pub(super) const MAX_REQUEST_BYTES: usize = 4096;
pub(super) const MAX_OPERATIONS: usize = 8;
/// etcd counts the id that it gives a request too, which takes up to this much. So no request is that close to the limit.
const ENVELOPE_BYTES: usize = 20;
/// gRPC refuses a longer message before the server sees it.
pub(super) const MAX_MESSAGE_BYTES: usize = MAX_REQUEST_BYTES + (512 << 10);
/// The ids of the leases that get keys. They outlast the run.
pub(super) const LEASES: [i64; 6] = [1, 2, 3, 1 << 40, i64::MAX, -7];
const MAX_TTL: i64 = 9_000_000_000;

#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Revisions {
    pub(super) current: i64,
    pub(super) compacted: i64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Route {
    pub(super) node: usize,
    pub(super) encoding: Encoding,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Encoding {
    Grpc,
    Json,
    CamelCaseJson,
}

pub(super) struct Generator {
    rng: Rng,
    pub(super) revisions: Revisions,
    short_leases: i64,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        Self { rng: Rng::new(seed), revisions: Revisions::default(), short_leases: 0 }
    }

    pub(super) fn one_in(&mut self, cases: u64) -> bool {
        self.rng.below(cases) == 0
    }

    pub(super) fn route(&mut self) -> Route {
        let json = self.pick([Encoding::Json, Encoding::Json, Encoding::CamelCaseJson]);
        Route { node: self.pick([0, 1, 2]), encoding: if self.one_in(5) { json } else { Encoding::Grpc } }
    }

    /// Any request but a watch or a compaction that succeeds.
    pub(super) fn request(&mut self) -> Request {
        loop {
            let request = self.any_request();
            if !(MAX_REQUEST_BYTES - ENVELOPE_BYTES..=MAX_REQUEST_BYTES).contains(&request.protobuf.0.len()) {
                return request;
            }
        }
    }

    pub(super) fn compaction(&mut self) -> Request {
        let revision = self.revisions.current - self.pick([0, 1, 7, 20, 40, 150]);
        Request::new(Method::Compact, &CompactionRequest { revision, physical: self.one_in(2) })
    }

    pub(super) fn watch(&mut self) -> WatchCreateRequest {
        let ((key, range_end), Revisions { current, compacted }) = (self.keys(), self.revisions);
        let (past, future) = (self.between(compacted, current), current + self.between(1, 20));
        let starts =
            [0, 0, past, past, current, future, compacted - 1, compacted, compacted, compacted + 1, -3];
        // A negative start has a meaning only once it is compacted.
        let start_revision = self.pick(starts).max(if compacted > 0 { i64::MIN } else { 0 });
        WatchCreateRequest {
            key,
            range_end,
            start_revision,
            progress_notify: self.one_in(3),
            filters: self.pick([&[][..], &[], &[], &[], &[0], &[1], &[1, 1], &[1, 0]]).to_vec(),
            prev_kv: self.one_in(2),
            watch_id: self.pick([0, 0, 0, 2, 2, 2, 9, i64::MAX]),
            fragment: self.one_in(2),
        }
    }

    fn any_request(&mut self) -> Request {
        match self.rng.below(100) {
            0..25 => Request::new(Method::Range, &self.range()),
            25..47 => Request::new(Method::Put, &self.put()),
            47..52 => Request::new(Method::DeleteRange, &self.delete()),
            52..80 => Request::new(Method::Txn, &self.txn(0)),
            80..83 => Request::new(Method::Put, &self.large_put()),
            83..88 => Request::new(Method::LeaseGrant, &self.grant()),
            88..90 => Request::new(Method::LeaseRevoke, &LeaseId { id: self.lease() }),
            90..93 => Request::new(Method::LeaseKeepAlive, &LeaseId { id: self.lease() }),
            93..97 => {
                let request = LeaseTimeToLiveRequest { id: self.lease(), keys: self.one_in(2) };
                Request::new(Method::LeaseTimeToLive, &request)
            }
            97 => Request::new(Method::LeaseLeases, &Empty {}),
            _ => {
                let Revisions { current, compacted } = self.revisions;
                let revision = self.pick([compacted, compacted - 1, 0, -1, current + 1, i64::MAX]);
                Request::new(Method::Compact, &CompactionRequest { revision, physical: self.one_in(2) })
            }
        }
    }

    fn range(&mut self) -> RangeRequest {
        let (key, range_end) = self.keys();
        let mut range = RangeRequest {
            key,
            range_end,
            limit: self.pick([0, 0, 0, 0, 1, 2, 5, 30, -1, i64::MAX]),
            revision: self.sometimes(3, Self::revision),
            sort_order: self.pick([0, 0, 1, 2]),
            sort_target: self.pick([0, 0, 0, 0, 1, 2, 3, 4]),
            serializable: self.one_in(6),
            keys_only: self.one_in(5),
            count_only: self.one_in(8),
            min_mod_revision: self.sometimes(8, Self::revision),
            max_mod_revision: self.sometimes(8, Self::revision),
            min_create_revision: self.sometimes(8, Self::revision),
            max_create_revision: self.sometimes(8, Self::revision),
        };
        if range.sort_target != 0 {
            // Go's sort is stable only for up to twelve items.
            (range.key, range.range_end) = self.directory();
            // Without an order, etcd applies the limit before it sorts.
            range.limit = if range.sort_order == 0 { 0 } else { range.limit };
        }
        range
    }

    fn put(&mut self) -> PutRequest {
        let (ignore_value, ignore_lease) = (self.one_in(10), self.one_in(10));
        PutRequest {
            key: self.key(),
            value: self.sometimes(if ignore_value { 6 } else { 1 }, Self::value),
            lease: self.sometimes(5, Self::lease),
            prev_kv: self.one_in(2),
            ignore_value,
            ignore_lease,
        }
    }

    fn large_put(&mut self) -> PutRequest {
        let near_limit = MAX_REQUEST_BYTES - self.pick([0, 8, 30, 40, 64, 200]);
        let bytes = if self.one_in(30) { MAX_MESSAGE_BYTES } else { near_limit };
        PutRequest { value: vec![b'x'; bytes].into(), ..self.put() }
    }

    fn delete(&mut self) -> DeleteRangeRequest {
        let (key, range_end) = if self.one_in(4) { self.keys() } else { (self.key(), Bytes::new()) };
        DeleteRangeRequest { key, range_end, prev_kv: self.one_in(2) }
    }

    fn txn(&mut self, depth: usize) -> TxnRequest {
        let compare = (0..self.length([0, 1, 1, 1, 2])).map(|_| self.compare()).collect();
        let mut branch = || (0..self.length([0, 1, 1, 2, 3])).map(|_| self.operation(depth)).collect();
        let mut txn = TxnRequest { compare, success: branch(), failure: branch() };
        if depth == 0 {
            avoid_panic(&mut txn.success, &mut false);
            avoid_panic(&mut txn.failure, &mut false);
        }
        txn
    }

    fn length(&mut self, usual: [usize; 5]) -> usize {
        if self.one_in(60) { MAX_OPERATIONS + 1 - self.pick([0, 1, 2, 3]) } else { self.pick(usual) }
    }

    fn operation(&mut self, depth: usize) -> RequestOp {
        match self.rng.below(200) {
            0 => RequestOp { kind: None },
            1..3 => self.large_put().into(),
            3..30 if depth < 3 => self.txn(depth + 1).into(),
            3..90 => self.range().into(),
            90..170 => self.put().into(),
            _ => self.delete().into(),
        }
    }

    fn compare(&mut self) -> Compare {
        let (key, range_end) = if self.one_in(4) { self.keys() } else { (self.key(), Bytes::new()) };
        let (result, target) = (self.pick([0, 1, 2, 3]), self.pick([0, 1, 2, 3, 4]));
        let compare = Compare { key, range_end, result, target, ..Compare::default() };
        // The operand may belong to another target.
        match if self.one_in(20) { self.pick([0, 1, 2, 3, 4]) } else { target } {
            0 => Compare { version: self.between(-1, 4), ..compare },
            1 => Compare { create_revision: self.sometimes(2, Self::revision), ..compare },
            2 => Compare { mod_revision: self.sometimes(2, Self::revision), ..compare },
            3 => Compare { value: self.value(), ..compare },
            _ => Compare { lease: self.sometimes(2, Self::lease), ..compare },
        }
    }

    fn grant(&mut self) -> LeaseGrantRequest {
        if !self.one_in(5) {
            let ttl = self.pick([100_000, 100_000, 200_000, MAX_TTL, MAX_TTL + 1, i64::MAX]);
            return LeaseGrantRequest { ttl, id: self.pick(LEASES) };
        }
        // These expire at some time, so no other request names them.
        self.short_leases += 1;
        LeaseGrantRequest { ttl: self.between(-1, 3), id: self.pick([0, 1000 + self.short_leases]) }
    }

    fn lease(&mut self) -> i64 {
        if self.one_in(12) { self.pick([0, 99]) } else { self.pick(LEASES) }
    }

    fn revision(&mut self) -> i64 {
        let Revisions { current, compacted } = self.revisions;
        match self.rng.below(4) {
            0 => self.pick([
                compacted - 1,
                compacted,
                compacted + 1,
                current,
                current + 1,
                1,
                -1,
                i64::MIN,
                i64::MAX,
            ]),
            1 => current - self.between(0, 10),
            _ => self.between(compacted, current),
        }
    }

    /// A key and the end of its range, which may also lie before it.
    fn keys(&mut self) -> (Bytes, Bytes) {
        match self.rng.below(10) {
            0..3 => (self.key(), Bytes::new()),
            3..5 => self.directory(),
            5..8 => (self.key(), self.key()),
            8 => (self.key(), "\0".into()),
            _ => ("\0".into(), "\0".into()),
        }
    }

    fn directory(&mut self) -> (Bytes, Bytes) {
        let name = self.pick(['a', 'b', 'c']);
        (format!("{name}/").into(), format!("{name}0").into())
    }

    fn key(&mut self) -> Bytes {
        if self.one_in(12) {
            return self
                .pick([&b""[..], b"\0", b"\0\0", b"a", b"a/", b"a/1\0", b"a0", b"\xfb\xff", b"\xff"])
                .into();
        }
        format!("{}/{}", self.pick(['a', 'b', 'c']), self.rng.below(10)).into()
    }

    fn value(&mut self) -> Bytes {
        self.pick([&b""[..], b"\0", b"1", b"10", b"2", b"value", b"\xff\xfe"]).into()
    }

    fn sometimes<T: Default>(&mut self, one_in: u64, make: fn(&mut Self) -> T) -> T {
        if self.one_in(one_in) { make(self) } else { T::default() }
    }

    fn between(&mut self, low: i64, high: i64) -> i64 {
        low.saturating_add_unsigned(self.rng.below(high.abs_diff(low) + 1))
    }

    #[allow(clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "the index is below N")]
    fn pick<T: Copy, const N: usize>(&mut self, choices: [T; N]) -> T {
        choices[self.rng.below(N as u64) as usize]
    }
}

/// etcd panics if a put keeps the value or the lease of a key that the same transaction has deleted. Only a deletion without an upper
/// bound gets past its validation.
fn avoid_panic(branch: &mut [RequestOp], has_deleted: &mut bool) {
    for operation in branch.iter_mut().filter_map(|it| it.kind.as_mut()) {
        match operation {
            Operation::DeleteRange(delete) => *has_deleted |= delete.range_end == "\0",
            Operation::Put(put) if *has_deleted => (put.ignore_value, put.ignore_lease) = (false, false),
            Operation::Txn(txn) => {
                avoid_panic(&mut txn.success, has_deleted);
                avoid_panic(&mut txn.failure, has_deleted);
            }
            _ => {}
        }
    }
}
