//! Forces replicas of any group to take a snapshot and purge their log, which frees space and gets rid of damage.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::StreamExt as _;
use synod_node::{Handle, SnapshotError};
use synod_transport::store::SnapshotMeta;
use tokio::sync::Notify;

use crate::replica::erased::AnyService;
use crate::storage::scrub::{Integrity, Reports};
use crate::storage::{Log, Snapshots};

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
    /// No entry up to this index stays.
    purge_through: AtomicU64,
    /// The highest such index that a snapshot has reached.
    purged: AtomicU64,
    pub(super) log: Integrity,
    pub(super) snapshot: Integrity,
    pub(super) reports: Arc<Reports>,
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
        let (purge_through, purged, reason) = Default::default();
        Arc::new(Self { group, keep_entries, purge_through, purged, log, snapshot, reports, reason })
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
    pub(super) fn can_purge(&self) -> bool {
        self.handle.status().applied_index.get() > self.stored.purged.load(Relaxed)
    }

    /// Takes a snapshot. With `purges_all`, no entry that is applied by now stays in the log for slow followers.
    pub(crate) async fn compact(&self, purges_all: bool) -> Result<(), SnapshotError> {
        let through = if purges_all { self.handle.status().applied_index.get() } else { 0 };
        self.stored.purge_through.fetch_max(through, Relaxed);
        self.handle.snapshot().await?;
        self.stored.purged.fetch_max(through, Relaxed);
        Ok(())
    }
}

/// [Compacts](Maintained::compact) replicas, a few at a time.
pub(crate) async fn compact_all(replicas: Vec<(Maintained, bool)>, election_timeout: Duration) {
    let timeout = election_timeout.saturating_mul(SNAPSHOT_TIMEOUTS);
    let each = async |(replica, purges_all): (Maintained, bool)| {
        let group = replica.stored.group;
        match tokio::time::timeout(timeout, replica.compact(purges_all)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(group, %error, "cannot take a snapshot yet"),
            Err(_) => tracing::warn!(group, "a snapshot takes longer than {timeout:?}"),
        }
    };
    futures_util::stream::iter(replicas).for_each_concurrent(MAX_SNAPSHOTS, each).await;
}
