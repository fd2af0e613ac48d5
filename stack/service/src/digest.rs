//! Detects replicas whose states have diverged.
//!
//! From time to time, the leader writes a request for a check to the log. Every node computes a checksum of its state at exactly that
//! entry, on a thread of its own. The next such request contains the leader's last checksum, and all others compare theirs with it.
//! That doesn't show who is wrong, so a node also asks the other replicas for their checksums.
//!
//! Checksums of different programs aren't compared, so a rolling upgrade raises no alarm.

mod fingerprint;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) use fingerprint::MAX_LAYOUTS;
pub use fingerprint::{DumpHasher, Fingerprint, FrozenFingerprint};
use serde::{Deserialize, Serialize};
use synod_transport::store::StoreError;

use crate::codec::large_stack;

/// The bits of [`App::VERSION`](crate::App::VERSION) that a digest contains.
pub(crate) const VERSION_MASK: u32 = 0xff;
/// How many checksums of one replica are computed at a time.
const MAX_THREADS: usize = 2;
/// How many checksums are kept for replicas that are slower than this one.
const MAX_RECENT: usize = 3;

/// The checksum of a state, and the entry after which it was computed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Digest {
    pub(crate) index: u64,
    /// The application's version. `None` if the checksum comes from format version 2, which computed it in another way.
    pub(crate) version: Option<u32>,
    pub(crate) state: Fingerprint,
}

impl Digest {
    /// The entry after which it was computed.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Whether the states are equal. `None` if the checksums are of different entries, or of different types.
    pub fn matches(&self, other: &Self) -> Option<bool> {
        let is_comparable = (self.index, self.version) == (other.index, other.version)
            && !self.state.has_other_types_than(&other.state);
        is_comparable.then_some(self.state.checksum == other.state.checksum)
    }

    /// Like [`matches`](Self::matches), but the order of a list, or of a table's rows, is no difference.
    pub fn matches_content(&self, other: &Self) -> Option<bool> {
        let is_reordered = self.state.unordered.is_some() && self.state.unordered == other.state.unordered;
        self.matches(other).map(|is_equal| is_equal || is_reordered)
    }

    /// The tables in which the states are known to differ.
    pub fn differing_tables(&self, other: &Self) -> BTreeSet<String> {
        let (own, others) = (&self.state.tables, &other.state.tables);
        let is_known = self.matches(other).is_some() && !own.is_empty() && !others.is_empty();
        own.keys()
            .chain(others.keys())
            .filter(|it| is_known && own.get(*it) != others.get(*it))
            .cloned()
            .collect()
    }

    /// Whether the database has failed its own integrity check.
    pub fn is_faulty(&self) -> bool {
        self.state.is_faulty
    }
}

/// The state of this node differs from the leader's, or from that of the majority.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "after entry {by}, this node and the leader had different states, but they were equal after entry {after}: the application uses a \
     clock, a random number or the order of a hash map, the nodes have skipped different entries, or memory is damaged"
)]
pub struct Diverged {
    /// The states were equal after this entry, or nobody had compared them yet.
    pub after: u64,
    /// The states were different after this entry.
    pub by: u64,
}

/// A replica's latest checksums, and the results of comparing them.
#[derive(Clone, Debug, Default)]
pub struct Digests(Arc<Mutex<Known>>);

#[derive(Debug, Default)]
struct Known {
    recent: BTreeMap<u64, Digest>,
    /// The checksums up to this entry need no comparison: a majority has confirmed the state, or a snapshot has replaced it.
    settled: u64,
    /// The last checksum that the node has taken to ask the others about it.
    taken: u64,
    /// The last entry after which the states were equal.
    equal: u64,
    diverged: Option<Diverged>,
    are_conclusive: bool,
    abstains: bool,
}

impl Digests {
    /// The checksum after this entry, if it is ready and recent.
    pub fn at(&self, index: u64) -> Option<Digest> {
        self.lock().recent.get(&index).cloned()
    }

