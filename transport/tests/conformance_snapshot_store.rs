//! Runs the conformance suite for snapshot stores on this crate's store, and on broken ones.

use std::cell::RefCell;

use bytes::Bytes;
use synod_transport::ids::Position;
use synod_transport::store::snapshot::{check_install, crc32c, fresh_part};
use synod_transport::store::{MemSnapshotStore, SnapshotMeta, SnapshotStore, StoreError};
use synod_transport::testing::log_store::Violation;
use synod_transport::testing::snapshot_store::{check, check_in_memory};

faults! {
    ForgetsTheSnapshot,
    ForgetsAnEmptySnapshot,
    ForgetsTheConfiguration,
    ForgetsThePositionOfTheConfiguration,
    Stores32BitIndexes,
    ReadsBeyondTheEnd,
    ReadsShortChunks,
    IgnoresTheReadLimit,
    DeletesTheOldSnapshotFirst,
    ResumesAnotherTransfer,
    AcceptsAChunkBeforeBegin,
    AppendsRepeatedChunks,
    IgnoresAGap,
    TrustsThePosition,
    TrustsTheLength,
    TrustsTheChecksum,
    InstallsAnOlderSnapshot,
    KeepsARefusedSnapshot,
    KeepsAnAbandonedSnapshot,
}

const MISUSE: StoreError = StoreError::Misuse("refused");

struct Broken<'a> {
    fault: Fault,
    disk: &'a RefCell<Option<(SnapshotMeta, Vec<u8>)>>,
    incoming: Option<(Position, Vec<u8>)>,
}

impl SnapshotStore for Broken<'_> {
    fn newest(&self) -> Result<Option<SnapshotMeta>, StoreError> {
        Ok(self.disk.borrow().clone().map(|(meta, _)| meta))
    }

    fn read_chunk(&self, offset: u64, max_bytes: usize) -> Result<Bytes, StoreError> {
        let (meta, content) = self.disk.borrow().clone().ok_or(MISUSE)?;
        let (offset, max_bytes) = match self.fault {
            Fault::ReadsBeyondTheEnd => (offset.min(meta.len), max_bytes),
            Fault::ReadsShortChunks => (offset, max_bytes.min(1 << 16)),
            Fault::IgnoresTheReadLimit => (offset, usize::MAX),
            _ => (offset, max_bytes),
        };
        let rest = content.get(usize::try_from(offset).unwrap()..).ok_or(MISUSE)?;
        Ok(Bytes::copy_from_slice(&rest[..max_bytes.min(rest.len())]))
    }

    fn begin(&mut self, at: Position) -> Result<(), StoreError> {
        self.disk.borrow_mut().take_if(|_| self.fault == Fault::DeletesTheOldSnapshotFirst);
        self.incoming.take_if(|(begun, _)| *begun != at || self.fault != Fault::ResumesAnotherTransfer);
        self.incoming.get_or_insert((at, Vec::new()));
        Ok(())
    }

    fn write_chunk(&mut self, offset: u64, chunk: &[u8]) -> Result<(), StoreError> {
        if self.fault == Fault::AcceptsAChunkBeforeBegin {
            self.incoming.get_or_insert_default();
        }
        let (_, content) = self.incoming.as_mut().ok_or(MISUSE)?;
        match (fresh_part(content.len() as u64, offset, chunk, u64::MAX), self.fault) {
            (Ok(None), Fault::AppendsRepeatedChunks) => content.extend(chunk),
            (Err(_), Fault::IgnoresAGap) => {}
            (fresh, _) => content.extend(fresh?.unwrap_or_default()),
        }
        Ok(())
    }

    fn install(&mut self, announced: SnapshotMeta) -> Result<(), StoreError> {
        let (mut at, content) = self.incoming.take().ok_or(MISUSE)?;
        let (mut len, mut checksum, mut newest) = (content.len() as u64, crc32c(0, &content), self.newest()?);
        match self.fault {
            Fault::TrustsThePosition => at = announced.at,
            Fault::TrustsTheLength => len = announced.len,
            Fault::TrustsTheChecksum => checksum = announced.checksum,
            Fault::InstallsAnOlderSnapshot => newest = None,
            Fault::KeepsARefusedSnapshot => self.incoming = Some((at, content.clone())),
            _ => {}
        }
        check_install(&announced, (at, len, checksum), newest.as_ref())?;
        self.disk.replace(Some((announced, content)));
        Ok(())
    }

    fn abandon(&mut self) -> Result<(), StoreError> {
        self.incoming.take_if(|_| self.fault != Fault::KeepsAnAbandonedSnapshot);
        Ok(())
    }
}

impl Drop for Broken<'_> {
    fn drop(&mut self) {
        let Some((mut meta, content)) = self.disk.take() else { return };
        match self.fault {
            Fault::ForgetsTheSnapshot => return,
            Fault::ForgetsAnEmptySnapshot if content.is_empty() => return,
            Fault::ForgetsTheConfiguration => meta.configuration = None,
            Fault::ForgetsThePositionOfTheConfiguration => meta.configuration.as_mut().unwrap().0 = meta.at,
            Fault::Stores32BitIndexes => {
                meta.at = Position::new(meta.at.term.get(), meta.at.index.get() % (1 << 32));
            }
            _ => {}
        }
        self.disk.replace(Some((meta, content)));
    }
}

fn run(fault: Fault) -> Result<(), Violation> {
    let disk = &RefCell::default();
    check(|_| Ok::<_, String>(Broken { fault, disk, incoming: None }))
}

#[test]
fn correct_stores_pass() {
    check_in_memory(MemSnapshotStore::new(128 << 10)).unwrap();
    run(Fault::None).unwrap();
}

#[test]
fn every_broken_store_fails() {
    for &fault in FAULTS {
        println!("{fault:?}: {}", run(fault).expect_err(&format!("{fault:?} was not found")));
    }
}
