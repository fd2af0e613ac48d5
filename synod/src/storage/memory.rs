//! A data directory in memory.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use synod_transport::ids::{LogIndex, Position};
use synod_transport::log::Entry;
use synod_transport::store::{
    Batch, LogStore, LogSummary, MemLogStore, MemSnapshotStore, MemStateStore, Receipt, SnapshotMeta,
    SnapshotStore, StateStore, StoreError,
};

use super::slow::SyncTime;

/// Takes the place of a data directory, for tests and benchmarks. Clones are the same storage, so a node can restart from it. Every write
/// is durable at once.
#[derive(Clone)]
pub struct MemoryStorage(Arc<Mutex<Contents>>);

struct Contents {
    state: MemStateStore,
    log: MemLogStore,
    writes: u64,
    sync_time: SyncTime,
    snapshots: MemSnapshotStore,
    /// The lock of the node that uses it.
    owner: Weak<()>,
}

impl Default for MemoryStorage {
    fn default() -> Self {
        let (state, log, snapshots) =
            (MemStateStore::new(), MemLogStore::new(), MemSnapshotStore::new(u64::MAX));
        let (sync_time, owner) = (SyncTime::default(), Weak::new());
        Self(Arc::new(Mutex::new(Contents { state, log, writes: 0, sync_time, snapshots, owner })))
    }
}

impl fmt::Debug for MemoryStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryStorage").field("last", &self.lock().log.last()).finish_non_exhaustive()
    }
}

impl MemoryStorage {
    /// Creates an empty storage.
    pub fn new() -> Self {
        Self::default()
    }

    /// Takes the storage away from its node, as if that had been killed. The node can't write any more, and another one can start.
    pub fn crash(&self) {
        self.lock().owner = Weak::new();
    }

    /// Lets each sync of the running node's log take this long, on tokio's clock.
    pub fn set_sync_time(&self, time: std::time::Duration) {
        self.lock().sync_time.set(time);
    }

    pub(super) fn open(&self) -> Result<Disk, StoreError> {
        let (mut contents, lock) = (self.lock(), Arc::new(()));
        if contents.owner.strong_count() > 0 {
            return Err(StoreError::Misuse("another node uses this `MemoryStorage`"));
        }
        contents.owner = Arc::downgrade(&lock);
        Ok(Disk { storage: self.clone(), lock })
    }

    fn lock(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The storage, as its current node sees it.
#[derive(Clone)]
pub(super) struct Disk {
    storage: MemoryStorage,
    lock: Arc<()>,
}

impl Disk {
    pub(super) fn writes(&self) -> u64 {
        self.storage.lock().writes
    }

    pub(super) fn sync_time(&self) -> SyncTime {
        self.storage.lock().sync_time.clone()
    }

    fn contents(&self) -> Result<MutexGuard<'_, Contents>, StoreError> {
        let contents = self.storage.lock();
        let is_owner = std::ptr::eq(contents.owner.as_ptr(), Arc::as_ptr(&self.lock));
        if is_owner { Ok(contents) } else { Err(StoreError::Fatal("the node has crashed".to_owned())) }
    }
}

impl StateStore for Disk {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        self.contents()?.state.get(name)
    }

    fn set(&mut self, name: &str, value: &[u8]) -> Result<(), StoreError> {
        self.contents()?.state.set(name, value)
    }
}

impl LogStore for Disk {
    fn summary(&self) -> LogSummary {
        self.storage.lock().log.summary()
    }

    fn has_room(&self) -> bool {
        true
    }

    fn submit(&mut self, batch: Batch<'_>) -> Result<(), StoreError> {
        let (mut contents, id) = (self.contents()?, batch.id);
        contents.log.submit(batch)?;
        contents.writes = id.get();
        Ok(())
    }

    fn poll_durable(&mut self, cx: &mut Context<'_>) -> Poll<Result<Receipt, StoreError>> {
        self.contents()?.log.poll_durable(cx)
    }

    fn read(
        &self,
        first: LogIndex,
        last: LogIndex,
        max_bytes: usize,
        out: &mut Vec<Entry>,
    ) -> Result<(), StoreError> {
        self.contents()?.log.read(first, last, max_bytes, out)
    }
}

impl SnapshotStore for Disk {
    fn newest(&self) -> Result<Option<SnapshotMeta>, StoreError> {
        self.contents()?.snapshots.newest()
    }

    fn read_chunk(&self, offset: u64, max_bytes: usize) -> Result<Bytes, StoreError> {
        self.contents()?.snapshots.read_chunk(offset, max_bytes)
    }

    fn begin(&mut self, at: Position) -> Result<(), StoreError> {
        self.contents()?.snapshots.begin(at)
    }

    fn write_chunk(&mut self, offset: u64, chunk: &[u8]) -> Result<(), StoreError> {
        self.contents()?.snapshots.write_chunk(offset, chunk)
    }

    fn install(&mut self, announced: SnapshotMeta) -> Result<(), StoreError> {
        self.contents()?.snapshots.install(announced)
    }

    fn abandon(&mut self) -> Result<(), StoreError> {
        self.contents()?.snapshots.abandon()
    }
}
