//! Ends an *export*, which is a full snapshot that a node with markers writes only for a peer.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::room::{Reserve, gave_way};
use crate::store::{SnapshotStore, StoreError};

/// The free space is measured once for this many bytes.
const MEASURE_EVERY: u64 = 1 << 20;

/// The driver's side of an export. Dropping it cancels the export.
#[derive(Default)]
pub(super) struct Export(Arc<AtomicBool>);

impl Export {
    pub(super) fn cancel(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn guard(&self, reserve: Reserve) -> Guard {
        Guard { is_cancelled: Some(Arc::clone(&self.0)), reserve, unmeasured: 0 }
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        self.cancel();
    }
}

/// The writer's side. The default is for a snapshot that the node needs itself, and never ends it.
#[derive(Default)]
pub struct Guard {
    is_cancelled: Option<Arc<AtomicBool>>,
    pub(super) reserve: Reserve,
    unmeasured: u64,
}

impl Guard {
    /// Fails if the export must end, instead of writing this many bytes.
    pub(super) fn check(&mut self, store: &dyn SnapshotStore, bytes: usize) -> Result<(), StoreError> {
        let Some(is_cancelled) = &self.is_cancelled else { return Ok(()) };
        if is_cancelled.load(Ordering::Relaxed) {
            return Err(StoreError::Stalled("the export was cancelled".to_owned()));
        }
        self.unmeasured += bytes as u64;
        if self.unmeasured < MEASURE_EVERY {
            return Ok(());
        }
        self.unmeasured = 0;
        let spare = store.free_bytes().map(|free| self.reserve.spare(free, 0));
        if spare == Some(0) { Err(gave_way()) } else { Ok(()) }
    }
}
