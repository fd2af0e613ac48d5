//! Looks for damage in a store that is in use.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use synod_transport::ids::LogIndex;
use synod_transport::store::{FileProbe, StoreError};
use synod_wal::{Damage, Scrubber, WalError};
use tokio::sync::Notify;

/// See [`Scrubber`].
pub(crate) trait Scrub: Send + Sync {
    /// Verifies the next part of the store. Returns how many bytes it has verified, or `None` at the end of a pass. This blocks.
    fn step(&self, max_bytes: usize) -> Result<Option<u64>, WalError>;

    /// Looks for missing and truncated files at once. The default suits a store whose pass is a single step. This blocks.
    fn probe(&self) -> Result<(), WalError> {
        self.step(usize::MAX).map(drop)
    }

    /// The damage that scrub steps and reads have found. It is listed until a new snapshot has made the damaged data unnecessary.
    fn damage(&self) -> Vec<Damage>;
}

impl Scrub for Scrubber {
    fn step(&self, max_bytes: usize) -> Result<Option<u64>, WalError> {
        Self::step(self, max_bytes)
    }

    fn probe(&self) -> Result<(), WalError> {
        Self::probe(self)
    }

    fn damage(&self) -> Vec<Damage> {
        Self::damage(self)
    }
}

/// For custom stores, which the node doesn't repair. So it lists no damage, and fails instead.
impl Scrub for FileProbe {
    fn step(&self, _: usize) -> Result<Option<u64>, WalError> {
        self().map(|()| None).map_err(|error| WalError::Io {
            what: "checking a custom store".to_owned(),
            message: format!("{error}; if the file is lost, replace this node"),
            kind: std::io::ErrorKind::Other,
        })
    }

    fn damage(&self) -> Vec<Damage> {
        Vec::new()
    }
}

/// What is known about the damage in one store.
#[derive(Clone, Default)]
pub(crate) struct Integrity {
    /// `None` for a custom store without a probe, and for one group's part of the shared log.
    pub(crate) scrubber: Option<Arc<dyn Scrub>>,
    /// Where the reads of a running replica report damage.
    pub(crate) reports: Option<Arc<Reports>>,
}

/// Damage that the reads of one replica have met.
pub(crate) struct Reports {
    /// Wakes the repair task. Many replicas share this alarm, so that the task needn't poll them.
    pub(crate) alarm: Arc<Notify>,
    /// The highest index at which a failed read of the log has begun, since somebody has last reset this to zero.
    pub(crate) unreadable: AtomicU64,
}

impl Integrity {
    pub(crate) fn damage(&self) -> Vec<Damage> {
        self.scrubber.iter().flat_map(|scrubber| scrubber.damage()).collect()
    }

    /// Turns a fatal read error into `Damaged` if damage is known, so that the replica can go on without the data, and reports it.
    /// `first` is the index at which the read of the log began.
    pub(super) fn soften(&self, error: StoreError, first: LogIndex) -> StoreError {
        let error = match error {
            StoreError::Fatal(why) if !self.damage().is_empty() => StoreError::Damaged(why),
            error => error,
        };
        self.report(&error, first);
        error
    }

    pub(super) fn report(&self, error: &StoreError, first: LogIndex) {
        if let (StoreError::Damaged(_), Some(reports)) = (error, &self.reports) {
            reports.unreadable.fetch_max(first.get(), Relaxed);
            reports.alarm.notify_one();
        }
    }
}
