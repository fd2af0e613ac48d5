//! Frees the disk space of the replicas in one log, when their [garbage](super::garbage) is due or at an operator's request.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::TryFutureExt as _;
use synod_node::SnapshotError;
use synod_transport::store::SnapshotMeta;
use tokio::time::{Instant, sleep};

use super::compaction::{LocalReplica, in_time};
use super::garbage::{Due, MIN_BYTES, Policy, Retries};
use crate::base::environment::Environment;
use crate::base::options::NodeOptions;
use crate::storage::{GroupStores, Monitor};

/// How many times, and how long each time, `shrink` waits for purged segments to be deleted. Under load, some segments always remain.
const PAUSES: (u32, Duration) = (50, Duration::from_millis(20));
/// However many replicas share [`MIN_BYTES`], one with less than this takes no snapshot to free it.
const MIN_REPLICA_BYTES: u64 = 16 << 10;

/// Finds a running replica by its key in the log.
pub(crate) type Find<'a> = &'a (dyn Fn(u64) -> Option<LocalReplica> + Sync);

pub(crate) enum LogFiles {
    /// The default group's log, whose purged segments are deleted.
    Own(Monitor),
    /// The log of all other groups, whose live entries are copied to a new segment.
    Shared(GroupStores),
}

pub(crate) struct Shrinker {
    files: LogFiles,
    policy: Policy,
    election_timeout: Duration,
    environment: Environment,
}

/// What one round leaves for the next.
#[derive(Default)]
pub(super) struct Rounds {
    /// The bytes in all logs.
    total: u64,
    /// The replicas whose snapshot may stay due, and when each is tried again.
    paused: BTreeMap<u64, (Retries, Instant)>,
}

impl Shrinker {
    pub(crate) fn new(files: LogFiles, options: &NodeOptions, environment: Environment) -> Self {
        let policy = Policy::new(&options.driver, &options.consensus);
        Self { files, policy, election_timeout: options.consensus.election_timeout, environment }
    }

    /// Takes a snapshot and purges the whole log.
    pub(crate) async fn shrink(&self, replica: &LocalReplica) -> Result<SnapshotMeta, SnapshotError> {
        let snapshot = self.in_new_segment(replica.compact_for_operator()).await?;
        for _ in 0..PAUSES.0 {
            if total(&self.sizes()) < MIN_BYTES {
                break;
            }
            sleep(PAUSES.1).await;
        }
        Ok(snapshot)
    }

    /// Lets each replica take the snapshot that is due. Returns whether there may be more to do, even if no replica works meanwhile.
    pub(super) async fn round(&self, rounds: &mut Rounds, find: Find<'_>, is_upgrading: bool) -> bool {
        let (policy, sizes) = (self.policy.paused_if(is_upgrading), self.sizes());
        let min_bytes = (MIN_BYTES / (sizes.len() as u64).max(1)).max(MIN_REPLICA_BYTES);
        let is_steady = std::mem::replace(&mut rounds.total, total(&sizes)) == rounds.total;
        let (mut is_unsettled, mut paused) = (!is_steady, std::mem::take(&mut rounds.paused));
        for (key, log_bytes) in sizes {
            let Some(replica) = find(key) else { continue };
            let mut retries = match paused.remove(&key) {
                Some(pause) if pause.1 > Instant::now() => {
                    rounds.paused.insert(key, pause);
                    continue;
                }
                pause => pause.map_or_default(|it| it.0),
            };
            let garbage = replica.garbage(log_bytes, policy, min_bytes);
            is_unsettled |= garbage != Due::Never;
            if let Some(pause) = retries.pause(self.tend(&replica, garbage, policy).await) {
                rounds.paused.insert(key, (retries, Instant::now() + pause));
            }
        }
        // Copying is worth it once the logs have stopped changing, or have lost half of their bytes.
        if let LogFiles::Shared(stores) = &self.files
            && stores.written_bytes() > 0
            && (is_steady || total(&self.sizes()) < rounds.total / 2)
        {
            let stores = stores.clone();
            self.environment.blocking(move || stores.shrink()).await;
        }
        is_unsettled || !rounds.paused.is_empty()
    }

    /// Returns whether the same snapshot may be due again: it has failed or must wait, or an oversized segment may have entries that weren't applied yet.
    async fn tend(&self, replica: &LocalReplica, garbage: Due, policy: Policy) -> bool {
        // A marker would replace the full snapshot, and the transfer would begin again.
        if replica.serves_transfer() {
            return true;
        }
        let is_oversized = matches!(&self.files, LogFiles::Own(it) if it.segments.is_oversized());
        if is_oversized && policy.replaces_segments() && replica.can_purge() {
            in_time(replica, self.election_timeout, self.compact(replica, true).map_ok(drop)).await;
            return true;
        }
        if let Due::Now(max_bytes) = garbage {
            let compact = async {
                match replica.fits(max_bytes, &self.environment).await {
                    true => self.compact(replica, policy.purges_all).await.map(drop),
                    false => Ok(()),
                }
            };
            in_time(replica, self.election_timeout, compact).await;
            return false;
        }
        replica.has_too_many_commands(policy)
            && !in_time(replica, self.election_timeout, replica.compact(false).map_ok(drop)).await
    }

    async fn compact(&self, replica: &LocalReplica, purges_all: bool) -> Result<SnapshotMeta, SnapshotError> {
        self.in_new_segment(replica.compact(purges_all)).await
    }

    async fn in_new_segment(
        &self,
        compact: impl Future<Output = Result<SnapshotMeta, SnapshotError>>,
    ) -> Result<SnapshotMeta, SnapshotError> {
        // Start a new segment before the snapshot: under load, the old one can't be deleted otherwise. A full disk may have room only after the purge.
        let has_left = self.leave_segment().await;
        let snapshot = compact.await?;
        if !has_left {
            self.leave_segment().await;
        }
        Ok(snapshot)
    }

    async fn leave_segment(&self) -> bool {
        let LogFiles::Own(monitor) = &self.files else { return true };
        let monitor = monitor.clone();
        self.environment.blocking(move || monitor.shrink_log()).await
    }

    /// The bytes of each replica's log, by key.
    fn sizes(&self) -> Vec<(u64, u64)> {
        match &self.files {
            LogFiles::Own(monitor) => vec![(0, monitor.segments.written_bytes())],
            LogFiles::Shared(stores) => stores.sizes(),
        }
    }
}

fn total(sizes: &[(u64, u64)]) -> u64 {
    sizes.iter().map(|(_, bytes)| bytes).sum()
}
