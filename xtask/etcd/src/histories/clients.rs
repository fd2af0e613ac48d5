//! The clients that write, read, compact and hold leases.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message;
use synod_etcd::internal::{
    Client, CompactionRequest, Compare, CompareTarget, DeleteRangeRequest, DeleteRangeResponse, Done, Empty,
    Header, LeaseGrantRequest, LeaseId, LeaseLeasesResponse, LeaseResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use synod_transport::rng::Rng;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use super::journal::{
    Action, Journal, Keys, Lease, Outcome, PADDING, Read, TTL_SECONDS, Write, copy_of, shorten, shortened,
};

/// Then the client tries another node.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
const KEYS: u64 = 8;

/// It stays with a node for a while, or until a request fails.
pub(super) struct Caller<'a> {
    urls: &'a [String],
    pub(super) journal: &'a RefCell<Journal>,
    pub(super) rng: Rng,
    client: Option<Client>,
}

impl<'a> Caller<'a> {
    pub(super) fn new(urls: &'a [String], journal: &'a RefCell<Journal>, rng: Rng) -> Self {
        Self { urls, journal, rng, client: None }
    }

    /// One put, compare-and-swap or deletion.
    pub(super) async fn write(&mut self) {
        let key = self.key();
        let padding: &[u8] = if self.rng.below(8) == 0 { &PADDING } else { &[] };
        let value = [format!("{:x}", self.rng.next_u64()).as_bytes(), padding].concat().into();
        let action = match self.rng.below(5) {
            0 => Action::Delete,
            1 | 2 => Action::Put { value, lease: 0 },
            _ => Action::Swap { expected: self.read(Keys::only(&key), 0).await, value },
        };
        self.execute(key, action).await;
        self.rest(10).await;
    }

    /// One read of the current revision, or of an old one that may be compacted.
    pub(super) async fn read_any(&mut self) {
        let keys = match self.rng.below(3) {
            0 => Keys::all(),
            1 => Keys::of(&self.key()),
            _ => Keys::only(&self.key()),
        };
        let (compacted, seen) = (self.journal.borrow().compacted, self.journal.borrow().seen);
        let between = compacted.saturating_add_unsigned(self.rng.below(seen.abs_diff(compacted) + 1));
        let revision = match self.rng.below(8) {
            0 => compacted,
            1 => (compacted - 1).max(0),
            2 | 3 => between,
            _ => 0,
        };
        self.read(keys, revision).await;
        self.rest(20).await;
    }

    /// Compacts what the reference watcher has got, often exactly at a deletion.
    pub(super) async fn compact(&mut self) {
        self.rest(1500).await;
        let (skipped, wants_deletion) = (self.rng.below(60), self.rng.below(3) != 0);
        let revision = {
            let mut journal = self.journal.borrow_mut();
            let mut older = journal.reference.iter().rev().zip(0..).filter(|(_, age)| *age >= skipped);
            let chosen =
                older.find(|(kv, _)| kv.version == 0 || !wants_deletion).map(|(kv, _)| kv.mod_revision);
            let Some(revision) = chosen.filter(|it| *it > journal.compacting()) else { return };
            journal.compactions.insert(revision);
            revision
        };
        let request = CompactionRequest { revision, physical: self.rng.below(2) == 0 };
        if self.call::<Done>("KV/Compact", request).await.is_ok() {
            self.journal.borrow_mut().compacted = revision;
        }
    }

    /// Grants a lease for one key, renews it a few times, and abandons it.
    pub(super) async fn hold_lease(&mut self) {
        let id = 1_i64.saturating_add_unsigned(self.rng.below(1 << 62));
        let (key, renewed) = (Bytes::from(format!("lease/{id:x}")), Instant::now());
        if self
            .call::<LeaseResponse>("Lease/LeaseGrant", LeaseGrantRequest { ttl: TTL_SECONDS, id })
            .await
            .is_err()
        {
            return;
        }
        self.journal.borrow_mut().leases.insert(key.clone(), Lease { renewed, keep_alives: 0, ended: None });
        self.execute(key.clone(), Action::Put { value: key.clone(), lease: id }).await;
        for _ in 0..self.rng.below(6) {
            self.rest(1200).await;
            let sent = Instant::now();
            let Ok(response) = self.call::<LeaseResponse>("Lease/LeaseKeepAlive", LeaseId { id }).await
            else {
                continue;
            };
            let mut journal = self.journal.borrow_mut();
            match journal.leases.get_mut(&key) {
                Some(lease) if response.ttl > 0 => {
                    (lease.renewed, lease.keep_alives) = (sent, lease.keep_alives + 1);
                }
                _ => return journal.end_lease(&key),
            }
        }
    }

    /// Returns once no lease and none of their keys is left.
    pub(super) async fn await_expiries(&mut self) {
        loop {
            let listed = self.call::<LeaseLeasesResponse>("Lease/LeaseLeases", Empty {}).await;
            let reads = self.journal.borrow().reads.len();
            self.read(Keys::of(&"lease".into()), 0).await;
            let has_no_keys = self.journal.borrow().reads.get(reads).is_some_and(|it| it.found.is_empty());
            if has_no_keys && listed.is_ok_and(|it| it.leases.is_empty()) {
                return;
            }
            self.rest(200).await;
        }
    }

