//! Forces replicas of any group to take a snapshot and purge their log, which frees space and gets rid of damage.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use futures_util::{StreamExt as _, TryFutureExt as _};
use synod_node::{Handle, SnapshotError};
use synod_service::internal::Feed;
use synod_transport::ids::NodeId;
use synod_transport::store::SnapshotMeta;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::garbage::{self, Due, Policy, Schedule, Usage};
use crate::base::environment::Environment;
use crate::replica::erased::AnyService;
use crate::storage::scrub::{Integrity, Reports};
use crate::storage::{Latest, Log, Snapshots};

/// How many forced snapshots may be in progress. Each can hold a copy of a state.
const MAX_SNAPSHOTS: usize = 4;
/// After this many election timeouts, the next replica gets its turn, because the application may hang. The snapshot goes on.
const SNAPSHOT_TIMEOUTS: u32 = 30;

/// What a replica's protocol and stores share with the upkeep.
pub(crate) struct Stored {
    /// Zero for the default group.
    pub(super) group: u64,
    /// How many entries usually stay behind a snapshot.
    keep_entries: u64,
    /// The next purge removes all entries up to this index, regardless of `keep_entries`.
    purge_through: AtomicU64,
    /// The highest `purge_through` for which a snapshot has been taken.
    purged: AtomicU64,
    latest: Arc<Latest>,
    /// When the replica measures its state to find garbage. The first call of `Maintained::garbage` creates it.
    schedule: Mutex<Option<Schedule>>,
    pub(super) log: Integrity,
    pub(super) snapshot: Integrity,
    pub(super) reports: Arc<Reports>,
    /// While the replica is stalled: the voters that aren't. `None` until they were asked.
    successors: Mutex<Option<Vec<NodeId>>>,
    /// When it has last asked for a comparison before the regular one.
    compared_early: Mutex<Option<Instant>>,
    /// Why the replica was told to stop.
    pub(crate) reason: Arc<OnceLock<String>>,
}

impl Stored {
    /// From now on, the stores raise the alarm when a read meets damage.
    pub(crate) fn new(
        group: u64,
        (log, snapshots): (&mut Log, &mut Snapshots),
        keep_entries: u64,
        alarm: Arc<Notify>,
    ) -> Arc<Self> {
        let reports = Arc::new(Reports { alarm, unreadable: 0.into() });
        let [log, snapshot] = [&mut log.integrity, &mut snapshots.integrity].map(|integrity| {
            integrity.reports = Some(Arc::clone(&reports));
            integrity.clone()
        });
        let ((purge_through, purged, reason, schedule, successors, compared_early), latest) =
            (Default::default(), Arc::clone(&snapshots.latest));
        Arc::new(Self {
            group,
            keep_entries,
            purge_through,
            purged,
            latest,
            schedule,
            log,
            snapshot,
            reports,
            successors,
            compared_early,
            reason,
        })
    }

    /// The length of the latest snapshot.
    pub(crate) fn snapshot_bytes(&self) -> u64 {
        self.latest.len.load(Relaxed)
    }

    /// The last index of the latest snapshot.
    pub(crate) fn snapshot_index(&self) -> u64 {
        self.latest.index.load(Relaxed)
    }

