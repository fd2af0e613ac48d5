//! Detects replicas whose states have diverged.
//!
//! From time to time, the leader writes a request for a check to the log. Every node computes a checksum of its state at exactly that
//! entry, on a thread of its own. The next such request contains the leader's last checksum, and all others compare theirs with it.
//!
//! Checksums of different programs aren't compared, so a rolling upgrade raises no alarm.

mod fingerprint;
mod survey;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) use fingerprint::{Fingerprint, FrozenFingerprint, MAX_LAYOUTS, survey};
pub(crate) use survey::{Extent, Survey};

use crate::codec::large_stack;

/// The bits of [`App::VERSION`](crate::App::VERSION) that a digest contains.
pub(crate) const VERSION_MASK: u32 = 0xff;
/// How many checksums of one replica are computed at a time.
const MAX_THREADS: usize = 2;

/// The checksum of a state, and the entry after which it was computed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Digest {
    pub(crate) index: u64,
    /// The application's version. `None` if the checksum comes from format version 2, which computed it in another way.
    pub(crate) version: Option<u32>,
    pub(crate) state: Fingerprint,
}

/// The state of this node differs from the leader's.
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

/// This node's newest checksum, and the results of comparing checksums with the leader's.
#[derive(Clone, Debug, Default)]
pub(crate) struct Digests(Arc<Mutex<Known>>);

#[derive(Debug, Default)]
struct Known {
    newest: Option<Digest>,
    /// The last entry after which the states were equal.
    equal: u64,
    diverged: Option<Diverged>,
}

impl Digests {
    /// Whether too many checksums are being computed to start another. Replaying a log can request many at once.
    pub(crate) fn is_busy(&self) -> bool {
        // Each computing thread holds a clone of the `Arc`.
        Arc::strong_count(&self.0) > MAX_THREADS
    }

    /// Starts a thread that computes the checksum of the state after this entry. Failures are only logged.
    pub(crate) fn compute(&self, index: u64, version: u32, state: FrozenFingerprint) {
        let (this, version) = (self.clone(), Some(version & VERSION_MASK));
        let work = move || match state() {
            Ok(state) => this.lock().newest = Some(Digest { index, version, state }),
            Err(error) => tracing::warn!(%error, "can't compare the state with that of other nodes"),
        };
        if let Err(error) = large_stack().spawn(work) {
            tracing::warn!(%error, "can't start a thread to compare the state with that of other nodes");
        }
    }

    /// The newest checksum that is ready.
    pub(crate) fn newest(&self) -> Option<Digest> {
        self.lock().newest.clone()
    }

    /// Compares this node's state with the leader's. Does nothing if this node hasn't computed the same checksum.
    pub(crate) fn compare(&self, leader: &Digest) {
        let known = &mut *self.lock();
        let Some(mine) = known.newest.as_ref().filter(|mine| mine.index == leader.index) else { return };
        if mine.version != leader.version || mine.state.has_other_types_than(&leader.state) {
            tracing::info!(
                "the states after entry {} aren't compared, because the leader has other types",
                mine.index
            );
            return;
        }
        if mine.state.checksum == leader.state.checksum {
            known.equal = mine.index;
        } else if known.diverged.is_none() {
            known.diverged = Some(Diverged { after: known.equal, by: mine.index });
        }
    }

    pub(crate) fn diverged(&self) -> Option<Diverged> {
        self.lock().diverged
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
