//! Times the writes of any store, and warns of syncs that take long.

use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use metrics::{Label, counter, histogram};
use synod_transport::ids::WriteId;
use tokio::time::Instant;

use crate::base::metrics::{FSYNC_DURATION, SNAPSHOT_BYTES, SNAPSHOT_DURATION, SNAPSHOTS};

/// How many batches are timed at once. Further ones aren't.
pub(crate) const MAX_PENDING: usize = 4096;
const SLOW: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct LogMeter {
    labels: Vec<Label>,
    /// How warnings name the disk.
    disk: String,
    pending: VecDeque<(WriteId, Instant)>,
    warned_at: Option<Instant>,
}

impl LogMeter {
    pub(crate) fn new(labels: Vec<Label>, directory: Option<&Path>) -> Self {
        let disk = directory.map_or("the storage".into(), |it| format!("the disk of {}", it.display()));
        Self { labels, disk, pending: VecDeque::new(), warned_at: None }
    }

    pub(super) fn submitting(&mut self, id: WriteId) {
        if self.pending.len() < MAX_PENDING {
            self.pending.push_back((id, Instant::now()));
        }
    }

    pub(super) fn warn_if_slow(&mut self) {
        let waited = self.pending.front().map_or(Duration::ZERO, |(_, submitted)| submitted.elapsed());
        if waited < SLOW || self.warned_at.is_some_and(|at| at.elapsed() < WARNING_INTERVAL) {
            return;
        }
        self.warned_at = Some(Instant::now());
        tracing::warn!(
            "{} is slow: a write has waited {waited:.1?} for its sync. Commands and elections wait for it",
            self.disk
        );
    }

    /// One sync can cover many writes. The oldest of them counts.
    pub(super) fn synced(&mut self, through: WriteId) {
        let durable = self.pending.partition_point(|(id, _)| *id <= through);
        if let Some((_, submitted)) = self.pending.drain(..durable).next() {
            histogram!(FSYNC_DURATION, self.labels.clone()).record(submitted.elapsed());
        }
    }
}

pub(super) fn record_snapshot(labels: &[Label], bytes: u64, begun: Option<Instant>) {
    counter!(SNAPSHOTS, labels.to_vec()).increment(1);
    counter!(SNAPSHOT_BYTES, labels.to_vec()).increment(bytes);
    if let Some(begun) = begun {
        histogram!(SNAPSHOT_DURATION, labels.to_vec()).record(begun.elapsed());
    }
}