    /// A new connection to any node.
    pub(super) async fn connect(&mut self) -> Result<(usize, Client), Status> {
        let node = usize::try_from(self.rng.below(self.urls.len() as u64)).unwrap_or(0);
        let url = self.urls.get(node).ok_or_else(|| Status::internal("no node"))?;
        Ok((node, Client::connect(url, None).await?))
    }

    pub(super) async fn rest(&mut self, max_millis: u64) {
        sleep(Duration::from_millis(self.rng.below(max_millis))).await;
    }

    async fn execute(&mut self, key: Bytes, mut action: Action) {
        let floor = self.journal.borrow().seen;
        let put = |key, value: &Bytes| PutRequest { key, value: value.clone(), ..PutRequest::default() };
        let answer = match &action {
            Action::Put { value, lease } => {
                let request = PutRequest { lease: *lease, ..put(key.clone(), value) };
                self.call("KV/Put", request).await.map(|it: PutResponse| (it.header, true))
            }
            Action::Swap { expected, value } => {
                let target = CompareTarget::Mod as i32;
                let compare =
                    Compare { key: key.clone(), target, mod_revision: *expected, ..Compare::default() };
                let success = vec![put(key.clone(), value).into(), put(copy_of(&key), value).into()];
                let request = TxnRequest { compare: vec![compare], success, failure: Vec::new() };
                self.call("KV/Txn", request).await.map(|it: TxnResponse| (it.header, it.succeeded))
            }
            Action::Delete => {
                let Keys(key, range_end) = Keys::of(&key);
                let request = DeleteRangeRequest { key, range_end, prev_kv: false };
                self.call("KV/DeleteRange", request)
                    .await
                    .map(|it: DeleteRangeResponse| (it.header, it.deleted > 0))
            }
        };
        let outcome = match answer {
            Ok((header, true)) => Outcome::Changed(self.see(header.as_ref())),
            Ok((header, false)) => Outcome::Unchanged(self.see(header.as_ref())),
            Err(error) if error.code() == Code::NotFound => return self.journal.borrow_mut().end_lease(&key),
            Err(_) => Outcome::Unknown,
        };
        if let Action::Put { value, .. } | Action::Swap { value, .. } = &mut action {
            *value = shorten(value);
        }
        self.journal.borrow_mut().writes.push(Write { key, action, floor, outcome });
    }

    /// Returns the revision at which the first key was modified, or zero.
    async fn read(&mut self, keys: Keys, requested: i64) -> i64 {
        let (floor, compacted) = (self.journal.borrow().seen, self.journal.borrow().compacted);
        // The server has a path of its own for a read of one key.
        let Keys(key, end) = keys.clone();
        let range_end = if end == Keys::only(&key).1 { Bytes::new() } else { end };
        let request = RangeRequest { key, range_end, revision: requested, ..RangeRequest::default() };
        let answer = self.call::<RangeResponse>("KV/Range", request).await;
        let header = self.see(answer.as_ref().ok().and_then(|it| it.header.as_ref()));
        let mut journal = self.journal.borrow_mut();
        match answer {
            Ok(_) if (1..compacted).contains(&requested) => {
                journal.violate(
                    "old revisions",
                    format!("{requested} was read after a compaction at {compacted}"),
                );
            }
            Ok(response) => {
                let found = Vec::from_iter(response.kvs.iter().map(shortened));
                let modified = found.iter().find(|kv| kv.key == keys.0).map_or(0, |kv| kv.mod_revision);
                journal.reads.push(Read { keys, requested, floor, header, found });
                return modified;
            }
            Err(error) if error.code() != Code::OutOfRange => {}
            Err(_) if (1..journal.compacting()).contains(&requested) => journal.refused_reads += 1,
            Err(error) => journal.violate("old revisions", format!("revision {requested} exists: {error}")),
        }
        0
    }

    async fn call<R: Message + Default + 'static>(
        &mut self,
        method: &str,
        request: impl Message + 'static,
    ) -> Result<R, Status> {
        let kept = self.client.take().filter(|_| self.rng.below(100) != 0);
        let attempt = async {
            let client = match kept {
                Some(client) => client,
                None => self.connect().await?.1,
            };
            let response = client.unary(&format!("/etcdserverpb.{method}"), request).await?;
            self.client = Some(client);
            Ok(response)
        };
        let answer =
            timeout(TIMEOUT, attempt).await.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")));
        if answer.is_err() {
            self.rest(50).await;
        }
        answer
    }

    fn see(&self, header: Option<&Header>) -> i64 {
        let revision = header.map_or(0, |it| it.revision);
        self.journal.borrow_mut().see(revision);
        revision
    }

    fn key(&mut self) -> Bytes {
        format!("key/{}", self.rng.below(KEYS)).into()
    }
}
