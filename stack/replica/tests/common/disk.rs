//! Stores in memory that outlive their node, and that a test can copy, swap or lose.

use std::io::{self, Read, Write};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use synod_transport::ids::{LogIndex, Position, WriteId};
use synod_transport::log::Entry;
use synod_transport::service::{Frozen, Service};
use synod_transport::store::snapshot::{Chunk, receive};
use synod_transport::store::{
    Batch, FileProbe, HardState, LogStore, LogSummary, MemLogStore, MemSnapshotStore, Receipt, SnapshotMeta,
    SnapshotStore, StoreError,
};
use tokio::time::{Instant, Sleep, sleep_until};

/// The durable content of a node's three stores.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Image {
    pub(crate) log: Vec<Written>,
    pub(crate) snapshot: Option<(SnapshotMeta, Bytes)>,
    /// The last applied command, and the numbers of all commands.
    pub(crate) state: (LogIndex, Vec<u64>),
    /// How many more writes to any store succeed.
    pub(crate) writes_left: Option<u64>,
    pub(crate) is_stalled: bool,
    /// How many bytes follow the number in each reply.
    pub(crate) padding: usize,
    /// How long a sync of the log takes, on tokio.
    pub(crate) sync: Duration,
    /// The entries up to this index can't be read before this time. So it takes that long to replay them.
    pub(crate) replay: Option<(LogIndex, Instant)>,
    /// If the state is its own snapshot: what a power loss leaves of it.
    pub(crate) synced: Option<(LogIndex, Vec<u64>)>,
    /// Whether a sync leaves out the last command.
    pub(crate) syncs_late: bool,
    /// Whether a sync makes nothing durable, and says so.
    pub(crate) skips_syncs: bool,
    pub(crate) refuses_markers: bool,
    pub(crate) free_bytes: Option<u64>,
    /// How many full snapshots were installed.
    pub(crate) installed: u64,
    /// A chunk that ends beyond this offset finds the disk full.
    pub(crate) snapshot_room: Option<u64>,
    /// The largest offset of a chunk so far.
    pub(crate) furthest_offset: u64,
    /// For how long each chunk, and each look at the free space, blocks its thread.
    pub(crate) chunk_time: Duration,
    /// Whether a frozen state is written until that fails, how often that has begun, and whether it goes on.
    pub(crate) has_endless_export: bool,
    pub(crate) exports: u64,
    pub(crate) is_exporting: bool,
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Written(Option<LogIndex>, Vec<Entry>, Option<HardState>, Option<Position>);

#[derive(Clone, Default)]
pub(crate) struct Disk(Arc<Mutex<Image>>);

pub(crate) struct Log {
    disk: Disk,
    store: MemLogStore,
    earlier: u64,
    /// The last write of the sync in progress, and that sync's end.
    syncing: Option<(u64, Pin<Box<Sleep>>)>,
}

pub(crate) struct Snapshots(Disk, MemSnapshotStore);

/// A durable list of numbers. A command begins with its number, and the reply is the list's length.
pub(crate) struct Journal(Disk);

impl Disk {
    pub(crate) fn with(image: Image) -> Self {
        Self(Arc::new(Mutex::new(image)))
    }

    pub(crate) fn image(&self) -> MutexGuard<'_, Image> {
        self.0.lock().unwrap()
    }

    pub(crate) fn is_open(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    pub(crate) fn open(&self) -> (Log, Snapshots, Journal) {
        let (image, mut store) = (self.image().clone(), MemLogStore::new());
        let (earlier, mut snapshots) = (image.log.len() as u64, MemSnapshotStore::new(1 << 30));
        for (Written(truncate_from, mut entries, hard_state, purge_through), id) in
            image.log.into_iter().zip(1..)
        {
            let (id, append) = (WriteId::new(id), &mut entries);
            store.submit(Batch { id, truncate_from, append, hard_state, purge_through }).unwrap();
        }
        match image.snapshot {
            Some((marker, _)) if marker.synced().is_some() => {
                assert!(snapshots.install_marker(marker).unwrap());
            }
            Some((snapshot, bytes)) => {
                receive(&mut snapshots, Chunk { snapshot, offset: 0 }, &bytes).unwrap();
            }
            None => {}
        }
        (
            Log { disk: self.clone(), store, earlier, syncing: None },
            Snapshots(self.clone(), snapshots),
            Journal(self.clone()),
        )
    }

    fn export_endlessly(&self, out: &mut dyn Write) -> io::Result<()> {
        self.image().exports += 1;
        self.image().is_exporting = true;
        let mut written = Ok(());
        while written.is_ok() && self.image().has_endless_export {
            be_slow(Duration::from_millis(10));
            written = out.write_all(&[0]);
        }
        self.image().is_exporting = false;
        written
    }

    fn write(&self) -> Result<MutexGuard<'_, Image>, StoreError> {
        let mut image = self.image();
        if let Some(left) = &mut image.writes_left {
            *left = left.checked_sub(1).ok_or(StoreError::Fatal("the power is off".to_owned()))?;
        }
        Ok(image)
    }
}

impl Image {
    pub(crate) fn summary(&self) -> LogSummary {
        Disk::with(self.clone()).open().0.summary()
    }
}

impl LogStore for Log {
    fn summary(&self) -> LogSummary {
        self.store.summary()
    }

    fn has_room(&self) -> bool {
        true
    }

    fn submit(&mut self, batch: Batch<'_>) -> Result<(), StoreError> {
        let written =
            Written(batch.truncate_from, batch.append.clone(), batch.hard_state, batch.purge_through);
        self.disk.write()?.log.push(written);
        self.store.submit(Batch { id: WriteId::new(batch.id.get() + self.earlier), ..batch })
    }

