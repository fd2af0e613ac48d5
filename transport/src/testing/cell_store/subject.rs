//! The store under test with its cells.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::ids::WriteId;
use crate::store::{Batch, Cell, CellStore, HardState, LogStore, StoreError};
use crate::testing::log_store::harness::{Checked, Harness, Subject, Tally, Violation};
use crate::testing::log_store::history;
use crate::testing::log_store::model::Plan;

/// The store under test, and what the suite knows about its cells.
pub(super) struct Cells<'a, H: Harness> {
    pub(super) it: Subject<'a, H>,
    /// The last write of each key since the store was opened.
    written: BTreeMap<Bytes, WriteId>,
}

impl<'a, H: Harness<Store: CellStore>> Cells<'a, H> {
    pub(super) fn new(check: &'static str, harness: H, tally: &'a mut Tally) -> Self {
        let it = Subject::new(check, harness, tally);
        Self { it, written: BTreeMap::new() }
    }

    /// Submits a batch and checks that its cells were taken or left alone.
    pub(super) fn offer(
        &mut self,
        id: WriteId,
        plan: &Plan,
        cells: &[Cell],
    ) -> Result<Result<(), StoreError>, Violation> {
        let (mut append, mut offered) = (plan.append.clone(), cells.to_vec());
        let batch = Batch {
            id,
            truncate_from: plan.truncate_from,
            append: &mut append,
            hard_state: plan.hard_state,
            purge_through: plan.purge_through,
        };
        let result = self.it.store()?.submit_cells(batch, &mut offered);
        match &result {
            Ok(()) => {
                let taken = append.is_empty() && offered.is_empty();
                self.it.expect(taken, || "an accepted batch kept its entries or cells".into())
            }
            Err(error) => {
                let kept = append == plan.append && offered == cells;
                self.it.expect(kept, || format!("a rejected batch lost entries or cells: {error}"))
            }
        }?;
        Ok(result)
    }

    /// Submits the next batch, which must be accepted. Waits for the disk first if there is no room.
    pub(super) fn submit(&mut self, plan: &Plan, cells: &[Cell]) -> Checked {
        if !self.it.store()?.has_room() {
            self.settle()?;
        }
        let id = self.it.submitted.next();
        if let Err(error) = self.offer(id, plan, cells)? {
            return self.it.violation(format!("rejected {plan:?} with {cells:?}: {error}"));
        }
        self.it.accepted(plan);
        self.written.extend(cells.iter().map(|cell| (cell.key.clone(), id)));
        self.it.now.cells.extend(cells.iter().map(|cell| (cell.key.clone(), cell.clone())));
        self.it.now.cells.retain(|_, cell| !cell.is_empty());
        Ok(())
    }

    /// Submits a batch that must be rejected and change nothing.
    pub(super) fn refuse(&mut self, id: WriteId, plan: &Plan, cells: &[Cell]) -> Checked {
        let result = self.offer(id, plan, cells)?;
        self.it.expect(matches!(result, Err(StoreError::Misuse(_))), || {
            format!("{plan:?} as {id:?} returned {result:?}, not StoreError::Misuse")
        })?;
        self.it.tally.refused += 1;
        self.compare()
    }

    /// Waits until everything submitted is durable.
    pub(super) fn settle(&mut self) -> Checked {
        self.it.settle()
    }

    /// Reads a cell. Checks its content, and that replies wait for the right write.
    pub(super) fn read(&mut self, key: &Bytes) -> Checked {
        let want = self.it.now.cells.get(key).cloned().unwrap_or_else(|| Cell::empty(key.clone()));
        let (got, waits_for) = match self.it.store()?.cell(key) {
            Ok(found) => found,
            Err(error) => return self.it.violation(format!("reading {key:?} returned {error}")),
        };
        self.it.tally.reads += 1;
        self.it.expect(got == want, || format!("read {got:?}, not {want:?}"))?;
        let submitted = self.it.submitted;
        self.it.expect(waits_for <= submitted, || {
            format!("{key:?} waits for {waits_for:?}, but only {submitted:?} was submitted")
        })?;
        let written = self.written.get(key).copied().unwrap_or_default();
        if waits_for < written && self.it.attested < written {
            // The store claims that the cell is durable, so there must be a receipt.
            history::poll(&mut self.it)?;
            let attested = self.it.attested;
            self.it.expect(attested >= written, || {
                format!("{key:?} waits for {waits_for:?}, but {written:?} stored it and is not durable")
            })?;
        }
        Ok(())
    }

    /// Checks that the store has the same content as the reference implementation.
    pub(super) fn compare(&mut self) -> Checked {
        history::compare(&mut self.it)?;
        list(&mut self.it, None, usize::MAX)?.iter().try_for_each(|cell| self.read(&cell.key))
    }

    /// Crashes the store and checks that it recovers one of the possible states. Returns false if it loses everything.
    pub(super) fn crash(&mut self) -> Result<bool, Violation> {
        if !self.it.crash(|it| history::compare(it).and_then(|()| list(it, None, usize::MAX)).map(drop))? {
            return Ok(false);
        }
        self.written.clear();
        self.compare().map(|()| true)
    }
}

/// Lists cells and checks that they are appended to `out`.
pub(super) fn list<H: Harness<Store: CellStore>>(
    it: &mut Subject<'_, H>,
    after: Option<&Bytes>,
    max: usize,
) -> Result<Vec<Cell>, Violation> {
    let behind = it.now.cells.values().filter(|cell| after.is_none_or(|after| cell.key > *after));
    let want: Vec<Cell> = behind.take(max).cloned().collect();
    let marker = cell(b"was here before", b"", b"x");
    let mut out = vec![marker.clone()];
    let result = it.store()?.list_cells(after, max, &mut out);
    it.tally.reads += 1;
    it.expect(result.is_ok(), || format!("listing cells returned {result:?}"))?;
    it.expect(out.first() == Some(&marker), || "a list changed earlier cells in `out`".into())?;
    out.remove(0);
    it.expect(out == want, || format!("listed {out:?} after {after:?}, not {want:?}"))?;
    Ok(out)
}

/// Creates a cell.
pub(super) fn cell(key: &'static [u8], head: &[u8], body: &'static [u8]) -> Cell {
    let head = HardState::new(head).unwrap_or_default();
    Cell { key: Bytes::from_static(key), head, body: Bytes::from_static(body) }
}
