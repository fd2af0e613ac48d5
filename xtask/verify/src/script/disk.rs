//! A simulated disk that reports every write.

use std::task::{Context, Poll};

use bytes::Bytes;
use synod_sim::disk::SimDisk;
use synod_transport::ids::{LogIndex, Position, WriteId};
use synod_transport::log::Entry;
use synod_transport::store::snapshot::SnapshotMeta;
use synod_transport::store::{Batch, HardState, LogStore, LogSummary, Receipt, StoreError};
use synod_transport::wire::Reader;

/// Gets each write before it is carried out.
type OnWrite = Box<dyn FnMut(&Batch<'_>)>;

/// The latest snapshot of a node.
#[derive(Clone, Default)]
pub(super) struct Snapshot {
    pub(super) meta: SnapshotMeta,
    pub(super) content: Bytes,
}

impl Snapshot {
    /// The entries that it includes.
    pub(super) fn applied(&self) -> Vec<Position> {
        let mut reader = Reader::new(self.content.clone());
        std::iter::from_fn(|| reader.position().ok()).collect()
    }
}

#[derive(Default)]
pub(super) struct Disk {
    pub(super) disk: SimDisk,
    /// Whether a crash left a torn write, which the next start drops.
    pub(super) torn: bool,
    pub(super) on_write: Option<OnWrite>,
}

impl Disk {
    /// A disk with these durable contents.
    pub(super) fn with(mut entries: Vec<Entry>, hard_state: HardState) -> Result<Self, StoreError> {
        let mut disk = SimDisk::default();
        disk.submit(Batch {
            id: WriteId::new(1),
            truncate_from: None,
            append: &mut entries,
            hard_state: Some(hard_state),
            purge_through: None,
        })?;
        disk.sync_one();
        disk.crash_keeping(0, false);
        Ok(Self { disk, ..Self::default() })
    }
}

impl LogStore for Disk {
    fn summary(&self) -> LogSummary {
        self.disk.summary()
    }

    fn has_room(&self) -> bool {
        self.disk.has_room()
    }

    fn submit(&mut self, batch: Batch<'_>) -> Result<(), StoreError> {
        if let Some(report) = &mut self.on_write {
            report(&batch);
        }
        self.disk.submit(batch)
    }

    fn poll_durable(&mut self, cx: &mut Context<'_>) -> Poll<Result<Receipt, StoreError>> {
        self.disk.poll_durable(cx)
    }

    fn read(
        &self,
        first: LogIndex,
        last: LogIndex,
        max_bytes: usize,
        out: &mut Vec<Entry>,
    ) -> Result<(), StoreError> {
        self.disk.read(first, last, max_bytes, out)
    }
}