    fn poll_durable(&mut self, cx: &mut Context<'_>) -> Poll<Result<Receipt, StoreError>> {
        let (through, sync) = match &mut self.syncing {
            Some((through, end)) => {
                ready!(end.as_mut().poll(cx));
                (*through, Duration::ZERO)
            }
            None => {
                (ready!(self.store.poll_durable(cx))?.through().get() - self.earlier, self.disk.image().sync)
            }
        };
        self.syncing = (!sync.is_zero()).then(|| (through, Box::pin(sleep_until(Instant::now() + sync))));
        match through == 0 || self.syncing.is_some() {
            true => self.poll_durable(cx),
            false => Poll::Ready(Ok(Receipt::attest(WriteId::new(through)))),
        }
    }

    fn read(
        &self,
        first: LogIndex,
        last: LogIndex,
        max: usize,
        out: &mut Vec<Entry>,
    ) -> Result<(), StoreError> {
        if self.disk.image().replay.is_some_and(|(end, until)| first <= end && Instant::now() < until) {
            return Ok(());
        }
        self.store.read(first, last, max, out)
    }

    fn file_probe(&self) -> Option<FileProbe> {
        let (disk, len) = (Arc::downgrade(&self.disk.0), self.disk.image().log.len());
        Some(Box::new(move || match disk.upgrade().is_some_and(|it| it.lock().unwrap().log.len() < len) {
            true => Err(StoreError::Fatal("the log was deleted".to_owned())),
            false => Ok(()),
        }))
    }
}

impl SnapshotStore for Snapshots {
    fn newest(&self) -> Result<Option<SnapshotMeta>, StoreError> {
        self.1.newest()
    }

    fn read_chunk(&self, offset: u64, max_bytes: usize) -> Result<Bytes, StoreError> {
        self.1.read_chunk(offset, max_bytes)
    }

    fn begin(&mut self, at: Position) -> Result<(), StoreError> {
        self.1.begin(at)
    }

    fn write_chunk(&mut self, offset: u64, chunk: &[u8]) -> Result<(), StoreError> {
        let mut image = self.0.image();
        image.furthest_offset = image.furthest_offset.max(offset);
        if image.snapshot_room.is_some_and(|room| offset + chunk.len() as u64 > room) {
            return Err(StoreError::Full);
        }
        let chunk_time = image.chunk_time;
        drop(image);
        be_slow(chunk_time);
        self.1.write_chunk(offset, chunk)
    }

    fn install(&mut self, announced: SnapshotMeta) -> Result<(), StoreError> {
        let mut image = self.0.write()?;
        self.1.install(announced.clone())?;
        image.snapshot = Some((announced, self.1.read_chunk(0, usize::MAX)?));
        image.installed += 1;
        Ok(())
    }

    fn install_marker(&mut self, marker: SnapshotMeta) -> Result<bool, StoreError> {
        let mut image = self.0.write()?;
        if image.refuses_markers {
            return Ok(false);
        }
        image.snapshot = Some((marker.clone(), Bytes::new()));
        self.1.install_marker(marker)
    }

    fn free_bytes(&self) -> Option<u64> {
        let chunk_time = self.0.image().chunk_time;
        be_slow(chunk_time);
        self.0.image().free_bytes
    }

    fn abandon(&mut self) -> Result<(), StoreError> {
        self.1.abandon()
    }
}

impl Journal {
    pub(crate) fn numbers(&self) -> Vec<u64> {
        self.0.image().state.1.clone()
    }
}

impl Service for Journal {
    fn apply(&mut self, commands: &[Entry], replies: &mut Vec<Bytes>) -> Result<(), StoreError> {
        let mut image = self.0.write()?;
        if image.is_stalled {
            return Err(StoreError::Stalled("the database is down".to_owned()));
        }
        for command in commands {
            image.state.0 = command.position.index;
            image.state.1.push(number(&command.payload));
            let mut reply = (image.state.1.len() as u64).to_le_bytes().to_vec();
            reply.resize(reply.len() + image.padding, 0);
            replies.push(reply.into());
        }
        Ok(())
    }

    fn applied(&self) -> LogIndex {
        self.0.image().state.0
    }

    fn snapshot(&self) -> Result<Frozen, StoreError> {
        if self.0.image().has_endless_export {
            let disk = self.0.clone();
            return Ok(Box::new(move |out| disk.export_endlessly(out)));
        }
        let (applied, mut numbers) = self.0.image().state.clone();
        numbers.push(applied.get());
        let bytes = Vec::from_iter(numbers.into_iter().flat_map(u64::to_le_bytes));
        Ok(Box::new(move |out| bytes.chunks(4096).try_for_each(|it| out.write_all(it))))
    }

    fn sync_as_snapshot(&mut self) -> Result<Option<LogIndex>, StoreError> {
        if self.0.image().synced.is_none() {
            return Ok(None);
        }
        let mut image = self.0.write()?;
        if image.skips_syncs {
            return Ok(image.synced.as_ref().map(|it| it.0));
        }
        image.synced = Some(image.state.clone());
        Ok(Some(if image.syncs_late { image.state.0.previous() } else { image.state.0 }))
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), StoreError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        let mut numbers = Vec::from_iter(bytes.chunks(8).map(number));
        self.0.write()?.state = (LogIndex::new(numbers.pop().unwrap()), numbers);
        Ok(())
    }
}

/// Blocks, as a slow disk does.
fn be_slow(time: Duration) {
    let (_sender, never) = std::sync::mpsc::channel::<()>();
    never.recv_timeout(time).unwrap_err();
}

pub(crate) fn number(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(*bytes.first_chunk().unwrap())
}
