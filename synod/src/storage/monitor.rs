//! What a running node can find out about its stores, which belong to its driver.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use synod_wal::SpaceWait;

use super::location::Location;
use super::scrub::Scrub;

/// It keeps no store open.
#[derive(Clone)]
pub(crate) struct Monitor {
    pub(crate) location: Location,
    /// The lock of a `MemoryStorage`.
    pub(super) owner: Weak<()>,
    pub(crate) identity: Option<Arc<dyn Scrub>>,
    pub(super) wait: SpaceWait,
    pub(super) snapshot_room: Arc<AtomicU64>,
}

impl Monitor {
    /// Keeps the log from growing until the result is dropped.
    pub(crate) fn hold_log(&self) -> impl Send + use<> {
        self.wait.hold()
    }

    /// Whether the log waits for disk space.
    pub(crate) fn is_stalled(&self) -> bool {
        self.wait.is_waiting()
    }

    /// How many more bytes the next snapshot will take, if it is as long as the latest one.
    pub(crate) fn snapshot_room(&self) -> u64 {
        self.snapshot_room.load(Ordering::Relaxed)
    }
}
