//! A data directory in memory.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use synod_transport::ids::{LogIndex, Position, WriteId};
use synod_transport::log::Entry;
use synod_transport::store::snapshot::{Chunk, receive};
use synod_transport::store::{
    Batch, LogStore, LogSummary, MemLogStore, MemSnapshotStore, MemStateStore, Receipt, SnapshotMeta,
    SnapshotStore, StateStore, StoreError,
};
use synod_wal::{Damage, WalError};

use super::databases::Databases;
use super::scrub::Scrub;
use super::slow::SyncTime;

/// Takes the place of a data directory, for tests and benchmarks. Clones are the same storage, so a node can restart from it. Every write
/// is durable at once.
///
/// A [state in a database](synod_service::State::open_in) gets a private temporary directory, which is removed with the last clone.
#[derive(Clone)]
pub struct MemoryStorage(Arc<Mutex<Contents>>);

struct Contents {
    state: MemStateStore,
    log: MemLogStore,
    writes: u64,
    sync_time: SyncTime,
    snapshots: MemSnapshotStore,
    /// An incoming snapshot that replaces a damaged one once it is complete.
    replacement: Option<MemSnapshotStore>,
    /// The damaged entry, and whether the snapshot is damaged.
    damaged: (Option<LogIndex>, bool),
    /// The parts in which the node has noticed the damage.
    noticed: Vec<Part>,
    is_full: bool,
    /// The replicas of other groups.
    groups: BTreeMap<u64, MemoryStorage>,
    /// The databases of the states. `None` until a node asks for them.
    databases: Option<Arc<Databases>>,
    /// The lock of the node that uses it.
    owner: Weak<()>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Log,
    Snapshot,
}

impl Contents {
    fn new(owner: Weak<()>) -> Self {
        Self {
            state: MemStateStore::new(),
            log: MemLogStore::new(),
            writes: 0,
            sync_time: SyncTime::default(),
            snapshots: MemSnapshotStore::new(u64::MAX),
            replacement: None,
            damaged: (None, false),
            noticed: Vec::new(),
            is_full: false,
            groups: BTreeMap::new(),
            databases: None,
            owner,
        }
    }

    fn damage(&self, part: Part) -> Option<Damage> {
        let (file, is_damaged) = match part {
            Part::Log => ("log", self.damaged.0.is_some()),
            Part::Snapshot => ("snapshot", self.damaged.1),
        };
        is_damaged.then(|| Damage { file: file.into(), from: 0, to: 0, reason: "simulated damage" })
    }

    /// Simulates a read of a part. If the part is damaged, this fails and records the damage as noticed.
    fn check(&mut self, part: Part) -> Result<(), StoreError> {
        self.noticed.retain(|it| *it != part);
        let Some(damage) = self.damage(part) else { return Ok(()) };
        self.noticed.push(part);
        Err(StoreError::Fatal(damage.to_string()))
    }

    fn incoming(&mut self) -> Result<&mut MemSnapshotStore, StoreError> {
        if self.is_full {
            Err(StoreError::Full)
        } else {
            Ok(self.replacement.as_mut().unwrap_or(&mut self.snapshots))
        }
    }
}

