//! Times the writes of any store, and warns of syncs that take long.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use metrics::{Label, counter, histogram};
use synod_transport::ids::WriteId;
use tokio::time::Instant;

use crate::base::metrics::{FSYNC_DURATION, SNAPSHOT_BYTES, SNAPSHOT_DURATION, SNAPSHOTS};

/// How many batches are timed at once. Further ones aren't.
pub(crate) const MAX_PENDING: usize = 4096;
const SLOW: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Times the writes of one replica.
///
/// One sync of the shared log covers the writes of many replicas, so their meters take turns, and only one of them has writes pending. That gives
/// at most one sample per sync, and the cost doesn't grow with the number of groups.
pub(crate) struct LogMeter {
    log: Arc<MeteredLog>,
    pending: VecDeque<(WriteId, Instant)>,
}

/// What the meters of one log share.
pub(crate) struct MeteredLog {
    pub(crate) labels: Vec<Label>,
    /// How warnings name the disk.
    disk: String,
    /// Invariant: it is true while one of the meters has writes pending.
    is_timed: AtomicBool,
    /// When the oldest of those writes was submitted.
    oldest: Mutex<Option<Instant>>,
    warned_at: Mutex<Option<Instant>>,
}

impl MeteredLog {
    pub(crate) fn new(labels: Vec<Label>, directory: Option<&Path>) -> Arc<Self> {
        let disk = directory.map_or("the storage".into(), |it| format!("the disk of {}", it.display()));
        Arc::new(Self {
            labels,
            disk,
            is_timed: false.into(),
            oldest: Mutex::default(),
            warned_at: Mutex::default(),
        })
    }

    /// For how long a write has been waiting for its sync.
    pub(crate) fn waited(&self) -> Duration {
        self.oldest.lock().unwrap_or_else(PoisonError::into_inner).map_or(Duration::ZERO, |at| at.elapsed())
    }
}

impl LogMeter {
    pub(crate) fn of(log: Arc<MeteredLog>) -> Self {
        Self { log, pending: VecDeque::new() }
    }

    pub(super) fn submitting(&mut self, id: WriteId) {
        // Load before the swap: a write would invalidate the cache line on the other cores.
        let is_timed = &self.log.is_timed;
        let has_turn = !self.pending.is_empty() || !is_timed.load(Relaxed) && !is_timed.swap(true, Relaxed);
        if has_turn && self.pending.len() < MAX_PENDING {
            self.pending.push_back((id, Instant::now()));
            if self.pending.len() == 1 {
                self.publish();
            }
        }
    }

    pub(super) fn warn_if_slow(&self) {
        let waited = self.pending.front().map_or(Duration::ZERO, |(_, submitted)| submitted.elapsed());
        if waited < SLOW {
            return;
        }
        let mut warned_at = self.log.warned_at.lock().unwrap_or_else(PoisonError::into_inner);
        if warned_at.is_some_and(|at| at.elapsed() < WARNING_INTERVAL) {
            return;
        }
        *warned_at = Some(Instant::now());
        tracing::warn!(
            "{} is slow: a write has waited {waited:.1?} for its sync. Commands and elections wait for it",
            self.log.disk
        );
    }

    /// Records how long a sync took. One sync can cover many writes, and the sample is the time that the oldest has waited.
    pub(super) fn synced(&mut self, through: WriteId) {
        let durable = self.pending.partition_point(|(id, _)| *id <= through);
        let Some((_, submitted)) = self.pending.drain(..durable).next() else { return };
        histogram!(FSYNC_DURATION, self.log.labels.clone()).record(submitted.elapsed());
        self.publish();
    }

    /// Shows the oldest pending write, and ends this meter's turn if there is none.
    fn publish(&self) {
        *self.log.oldest.lock().unwrap_or_else(PoisonError::into_inner) =
            self.pending.front().map(|(_, at)| *at);
        if self.pending.is_empty() {
            self.log.is_timed.store(false, Relaxed);
        }
    }
}

impl Drop for LogMeter {
    fn drop(&mut self) {
        if !std::mem::take(&mut self.pending).is_empty() {
            self.publish();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_meters_of_one_log_take_turns() {
        let log = MeteredLog::new(Vec::new(), None);
        let [mut first, mut second] = [(); 2].map(|()| LogMeter::of(Arc::clone(&log)));
        let gets_turn = |meter: &mut LogMeter, id| {
            meter.submitting(WriteId::new(id));
            !meter.pending.is_empty()
        };
        assert!(gets_turn(&mut first, 1) && !gets_turn(&mut second, 1));
        second.synced(WriteId::new(1));
        assert!(!gets_turn(&mut second, 2));
        first.synced(WriteId::new(1));
        assert!(gets_turn(&mut second, 3) && !gets_turn(&mut first, 2));
        drop(second);
        assert!(gets_turn(&mut first, 3));
    }
}
