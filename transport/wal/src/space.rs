//! What a log does when the disk has no room for its next segment.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::error::WalError;

/// The pause between two attempts on a full disk.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Shows whether a log waits for disk space: see [`WalStore::wait_for_space`](crate::WalStore::wait_for_space).
#[derive(Clone, Debug, Default)]
pub struct SpaceWait(Arc<Flags>);

#[derive(Debug, Default)]
struct Flags {
    is_enabled: AtomicBool,
    is_waiting: AtomicBool,
    /// Has one more reference for each hold.
    holds: Arc<()>,
}

impl SpaceWait {
    /// Whether the disk is so full that no write becomes durable.
    pub fn is_waiting(&self) -> bool {
        self.0.is_waiting.load(Ordering::Relaxed)
    }

    /// Until the result is dropped, the log waits instead of creating a segment. That leaves the free space to a snapshot.
    pub fn hold(&self) -> impl Send + Sync + use<> {
        Arc::clone(&self.0.holds)
    }

    pub(crate) fn set_enabled(&self, is_enabled: bool) {
        self.0.is_enabled.store(is_enabled, Ordering::Relaxed);
    }

    /// Creates a file of `size` bytes. While this is enabled and the disk is full, it halves the size down to `least`, and then waits.
    /// A commit that `makes_room` always tries the smaller sizes, or a log that has filled its disk could never be purged.
    pub(crate) fn allocate<T>(
        &self,
        (size, least): (usize, usize),
        makes_room: bool,
        mut create: impl FnMut(usize) -> Result<T, WalError>,
    ) -> Result<T, WalError> {
        let mut attempt = size;
        loop {
            if Arc::strong_count(&self.0.holds) > 1 && self.0.is_enabled.load(Ordering::Relaxed) {
                self.0.is_waiting.store(true, Ordering::Relaxed);
                std::thread::sleep(RETRY_INTERVAL);
                continue;
            }
            let created = create(attempt);
            let may_retry = self.0.is_enabled.load(Ordering::Relaxed) || (makes_room && attempt > least);
            let retries = may_retry && created.as_ref().is_err_and(WalError::is_full);
            if !retries {
                self.0.is_waiting.store(false, Ordering::Relaxed);
                return created;
            }
            if attempt > least {
                attempt = least.max(attempt / 2);
            } else {
                self.0.is_waiting.store(true, Ordering::Relaxed);
                std::thread::sleep(RETRY_INTERVAL);
                attempt = size;
            }
        }
    }
}
