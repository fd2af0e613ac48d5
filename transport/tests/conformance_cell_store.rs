//! Runs the conformance suite for cell stores on this crate's store, and on stores that are broken on purpose.

use std::task::{Context, Poll};

use bytes::Bytes;
use synod_transport::ids::{LogIndex, Position, WriteId};
use synod_transport::log::Entry;
use synod_transport::rng::Rng;
use synod_transport::store::{
    Batch, Cell, CellStore, HardState, LogStore, LogSummary, MemLogStore, Receipt, StoreError,
};
use synod_transport::testing::cell_store::{check, conformance};
use synod_transport::testing::log_store;

use crate::disk::{Disk, Memory, Simulated};

#[test]
fn the_in_memory_store_passes_with_automatic_and_manual_syncs() {
    for manual in [false, true] {
        let tally = conformance(|| Memory { manual });
        assert!(tally.batches > 500 && tally.refused > 20 && tally.reads > 500, "{tally:?}");
    }
}

faults! {
    LosesCellsInACrash,
    LosesABatchOfCellsAlone,
    KeepsTheCellsOfATornBatch,
    TearsTheCellsOfABatch,
    RestoresDeletedCells,
    ReadsOnlyTheDurable,
    ListsOnlyTheDurable,
    MergesHeadAndBody,
    ForgetsTheKeyOfAnEmptyCell,
    RepliesDoNotWait,
    RepliesWaitForTheWriteBefore,
    RepliesWaitForAFutureWrite,
    RepliesDoNotWaitForADeletion,
    ListsDeletedCells,
    ListsNewestFirst,
    ListsTheFirstKeyAgain,
    ListSkipsACell,
    ListIgnoresTheMaximum,
    ListClearsTheOutput,
    KeepsCellsInTheBatch,
    DrainsARefusedBatch,
    StoresTheCellsOfARefusedBatch,
    TakesCellsAfterAFailure,
}

#[derive(Clone, Default)]
struct Owned {
    truncate_from: Option<LogIndex>,
    append: Vec<Entry>,
    hard_state: Option<HardState>,
    purge_through: Option<Position>,
    cells: Vec<Cell>,
}

impl Owned {
    fn is_only_cells(&self) -> bool {
        self.truncate_from.is_none()
            && self.append.is_empty()
            && self.hard_state.is_none()
            && self.purge_through.is_none()
    }

    fn submit(mut self, store: &mut MemLogStore, id: u64) {
        let batch = Batch {
            id: WriteId::new(id),
            truncate_from: self.truncate_from,
            append: &mut self.append,
            hard_state: self.hard_state,
            purge_through: self.purge_through,
        };
        store.submit_cells(batch, &mut self.cells).unwrap();
    }
}

/// A store that keeps everything it was given, usually with a fault. After a crash, it repeats what survived.
struct Broken {
    fault: Fault,
    batches: Vec<Owned>,
    view: MemLogStore,
    durable: MemLogStore,
    /// How many batches were repeated when the store was opened.
    opened: u64,
    synced: usize,
    failed: bool,
}

impl Broken {
    fn open(fault: Fault, batches: Vec<Owned>) -> Self {
        let (mut view, mut durable) = (MemLogStore::with_manual_sync(), MemLogStore::new());
        for (batch, id) in batches.iter().zip(1..) {
            batch.clone().submit(&mut view, id);
            batch.clone().submit(&mut durable, id);
        }
        view.sync();
        let _ = view.poll_durable(&mut Context::from_waker(std::task::Waker::noop()));
        let (opened, synced) = (batches.len() as u64, batches.len());
        Self { fault, batches, view, durable, opened, synced, failed: false }
    }
}

impl Simulated for Broken {
    fn fail(&mut self) {
        self.failed = true;
    }

    fn sync(&mut self) {
        if !self.failed {
            for batch in &self.batches[self.synced..] {
                self.synced += 1;
                batch.clone().submit(&mut self.durable, self.synced as u64);
            }
            self.view.sync();
        }
    }

    fn crash(mut self, rng: &mut Rng) -> Self {
        let unsynced = self.batches.len() - self.synced;
        let kept = self.synced + usize::try_from(rng.below(unsynced as u64 + 1)).unwrap();
        let mut next = self.batches.get(kept).cloned();
        self.batches.truncate(kept);
        match (self.fault, &mut next) {
            (Fault::LosesCellsInACrash, _) => {
                if let Some(last) = self.batches.last_mut() {
                    last.cells.clear();
                }
            }
            (Fault::LosesABatchOfCellsAlone, _) => self.batches.retain(|batch| !batch.is_only_cells()),
            (Fault::RestoresDeletedCells, _) => {
                self.batches.iter_mut().for_each(|batch| batch.cells.retain(|cell| !cell.is_empty()));
            }
            (Fault::KeepsTheCellsOfATornBatch, Some(next)) => {
                self.batches.push(Owned { cells: next.cells.clone(), ..Owned::default() });
            }
            (Fault::TearsTheCellsOfABatch, Some(next)) => {
                next.cells.pop();
                self.batches.push(next.clone());
            }
            _ => {}
        }
        Self::open(self.fault, self.batches)
    }
}

fn disks(fault: Fault) -> impl FnMut() -> Disk<Broken> {
    let mut seeds = 0..;
    move || Disk(Box::new(move || Broken::open(fault, Vec::new())), Rng::new(seeds.next().unwrap()))
}

