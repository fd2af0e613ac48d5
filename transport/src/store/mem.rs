//! An in-memory log store. Benchmarks use it to measure protocols without a disk.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;

use super::{Batch, Cell, CellStore, HardState, LogStore, LogSummary, Receipt, StoreError};
use crate::ids::{LogIndex, Position, Term, WriteId};
use crate::log::{Entry, EntryKind, EntryRef};

/// Stores a log in memory. Batches count as durable immediately, or after [`MemLogStore::sync`] if you choose manual syncs.
///
/// Besides its payload, an entry takes 32 bytes. Terms and kinds are stored once per run of entries.
#[derive(Debug, Default)]
pub struct MemLogStore {
    base: Position,
    /// The first `purged` payloads are empty placeholders. They are removed once they outnumber the others, so that a purge rarely moves the log.
    payloads: Vec<Bytes>,
    purged: usize,
    /// The start of each run of entries with the same term and kind, oldest first.
    runs: Vec<RunStart>,
    hard_state: Option<HardState>,
    /// Each cell with the write that stored it.
    cells: BTreeMap<Bytes, (Cell, WriteId)>,
    /// The last write that deleted a cell.
    deleted: WriteId,
    submitted: WriteId,
    durable: WriteId,
    reported: WriteId,
    manual: bool,
    waker: Option<Waker>,
}

#[derive(Clone, Copy, Debug)]
struct RunStart {
    first: LogIndex,
    term: Term,
    kind: EntryKind,
}

impl MemLogStore {
    /// Creates an empty store whose batches are durable immediately.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty store whose batches become durable when you call [`MemLogStore::sync`].
    pub fn with_manual_sync() -> Self {
        Self { manual: true, ..Self::default() }
    }

    /// Makes everything submitted durable.
    #[inline]
    pub fn sync(&mut self) {
        self.durable = self.submitted;
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// The position of the last entry.
    pub fn last(&self) -> Position {
        Position { term: self.runs.last().map_or(self.base.term, |run| run.term), index: self.last_index() }
    }

    #[inline]
    fn last_index(&self) -> LogIndex {
        // `Batch::check` has made sure that this fits.
        LogIndex::new(self.base.index.get().wrapping_add((self.payloads.len() - self.purged) as u64))
    }

    /// Moves all `entries` to the end of the log.
    #[inline(always)]
    fn append(&mut self, entries: &mut Vec<Entry>) {
        if entries.len() > 1 {
            self.append_many(entries);
        } else if let Some(entry) = entries.pop() {
            self.note_run(&entry);
            self.payloads.push(entry.payload);
        }
    }

    #[inline(never)]
    fn append_many(&mut self, entries: &mut Vec<Entry>) {
        let continues =
            |run: &RunStart| entries.iter().all(|it| it.position.term == run.term && it.kind == run.kind);
        if !self.runs.last().is_some_and(continues) {
            entries.iter().for_each(|entry| self.note_run(entry));
        }
        self.payloads.extend(entries.drain(..).map(|entry| entry.payload));
    }

    #[inline(always)]
    fn note_run(&mut self, entry: &Entry) {
        let Entry { position: Position { term, index }, kind, .. } = *entry;
        if self.runs.last().is_none_or(|run| run.term != term || run.kind != kind) {
            self.runs.push(RunStart { first: index, term, kind });
        }
    }

    fn truncate(&mut self, from: LogIndex) {
        self.payloads.truncate(self.offset(from).unwrap_or(self.payloads.len()));
        self.runs.truncate(self.runs.partition_point(|run| run.first < from));
        if self.payloads.len() == self.purged {
            self.runs.clear();
        }
    }

    fn purge(&mut self, through: Position) {
        let Some(end) = self.offset(through.index) else { return };
        let run = self.runs.partition_point(|run| run.first <= through.index).saturating_sub(1);
        let is_contained = self.runs.get(run).is_some_and(|run| run.term == through.term);
        if !is_contained || through.index >= self.last_index() {
            self.payloads.clear();
            self.runs.clear();
            (self.base, self.purged) = (through, 0);
            return;
        }
        self.runs.drain(..run);
        self.payloads.get_mut(self.purged..=end).unwrap_or_default().fill(Bytes::new());
        (self.base, self.purged) = (through, end + 1);
        if self.purged > self.payloads.len() / 2 {
            self.payloads.drain(..core::mem::take(&mut self.purged));
        }
    }

    /// The place of an index in `payloads`, which may be beyond their end. `None` if the entry is purged.
    #[inline]
    fn offset(&self, index: LogIndex) -> Option<usize> {
        let behind = index.get().checked_sub(self.base.index.get())?.checked_sub(1)?;
        Some(usize::try_from(behind).unwrap_or(usize::MAX).saturating_add(self.purged))
    }
}

impl LogStore for MemLogStore {
    fn summary(&self) -> LogSummary {
        let mut summary =
            LogSummary { base: self.base, hard_state: self.hard_state, ..LogSummary::default() };
        // Ignore the error: `visit` fails only if the log is empty.
        let _ = self
            .visit(self.base.index.next(), self.last().index, usize::MAX, &mut |it| summary.push_entry(it));
        summary
    }

