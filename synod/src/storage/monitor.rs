//! What a running node can find out about its stores, which belong to its driver.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use synod_wal::{Segments, SpaceWait};

use super::location::Location;
use super::scrub::Scrub;
use super::test_write::Requester;
use super::volume::Volume;

/// A view of a running node's stores: their space, segments and scrubbing. It keeps no store open.
#[derive(Clone)]
pub(crate) struct Monitor {
    pub(crate) location: Location,
    /// The lock of a `MemoryStorage`.
    pub(super) owner: Weak<()>,
    pub(crate) identity: Option<Arc<dyn Scrub>>,
    /// The size of the file system when the node started.
    pub(crate) volume: Volume,
    /// Empty unless the default group has the default log.
    pub(crate) segments: Segments,
    /// `None` unless the default group has a custom log.
    pub(crate) custom_log: Option<Requester>,
    pub(super) wait: SpaceWait,
    pub(super) snapshot_room: Arc<AtomicU64>,
}

impl Monitor {
    /// Keeps the log from growing until the result is dropped.
    pub(crate) fn hold_log(&self) -> impl Send + use<> {
        self.wait.hold()
    }

    /// Lets the log continue in a small segment. Returns false if the disk has no room for that. This blocks.
    pub(crate) fn shrink_log(&self) -> bool {
        self.location.has_room_to_shrink(0).then(|| self.segments.shrink()).is_some()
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