impl Default for MemoryStorage {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Contents::new(Weak::new()))))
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
        let mut contents = self.lock();
        contents.owner = Weak::new();
        contents.groups.values().for_each(Self::crash);
    }

    /// Another storage with the same data, like a copy of a data directory. Its node rebuilds the databases of its states.
    ///
    /// # Errors
    /// If the data can't be read.
    pub fn duplicate(&self) -> Result<Self, StoreError> {
        let (from, mut to) = (self.lock(), Contents::new(Weak::new()));
        let (summary, mut entries) = (from.log.summary(), Vec::new());
        if summary.last() != summary.base {
            from.log.read(summary.base.index.next(), summary.last().index, usize::MAX, &mut entries)?;
        }
        let purged = Some(summary.base).filter(|base| *base != Position::ZERO);
        for (purge_through, mut append) in [(purged, Vec::new()), (None, entries)] {
            to.writes += 1;
            let (id, hard_state) = (WriteId::new(to.writes), summary.hard_state);
            to.log.submit(Batch {
                id,
                truncate_from: None,
                append: &mut append,
                hard_state,
                purge_through,
            })?;
        }
        match from.snapshots.newest()? {
            Some(marker) if marker.synced().is_some() => drop(to.snapshots.install_marker(marker)?),
            Some(snapshot) => {
                let content = from.snapshots.read_chunk(0, usize::MAX)?;
                receive(&mut to.snapshots, Chunk { snapshot, offset: 0 }, &content)?;
            }
            None => {}
        }
        to.state = from.state.clone();
        for (key, group) in &from.groups {
            to.groups.insert(*key, group.duplicate()?);
        }
        Ok(Self(Arc::new(Mutex::new(to))))
    }

    /// Lets each sync of the running node's log take this long, on tokio's clock.
    pub fn set_sync_time(&self, time: std::time::Duration) {
        self.lock().sync_time.set(time);
    }

    /// Damages a log entry until the entry is purged, or undoes the damage. The entry is the last one that the snapshot includes, or else the
    /// first one in the log. A node notices the damage as it would on a disk.
    pub fn set_log_damaged(&self, is_damaged: bool) {
        let mut contents = self.lock();
        let (base, last) = (contents.log.summary().base, contents.log.last());
        let covered = contents.snapshots.newest().ok().flatten().map_or(base, |snapshot| snapshot.at);
        let index = covered.index.max(base.index.next());
        contents.damaged.0 = (is_damaged && index <= last.index).then_some(index);
        contents.noticed.retain(|part| *part != Part::Log);
    }

    /// Damages the snapshot until it is replaced, or undoes the damage.
    pub fn set_snapshot_damaged(&self, is_damaged: bool) {
        let mut contents = self.lock();
        contents.damaged.1 = is_damaged && contents.snapshots.newest().is_ok_and(|it| it.is_some());
        contents.noticed.retain(|part| *part != Part::Snapshot);
    }

    /// Whether the log or the snapshot is still damaged.
    pub fn is_damaged(&self) -> bool {
        self.lock().damaged != (None, false)
    }

    /// Simulates a full disk, or frees it. A full disk refuses snapshots, but the log still accepts writes, as if into preallocated space.
    pub fn set_full(&self, is_full: bool) {
        self.lock().is_full = is_full;
    }

    /// Takes as long as a sync of the log.
    pub(crate) async fn sync(&self) {
        let time = self.lock().sync_time.clone();
        time.pass().await;
    }

    pub(super) fn is_full(&self) -> bool {
        self.lock().is_full
    }

    /// Removes everything of the default group but these records.
    pub(super) fn clear(&self, records: &[&str]) -> Result<(), StoreError> {
        let mut contents = self.lock();
        let (is_full, sync_time) = (contents.is_full, contents.sync_time.clone());
        let mut new = Contents { is_full, sync_time, ..Contents::new(contents.owner.clone()) };
        for name in records {
            contents.state.get(name)?.map_or(Ok(()), |value| new.state.set(name, &value))?;
        }
        new.groups = std::mem::take(&mut contents.groups);
        new.databases = contents.databases.take();
        *contents = new;
        Ok(())
    }

    pub(super) fn databases(&self) -> std::io::Result<Arc<Databases>> {
        let mut contents = self.lock();
        let databases = contents.databases.take().map_or_else(Databases::temporary, Ok)?;
        Ok(Arc::clone(contents.databases.insert(databases)))
    }

    /// Whether a node that has crashed still has a database open. Unlike the other stores, a database can't be taken away from a node.
    pub(super) fn has_open_database(&self) -> bool {
        let contents = self.lock();
        contents.owner.strong_count() == 0 && contents.databases.as_ref().is_some_and(|it| it.is_open())
    }

    pub(super) fn groups(&self, owner: Weak<()>) -> GroupDisks {
        GroupDisks { storage: self.clone(), owner }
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

/// The replicas of other groups, as the storage's current node sees them.
#[derive(Clone)]
pub(crate) struct GroupDisks {
    storage: MemoryStorage,
    owner: Weak<()>,
}

impl GroupDisks {
    pub(crate) fn get(&self, key: u64) -> Result<MemoryStorage, StoreError> {
        let mut contents = self.contents()?;
        let new = Contents { sync_time: contents.sync_time.clone(), ..Contents::new(Weak::new()) };
        Ok(contents.groups.entry(key).or_insert_with(|| MemoryStorage(Arc::new(Mutex::new(new)))).clone())
    }

    /// Removes a replica's storage. Returns false, and removes nothing, while that storage is open.
    pub(super) fn remove(&self, key: u64) -> Result<bool, StoreError> {
        let groups = &mut self.contents()?.groups;
        let is_open = groups.get(&key).is_some_and(|it| it.lock().owner.strong_count() > 0);
        if !is_open {
            groups.remove(&key);
        }
        Ok(!is_open)
    }

    pub(super) fn clear(&self) -> Result<(), StoreError> {
        self.contents().map(|mut contents| contents.groups.clear())
    }

    pub(super) fn sizes(&self) -> Vec<(u64, u64)> {
        let size =
            |it: &MemoryStorage| it.lock().log.summary().runs.iter().map(|run| u64::from(run.bytes)).sum();
        self.storage.lock().groups.iter().map(|(key, it)| (*key, size(it))).collect()
    }

    pub(super) fn failure(&self) -> Option<StoreError> {
        self.contents().err()
    }

    fn contents(&self) -> Result<MutexGuard<'_, Contents>, StoreError> {
        let contents = self.storage.lock();
        let is_owner = contents.owner.ptr_eq(&self.owner);
        if is_owner { Ok(contents) } else { Err(StoreError::Fatal("the node has crashed".to_owned())) }
    }
}