    fn has_room(&self) -> bool {
        true
    }

    #[inline(always)]
    fn submit(&mut self, batch: Batch<'_>) -> Result<(), StoreError> {
        if batch.id != self.submitted.next() {
            return Err(StoreError::Misuse("write ids must increase by one"));
        }
        batch.check(self.base.index, self.last_index())?;
        self.submitted = batch.id;
        if let Some(from) = batch.truncate_from {
            self.truncate(from);
        }
        self.append(batch.append);
        if batch.hard_state.is_some() {
            self.hard_state = batch.hard_state;
        }
        if let Some(through) = batch.purge_through {
            self.purge(through);
        }
        if !self.manual {
            self.sync();
        }
        Ok(())
    }

    #[inline]
    fn poll_durable(&mut self, cx: &mut Context<'_>) -> Poll<Result<Receipt, StoreError>> {
        if self.durable > self.reported {
            self.reported = self.durable;
            return Poll::Ready(Ok(Receipt::attest(self.durable)));
        }
        if self.manual {
            self.waker = Some(cx.waker().clone());
        }
        Poll::Pending
    }

    #[inline(always)]
    fn read(
        &self,
        first: LogIndex,
        last: LogIndex,
        max_bytes: usize,
        out: &mut Vec<Entry>,
    ) -> Result<(), StoreError> {
        let owned = |EntryRef { position, kind, payload }: EntryRef<'_>| Entry {
            position,
            kind,
            payload: payload.clone(),
        };
        self.walk(first, last, max_bytes, |run, payloads| out.extend(run.entries(payloads).map(owned)))
    }

    #[inline]
    fn visit(
        &self,
        first: LogIndex,
        last: LogIndex,
        max_bytes: usize,
        each: &mut dyn FnMut(EntryRef<'_>),
    ) -> Result<(), StoreError> {
        self.walk(first, last, max_bytes, |run, payloads| run.entries(payloads).for_each(&mut *each))
    }
}

impl CellStore for MemLogStore {
    fn cell(&self, key: &Bytes) -> Result<(Cell, WriteId), StoreError> {
        Ok(self.cells.get(key).cloned().unwrap_or_else(|| (Cell::empty(key.clone()), self.deleted)))
    }

    fn list_cells(&self, after: Option<&Bytes>, max: usize, out: &mut Vec<Cell>) -> Result<(), StoreError> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let cells = self.cells.range::<Bytes, _>((from, Bound::Unbounded)).take(max);
        out.extend(cells.map(|(_, (cell, _))| cell.clone()));
        Ok(())
    }

    fn submit_cells(&mut self, batch: Batch<'_>, cells: &mut Vec<Cell>) -> Result<(), StoreError> {
        let id = batch.id;
        self.submit(batch)?;
        for cell in cells.drain(..) {
            if cell.is_empty() {
                self.cells.remove(&cell.key);
                self.deleted = id;
            } else {
                self.cells.insert(cell.key.clone(), (cell, id));
            }
        }
        Ok(())
    }
}

impl MemLogStore {
    /// Visits the entries that [`LogStore::read`] describes, a run at a time.
    #[inline(always)]
    fn walk(
        &self,
        first: LogIndex,
        last: LogIndex,
        max_bytes: usize,
        mut each: impl FnMut(RunStart, &[Bytes]),
    ) -> Result<(), StoreError> {
        let missing = || StoreError::Missing { first, last };
        if first <= self.base.index || first > last || last > self.last_index() {
            return Err(missing());
        }
        let place = |index: LogIndex| {
            self.payloads.len() - usize::try_from(self.last_index().get() - index.get()).unwrap_or(0)
        };
        let payloads = self.payloads.get(place(first) - 1..place(last)).ok_or_else(missing)?;
        let mut payloads = within(payloads, max_bytes);
        // Most reads start in the newest run.
        if let Some(newest) = self.runs.last().filter(|run| run.first <= first) {
            each(RunStart { first, ..*newest }, payloads);
            return Ok(());
        }
        let runs = self.runs.get(self.runs.partition_point(|run| run.first <= first).wrapping_sub(1)..);
        let runs = runs.ok_or_else(missing)?;
        let ends = runs.iter().skip(1).map(|next| next.first).chain([last.next()]);
        for (run, end) in runs.iter().zip(ends) {
            let first = run.first.max(first);
            let count = usize::try_from(end.since(first)).unwrap_or(usize::MAX).min(payloads.len());
            let (own, later) = payloads.split_at(count);
            each(RunStart { first, ..*run }, own);
            if later.is_empty() {
                break;
            }
            payloads = later;
        }
        Ok(())
    }
}