    pub(crate) fn successors(&self) -> Option<Vec<NodeId>> {
        self.successors.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_successors(&self, voters: Option<Vec<NodeId>>) {
        *self.successors.lock().unwrap_or_else(PoisonError::into_inner) = voters;
    }

    /// Whether the last early comparison was at least this long ago.
    pub(crate) fn may_compare_early(&self, interval: Duration) -> bool {
        self.compared_early
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .is_none_or(|at| at.elapsed() >= interval)
    }

    pub(crate) fn note_early_comparison(&self) {
        *self.compared_early.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// How many entries the protocol keeps behind this snapshot.
    pub(crate) fn entries_behind(&self, snapshot: &SnapshotMeta) -> u64 {
        self.keep_entries.min(snapshot.at.index.get().saturating_sub(self.purge_through.load(Relaxed)))
    }
}

/// A running replica of any group, as the upkeep sees it.
#[derive(Clone)]
pub(crate) struct Maintained {
    pub(crate) handle: Handle<AnyService>,
    pub(crate) stored: Arc<Stored>,
}

impl Maintained {
    /// Whether the log may still contain an applied entry.
    pub(crate) fn can_purge(&self) -> bool {
        self.handle.status().applied_index.get() > self.stored.purged.load(Relaxed)
    }

    /// Takes a snapshot. With `purges_all`, no entry that is applied by now stays in the log for slow followers.
    pub(crate) async fn compact(&self, purges_all: bool) -> Result<SnapshotMeta, SnapshotError> {
        let through = if purges_all { self.handle.status().applied_index.get() } else { 0 };
        self.stored.purge_through.fetch_max(through, Relaxed);
        let snapshot = self.handle.snapshot().await?;
        self.stored.purged.fetch_max(through, Relaxed);
        Ok(snapshot)
    }

    /// Purges the log if the application has asked for that. After a failure, it keeps asking.
    pub(crate) async fn purge_if_wanted(&self, feed: &Feed) {
        if feed.wants_purge() {
            match self.compact(true).await {
                Ok(_) => feed.set_wants_purge(false),
                Err(error) => tracing::warn!(group = self.stored.group, %error, "cannot take a snapshot yet"),
            }
        }
    }

    /// See [`Schedule::poll`].
    pub(crate) fn garbage(&self, log_bytes: u64, policy: Policy, min_bytes: u64) -> Due {
        let (now, usage) = (Instant::now(), Usage { log_bytes, ..self.usage() });
        let mut schedule = self.stored.schedule.lock().unwrap_or_else(PoisonError::into_inner);
        schedule.get_or_insert_with(|| Schedule::new(now)).poll(now, &usage, policy, min_bytes)
    }

    pub(super) fn has_too_many_commands(&self, policy: Policy) -> bool {
        policy.has_too_many_commands(&self.usage())
    }

    /// See [`garbage::fits`].
    pub(super) async fn fits(&self, max_bytes: u64, environment: &Environment) -> bool {
        garbage::fits(&self.handle, max_bytes, environment).await
    }

    fn usage(&self) -> Usage {
        Usage {
            applied: self.handle.status().applied_index.get(),
            snapshot_index: self.stored.snapshot_index(),
            snapshot_bytes: self.stored.snapshot_bytes(),
            log_bytes: 0,
        }
    }
}

/// [Compacts](Maintained::compact) replicas, a few at a time.
pub(crate) async fn compact_all(replicas: Vec<(Maintained, bool)>, election_timeout: Duration) {
    let each = async |(replica, purges_all): (Maintained, bool)| {
        in_time(&replica, election_timeout, replica.compact(purges_all).map_ok(drop)).await;
    };
    futures_util::stream::iter(replicas).for_each_concurrent(MAX_SNAPSHOTS, each).await;
}

/// Compacts each replica whose encoded state fits into the number of bytes that it is paired with, one replica at a time.
pub(crate) async fn compact_small(
    replicas: Vec<(Maintained, u64)>,
    policy: Policy,
    (election_timeout, environment): (Duration, &Environment),
) {
    for (replica, max_bytes) in replicas {
        let compact = async {
            match replica.fits(max_bytes, environment).await {
                true => replica.compact(policy.purges_all).await.map(drop),
                false => Ok(()),
            }
        };
        in_time(&replica, election_timeout, compact).await;
    }
}

/// Purges the whole logs of replicas for an operator, a few at a time. Returns each group with the length of its snapshot.
pub(crate) async fn compact_now(replicas: Vec<Maintained>) -> Vec<(u64, Result<u64, SnapshotError>)> {
    let each = async |replica: Maintained| {
        let len = match replica.can_purge() {
            true => replica.compact(true).await.map(|snapshot| snapshot.len),
            false => Ok(replica.usage().snapshot_bytes),
        };
        (replica.stored.group, len)
    };
    futures_util::stream::iter(replicas).map(each).buffer_unordered(MAX_SNAPSHOTS).collect().await
}

async fn in_time(
    replica: &Maintained,
    election_timeout: Duration,
    snapshot: impl Future<Output = Result<(), SnapshotError>>,
) {
    let (group, timeout) = (replica.stored.group, election_timeout.saturating_mul(SNAPSHOT_TIMEOUTS));
    match tokio::time::timeout(timeout, snapshot).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!(group, %error, "cannot take a snapshot yet"),
        Err(_) => tracing::warn!(group, "a snapshot takes longer than {timeout:?}"),
    }
}
