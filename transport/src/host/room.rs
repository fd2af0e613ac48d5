//! Keeps transfers from filling a disk.

use crate::store::snapshot::Chunk;
use crate::store::{SnapshotStore, StoreError};

/// By default, the log grows by 64 MiB between two markers, and a log store may allocate as much ahead.
const MAX_RESERVE: u64 = 128 << 20;

/// The free space that a transfer leaves to the log and the database: 128 MiB, or a quarter of what was free at first if that is less.
#[derive(Clone, Copy, Default, Debug)]
pub enum Reserve {
    /// The free space hasn't been measured yet.
    #[default]
    Unset,
    /// It has this many bytes.
    Bytes(u64),
    /// The store has a reserve of its own, which its [free bytes](SnapshotStore::free_bytes) don't include.
    OfStore,
}

impl Reserve {
    /// What is left beyond the reserve and the node's next snapshot, which has `next_len` bytes.
    pub(super) fn spare(&mut self, free: u64, next_len: u64) -> u64 {
        let usable = free.saturating_sub(next_len);
        let bytes = match *self {
            Self::OfStore => return free,
            Self::Unset => MAX_RESERVE.min(usable / 4),
            Self::Bytes(bytes) => bytes,
        };
        *self = Self::Bytes(bytes);
        usable.saturating_sub(bytes)
    }

    pub(super) fn check(
        mut self,
        store: &dyn SnapshotStore,
        needed: u64,
        what: &str,
    ) -> Result<(), StoreError> {
        match store.free_bytes().map(|free| self.spare(free, 0)).filter(|spare| *spare < needed) {
            Some(spare) => Err(StoreError::Stalled(format!(
                "a transfer can't begin: {what} needs {needed} bytes, but this node's disk can spare only {spare}"
            ))),
            None => Ok(()),
        }
    }
}

/// What a node requires of its disk before it receives a snapshot.
#[derive(Clone, Copy, Default, Debug)]
pub struct Admission {
    /// How many times the snapshot must fit. With zero, every snapshot is admitted.
    pub(super) copies: u64,
    pub(super) reserve: Reserve,
}

impl Admission {
    /// Refuses the first chunk of a snapshot that doesn't fit. `reusable` returns the bytes of the present database
    /// that a restore can reuse, if they are known.
    ///
    /// # Errors
    /// [`StoreError::Stalled`] with the sizes, or those of the store.
    pub fn check(
        self,
        store: &mut dyn SnapshotStore,
        Chunk { snapshot, offset }: &Chunk,
        reusable: impl FnOnce() -> Option<u64>,
    ) -> Result<(), StoreError> {
        let Self { copies, reserve } = self;
        if copies == 0 || *offset > 0 || store.newest()?.is_some_and(|it| it.at.index >= snapshot.at.index) {
            return Ok(());
        }
        store.abandon()?;
        let needed = needed(snapshot.len, copies, reusable());
        let growth = if needed > snapshot.len { ", with the database from it," } else { "" };
        reserve.check(store, needed, &format!("a peer's snapshot{growth}"))
    }
}

/// The space for a received snapshot, and for the growth of the database that is restored from it.
fn needed(len: u64, copies: u64, reusable: Option<u64>) -> u64 {
    reusable.map_or(len.saturating_mul(copies), |it| len.saturating_add(len.saturating_sub(it)))
}

pub(super) fn gave_way() -> StoreError {
    StoreError::Stalled(
        "a transfer has been given up, because writes need the rest of this node's disk".into(),
    )
}