impl RunStart {
    #[inline(always)]
    fn entries(self, payloads: &[Bytes]) -> impl Iterator<Item = EntryRef<'_>> {
        let Self { first, term, kind } = self;
        payloads.iter().enumerate().map(move |(at, payload)| {
            let index = LogIndex::new(first.get().wrapping_add(at as u64));
            EntryRef { position: Position { term, index }, kind, payload }
        })
    }
}

/// The first payload, and as many more as fit into `max_bytes`. An empty one counts as a byte.
#[inline(always)]
fn within(payloads: &[Bytes], max_bytes: usize) -> &[Bytes] {
    if max_bytes == usize::MAX {
        return payloads;
    }
    let mut bytes = 0usize;
    let is_beyond = |payload: &Bytes| {
        let is_beyond = bytes > 0 && bytes.saturating_add(payload.len()) > max_bytes;
        bytes = bytes.saturating_add(payload.len().max(1));
        is_beyond
    };
    payloads.split_at(payloads.iter().position(is_beyond).unwrap_or(payloads.len())).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_index_holds_no_entry() {
        let mut store = MemLogStore::new();
        let mut submit = |id, index: Option<u64>, purge_through| {
            let append = &mut Vec::from_iter(
                index.map(|index| Entry { position: Position::new(1, index), ..Entry::default() }),
            );
            let (id, truncate_from, hard_state) = (WriteId::new(id), None, None);
            store.submit(Batch { id, truncate_from, append, hard_state, purge_through })
        };
        assert_eq!(submit(1, None, Some(Position::new(1, u64::MAX - 2))), Ok(()));
        assert_eq!(submit(2, Some(u64::MAX - 1), None), Ok(()));
        assert!(submit(3, Some(u64::MAX), None).is_err(), "the summary and reads would miss it");
        assert_eq!(submit(3, None, Some(Position::new(1, u64::MAX))), Ok(()));
        assert_eq!(submit(4, None, None), Ok(()));
    }

    #[test]
    fn visit_and_read_return_the_same_entries() {
        let mut store = MemLogStore::new();
        let terms = [1u64, 1, 2, 2, 2, 5];
        let entry = |(at, term): (u64, &u64)| Entry {
            position: Position::new(*term, at),
            kind: if at % 2 == 0 { EntryKind::Command } else { EntryKind::Blank },
            payload: vec![7; 10].into(),
        };
        let mut entries: Vec<Entry> = (1u64..).zip(&terms).map(entry).collect();
        let whole = entries.clone();
        let batch = Batch {
            id: WriteId::new(1),
            truncate_from: None,
            append: &mut entries,
            hard_state: None,
            purge_through: Some(Position::new(1, 1)),
        };
        assert_eq!(store.submit(batch), Ok(()));
        for (first, last, max_bytes, count) in [(2, 6, 1000, 5), (3, 6, 25, 2), (4, 4, 0, 1)] {
            let (first, last) = (LogIndex::new(first), LogIndex::new(last));
            let (mut read, mut seen) = (Vec::new(), Vec::new());
            assert_eq!(store.read(first, last, max_bytes, &mut read), Ok(()));
            let mut note = |EntryRef { position, kind, payload }: EntryRef<'_>| {
                seen.push(Entry { position, kind, payload: payload.clone() });
            };
            assert_eq!(store.visit(first, last, max_bytes, &mut note), Ok(()));
            assert_eq!((read.len(), &read), (count, &seen));
            let from = usize::try_from(first.get() - 1).expect("small");
            assert_eq!(whole.get(from..from + count), Some(read.as_slice()));
        }
        let none = store.visit(LogIndex::new(1), LogIndex::new(2), 10, &mut |_| {});
        assert!(matches!(none, Err(StoreError::Missing { .. })), "the first entry is purged");
    }
}