    /// Whether the replica is past this entry for good, so that a missing checksum won't come.
    pub fn has_passed(&self, index: u64) -> bool {
        index <= self.lock().settled
    }

    /// Whether [`take_new`](Self::take_new) has a result.
    pub fn has_new(&self) -> bool {
        self.lock().new_one().is_some()
    }

    /// The newest checksum, unless it was returned before or needs no comparison.
    pub fn take_new(&self) -> Option<Digest> {
        let mut known = self.lock();
        known.new_one().cloned().inspect(|digest| known.taken = digest.index)
    }

    /// Notes that a majority has the same state after this entry. If the leader's checksum differs, the leader is wrong.
    pub fn confirm(&self, index: u64) {
        self.settle(index);
        self.lock().equal = index;
    }

    /// Notes that the majority or the leader has another checksum after this entry.
    pub fn report(&self, index: u64) {
        self.lock().differs(index);
    }

    /// Whether the state has no say in comparisons, because it has lost one or is about to give way.
    pub fn abstains(&self) -> bool {
        self.lock().abstains
    }

    /// Sets [`abstains`](Self::abstains).
    pub fn set_abstains(&self, abstains: bool) {
        self.lock().abstains = abstains;
    }

    /// Whether equal states have equal checksums: see [`State::is_canonical`](crate::State::is_canonical).
    pub fn are_conclusive(&self) -> bool {
        self.lock().are_conclusive
    }

    pub(crate) fn set_conclusive(&self, are_conclusive: bool) {
        self.lock().are_conclusive = are_conclusive;
    }

    /// Forgets the differences up to this entry.
    pub(crate) fn settle(&self, index: u64) {
        let mut known = self.lock();
        known.settled = known.settled.max(index);
        known.diverged.take_if(|it| it.by <= index);
    }

    /// Whether too many checksums are being computed to start another. Replaying a log can request many at once.
    pub(crate) fn is_busy(&self) -> bool {
        // Each computing thread holds a clone of the `Arc`.
        Arc::strong_count(&self.0) > MAX_THREADS
    }

    /// Starts a thread that computes the checksum of the state after this entry. Failures are only logged.
    pub(crate) fn compute(&self, index: u64, version: u32, state: Result<FrozenFingerprint, StoreError>) {
        let (this, version) = (self.clone(), Some(version & VERSION_MASK));
        let work = move || match state.and_then(|state| state()) {
            Ok(state) => this.lock().add(Digest { index, version, state }),
            Err(error) => tracing::warn!(%error, "can't compare the state with that of other nodes"),
        };
        if let Err(error) = large_stack().spawn(work) {
            tracing::warn!(%error, "can't start a thread to compare the state with that of other nodes");
        }
    }

    /// The newest checksum that is ready.
    pub fn newest(&self) -> Option<Digest> {
        self.lock().recent.values().next_back().cloned()
    }

    /// Compares this node's state with the leader's. Does nothing if this node hasn't computed the same checksum.
    pub(crate) fn compare(&self, leader: &Digest) {
        let known = &mut *self.lock();
        let (index, settled) = (leader.index, known.settled);
        let Some(mine) = known.recent.get(&index).filter(|_| index > settled) else { return };
        match mine.matches(leader) {
            Some(true) => known.equal = known.equal.max(index),
            Some(false) => known.differs(index),
            None => tracing::info!(
                "the states after entry {index} aren't compared, because the leader has other types"
            ),
        }
    }

    /// Whether the state differs from that of a leader, and no majority has decided yet.
    pub fn diverged(&self) -> Option<Diverged> {
        self.lock().diverged
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Known {
    fn add(&mut self, digest: Digest) {
        self.recent.insert(digest.index, digest);
        if self.recent.len() > MAX_RECENT {
            self.recent.pop_first();
        }
    }

    fn differs(&mut self, index: u64) {
        self.diverged.get_or_insert(Diverged { after: self.equal, by: index });
    }

    fn new_one(&self) -> Option<&Digest> {
        self.recent.values().next_back().filter(|it| it.index > self.taken.max(self.settled))
    }
}
