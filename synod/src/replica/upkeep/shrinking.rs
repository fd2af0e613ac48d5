//! Frees the disk space of the default group, automatically or at an operator's request.

use std::sync::Arc;
use std::time::Duration;

use synod_node::SnapshotError;
use synod_transport::store::SnapshotMeta;
use tokio::time::sleep;

use super::compaction::Maintained;
use super::garbage::{Due, MIN_BYTES, Policy};
use crate::base::environment::Environment;
use crate::storage::Monitor;

/// How many times, and how long each time, `shrink` waits for purged segments to be deleted. Under load, some segments always remain.
const PAUSES: (u32, Duration) = (50, Duration::from_millis(20));

/// The default group's replica and its log.
pub(crate) struct Shrinker {
    pub(crate) replica: Maintained,
    monitor: Monitor,
    policy: Policy,
    environment: Environment,
}

impl Shrinker {
    pub(crate) fn new(
        replica: Maintained,
        monitor: Monitor,
        policy: Policy,
        environment: Environment,
    ) -> Arc<Self> {
        Arc::new(Self { replica, monitor, policy, environment })
    }

    /// Takes a snapshot and purges the whole log.
    pub(crate) async fn shrink(&self) -> Result<SnapshotMeta, SnapshotError> {
        let snapshot = self.compact(true).await?;
        for _ in 0..PAUSES.0 {
            if self.monitor.segments.written_bytes() < MIN_BYTES {
                break;
            }
            sleep(PAUSES.1).await;
        }
        Ok(snapshot)
    }

    /// Does what is due at a tick of the upkeep. Returns whether the same snapshot may be due again: it has failed, which the driver reports,
    /// or an oversized segment may have entries that weren't applied yet.
    pub(super) async fn tick(&self, is_upgrading: bool) -> bool {
        let (replica, segments) = (&self.replica, &self.monitor.segments);
        let policy = self.policy.paused_if(is_upgrading);
        if policy.replaces_segments() && segments.is_oversized() && replica.can_purge() {
            drop(self.compact(true).await);
            true
        } else if let Due::Now(max_bytes) = replica.garbage(segments.written_bytes(), policy, MIN_BYTES) {
            if replica.fits(max_bytes, &self.environment).await {
                drop(self.compact(policy.purges_all).await);
            }
            false
        } else {
            replica.has_too_many_commands(policy) && replica.compact(false).await.is_err()
        }
    }

    async fn compact(&self, purges_all: bool) -> Result<SnapshotMeta, SnapshotError> {
        // Start a new segment before the snapshot: under load, the old one can't be deleted otherwise. A full disk may have room only after the purge.
        let has_left = self.leave_segment().await;
        let snapshot = self.replica.compact(purges_all).await?;
        if !has_left {
            self.leave_segment().await;
        }
        Ok(snapshot)
    }

    async fn leave_segment(&self) -> bool {
        let monitor = self.monitor.clone();
        self.environment.blocking(move || monitor.shrink_log()).await
    }
}
