//! The work of taking a snapshot, in steps that [`Markers`](super::markers::Markers) chooses.

use std::io::{self, Write};

use super::export::Guard;
use super::saving::save_guarded;
use crate::ids::LogIndex;
use crate::service::{Frozen, Service};
use crate::store::{SnapshotMeta, SnapshotStore, StoreError};

/// One step towards a snapshot. It begins on the service's thread, and ends on the store's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Sync the service, and store a marker.
    Mark,
    /// Find out whether a full snapshot fits on the disk.
    Measure,
    /// Write a full snapshot.
    Write,
}

/// The store's part of a step. It gets the position and the configuration of the snapshot.
pub type Task =
    Box<dyn FnOnce(&mut dyn SnapshotStore, SnapshotMeta, Guard) -> Result<Done, StoreError> + Send>;

/// The result of a step.
#[derive(Debug)]
pub enum Done {
    /// This is the store's latest snapshot.
    Saved(SnapshotMeta),
    /// A full snapshot has this many bytes, and fits.
    Fits(u64),
    /// A marker can't stand for this state.
    Unmarked,
    /// The store keeps no markers.
    Unsupported,
}

impl Step {
    /// The service's part. It has been given the commands up to `last_command`.
    ///
    /// # Errors
    /// The inner error ends the step. The outer one is a failed sync, which must not be retried, and stops the node.
    pub fn begin(
        self,
        service: &mut impl Service,
        last_command: LogIndex,
    ) -> Result<Result<Task, StoreError>, StoreError> {
        if self != Self::Mark {
            return Ok(service.snapshot().map(|frozen| self.writing(frozen)));
        }
        // A restore or an earlier process may have given it later commands.
        let last_command = last_command.max(service.applied());
        match service.sync_as_snapshot() {
            Err(error @ StoreError::Fatal(_)) => Err(error),
            synced => Ok(synced.map(|synced| marking(synced.filter(|it| *it >= last_command)))),
        }
    }

    fn writing(self, frozen: Frozen) -> Task {
        Box::new(move |store, snapshot, mut guard| {
            if self == Self::Write {
                return save_guarded(store, snapshot, frozen, guard).map(Done::Saved);
            }
            let mut length = Length { len: 0, store, guard: &mut guard };
            frozen(&mut length).map_err(|error| error.downcast().unwrap_or_else(StoreError::from))?;
            let len = length.len;
            guard.reserve.check(store, len, "a full snapshot").map(|()| Done::Fits(len))
        })
    }
}

fn marking(synced: Option<LogIndex>) -> Task {
    Box::new(move |store, snapshot, _| {
        let Some(marker) = synced.and_then(|it| marker(snapshot, it)) else { return Ok(Done::Unmarked) };
        // A later snapshot has been received meanwhile, and the service doesn't have it yet.
        if store.newest()?.is_some_and(|newest| newest.at.index > marker.at.index) {
            return Ok(Done::Unmarked);
        }
        if !store.install_marker(marker.clone())? {
            return Ok(Done::Unsupported);
        }
        match store.newest()? {
            Some(newest) if newest == marker => Ok(Done::Saved(marker)),
            _ => Err(StoreError::Fatal("the snapshot store has lost a marker".to_owned())),
        }
    })
}

/// The inverse of [`SnapshotMeta::synced`]. `None` for a state without commands, which a lost database would
/// equal. Also `None` between a recovery and the next command, because the index has jumped too far.
pub fn marker(snapshot: SnapshotMeta, synced: LogIndex) -> Option<SnapshotMeta> {
    let distance = snapshot.at.index.get().checked_sub(synced.get()).filter(|_| synced > LogIndex::ZERO)?;
    Some(SnapshotMeta { len: 0, checksum: u32::try_from(distance).ok()?.checked_add(1)?, ..snapshot })
}

/// Counts bytes.
struct Length<'a> {
    len: u64,
    store: &'a dyn SnapshotStore,
    guard: &'a mut Guard,
}

impl Write for Length<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.guard.check(self.store, bytes.len()).map_err(io::Error::other)?;
        self.len += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