impl LogStore for Broken {
    fn summary(&self) -> LogSummary {
        self.view.summary()
    }

    fn has_room(&self) -> bool {
        true
    }

    fn submit(&mut self, batch: Batch<'_>) -> Result<(), StoreError> {
        self.submit_cells(batch, &mut Vec::new())
    }

    fn poll_durable(&mut self, cx: &mut Context<'_>) -> Poll<Result<Receipt, StoreError>> {
        if self.failed {
            return Poll::Ready(Err(StoreError::Fatal("device".into())));
        }
        let polled = self.view.poll_durable(cx);
        polled.map_ok(|receipt| Receipt::attest(WriteId::new(receipt.through().get() - self.opened)))
    }

    fn read(
        &self,
        first: LogIndex,
        last: LogIndex,
        max: usize,
        out: &mut Vec<Entry>,
    ) -> Result<(), StoreError> {
        self.view.read(first, last, max, out)
    }
}

impl CellStore for Broken {
    fn cell(&self, key: &Bytes) -> Result<(Cell, WriteId), StoreError> {
        let store = if self.fault == Fault::ReadsOnlyTheDurable { &self.durable } else { &self.view };
        let (mut cell, written) = store.cell(key)?;
        let written = written.get().saturating_sub(self.opened);
        let written = match self.fault {
            Fault::RepliesDoNotWait => 0,
            Fault::RepliesDoNotWaitForADeletion if cell.is_empty() => 0,
            Fault::RepliesWaitForTheWriteBefore => written.saturating_sub(1),
            Fault::RepliesWaitForAFutureWrite => written + 1,
            _ => written,
        };
        if self.fault == Fault::ForgetsTheKeyOfAnEmptyCell && cell.is_empty() {
            cell.key = Bytes::new();
        }
        Ok((cell, WriteId::new(written)))
    }

    fn list_cells(&self, after: Option<&Bytes>, max: usize, out: &mut Vec<Cell>) -> Result<(), StoreError> {
        let store = if self.fault == Fault::ListsOnlyTheDurable { &self.durable } else { &self.view };
        let from = out.len();
        match (self.fault, after) {
            (Fault::ListClearsTheOutput, _) => out.clear(),
            (Fault::ListsTheFirstKeyAgain, Some(key)) if max > 0 => {
                out.extend(Some(store.cell(key)?.0).filter(|cell| !cell.is_empty()));
                return store.list_cells(after, max - (out.len() - from), out);
            }
            (Fault::ListSkipsACell, Some(_)) => {
                store.list_cells(after, max.saturating_add(1), out)?;
                if out.len() > from {
                    out.remove(from);
                }
                return Ok(());
            }
            _ => {}
        }
        let max = if self.fault == Fault::ListIgnoresTheMaximum { usize::MAX } else { max };
        store.list_cells(after, max, out)?;
        match self.fault {
            Fault::ListsNewestFirst => out[from..].reverse(),
            Fault::ListsDeletedCells if out.len() - from < max => {
                let deleted = self.batches.iter().flat_map(|batch| &batch.cells).find(|cell| cell.is_empty());
                out.extend(deleted.cloned());
            }
            _ => {}
        }
        Ok(())
    }

    fn submit_cells(&mut self, batch: Batch<'_>, cells: &mut Vec<Cell>) -> Result<(), StoreError> {
        if self.failed && self.fault != Fault::TakesCellsAfterAFailure {
            return Err(StoreError::Fatal("device".into()));
        }
        let Batch { truncate_from, hard_state, purge_through, .. } = batch;
        let append = batch.append.clone();
        let mut owned = Owned { truncate_from, append, hard_state, purge_through, cells: cells.clone() };
        if self.fault == Fault::MergesHeadAndBody {
            for cell in owned.cells.iter_mut().filter(|cell| !cell.is_empty() && cell.body.is_empty()) {
                cell.body = self.view.cell(&cell.key)?.0.body;
            }
        }
        let mut taken = owned.cells.clone();
        let id = WriteId::new(batch.id.get() + self.opened);
        if let Err(error) = self.view.submit_cells(Batch { id, ..batch }, &mut taken) {
            match self.fault {
                Fault::DrainsARefusedBatch => cells.clear(),
                Fault::StoresTheCellsOfARefusedBatch => {
                    let id = self.batches.len() as u64 + 1;
                    let only_cells = Owned { cells: cells.clone(), ..Owned::default() };
                    self.batches.push(only_cells.clone());
                    only_cells.submit(&mut self.view, id);
                }
                _ => {}
            }
            return Err(error);
        }
        self.batches.push(owned);
        if self.fault != Fault::KeepsCellsInTheBatch {
            cells.clear();
        }
        Ok(())
    }
}

#[synod_slow::slow]
#[test]
fn a_correct_simulated_disk_passes() {
    log_store::conformance(disks(Fault::None));
    let tally = conformance(disks(Fault::None));
    println!("{tally:?}");
    assert!(tally.crashes > 200 && tally.unattested > 200 && tally.failures == 1, "{tally:?}");
}

#[test]
fn every_broken_store_fails() {
    for &fault in FAULTS {
        match check(disks(fault), 100) {
            Err(violation) => println!("{fault:?}: {violation}"),
            Ok(tally) => panic!("{fault:?} was not found: {tally:?}"),
        }
    }
}