/// The storage, as its current node sees it.
#[derive(Clone)]
pub(super) struct Disk {
    storage: MemoryStorage,
    lock: Arc<()>,
}

impl Disk {
    pub(super) fn owner(&self) -> Weak<()> {
        Arc::downgrade(&self.lock)
    }

    pub(super) fn writes(&self) -> u64 {
        self.storage.lock().writes
    }

    pub(super) fn sync_time(&self) -> SyncTime {
        self.storage.lock().sync_time.clone()
    }

    /// Checks a part as opening its files would, and returns its scrubber.
    pub(super) fn verify(&self, part: Part) -> Result<Arc<dyn Scrub>, WalError> {
        match self.storage.lock().damage(part) {
            Some(damage) => Err(WalError::Corrupt(damage)),
            None => Ok(Arc::new(MemoryScrubber(self.storage.clone(), part))),
        }
    }

    fn contents(&self) -> Result<MutexGuard<'_, Contents>, StoreError> {
        let contents = self.storage.lock();
        let is_owner = std::ptr::eq(contents.owner.as_ptr(), Arc::as_ptr(&self.lock));
        if is_owner { Ok(contents) } else { Err(StoreError::Fatal("the node has crashed".to_owned())) }
    }
}

struct MemoryScrubber(MemoryStorage, Part);

impl Scrub for MemoryScrubber {
    fn step(&self, _: usize) -> Result<Option<u64>, WalError> {
        let mut contents = self.0.lock();
        if contents.damage(self.1).is_some() && !contents.noticed.contains(&self.1) {
            contents.noticed.push(self.1);
        }
        Ok(None)
    }

    fn damage(&self) -> Vec<Damage> {
        let contents = self.0.lock();
        contents.damage(self.1).into_iter().filter(|_| contents.noticed.contains(&self.1)).collect()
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
        let purged = batch.purge_through.map(|through| through.index);
        contents.log.submit(batch)?;
        contents.damaged.0.take_if(|damaged| Some(*damaged) <= purged);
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
        let mut contents = self.contents()?;
        if contents.damaged.0.is_some_and(|damaged| (first..=last).contains(&damaged)) {
            contents.check(Part::Log)?;
        }
        contents.log.read(first, last, max_bytes, out)
    }
}

impl SnapshotStore for Disk {
    fn newest(&self) -> Result<Option<SnapshotMeta>, StoreError> {
        self.contents()?.snapshots.newest()
    }

    fn read_chunk(&self, offset: u64, max_bytes: usize) -> Result<Bytes, StoreError> {
        let mut contents = self.contents()?;
        contents.check(Part::Snapshot)?;
        contents.snapshots.read_chunk(offset, max_bytes)
    }

    fn begin(&mut self, at: Position) -> Result<(), StoreError> {
        let mut contents = self.contents()?;
        let replaces = contents.damaged.1 && contents.snapshots.newest()?.is_some_and(|it| it.at == at);
        contents.replacement = replaces.then(|| MemSnapshotStore::new(u64::MAX));
        contents.incoming()?.begin(at)
    }

    fn write_chunk(&mut self, offset: u64, chunk: &[u8]) -> Result<(), StoreError> {
        self.contents()?.incoming()?.write_chunk(offset, chunk)
    }

    fn install(&mut self, announced: SnapshotMeta) -> Result<(), StoreError> {
        let mut contents = self.contents()?;
        contents.incoming()?.install(announced)?;
        if let Some(replacement) = contents.replacement.take() {
            contents.snapshots = replacement;
        }
        contents.damaged.1 = false;
        Ok(())
    }

    fn install_marker(&mut self, marker: SnapshotMeta) -> Result<bool, StoreError> {
        let mut contents = self.contents()?;
        contents.replacement = None;
        contents.incoming()?.install_marker(marker).inspect(|_| contents.damaged.1 = false)
    }

    fn abandon(&mut self) -> Result<(), StoreError> {
        let mut contents = self.contents()?;
        contents.replacement = None;
        contents.snapshots.abandon()
    }
}
