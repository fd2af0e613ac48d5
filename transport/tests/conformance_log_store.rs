//! Runs the conformance suite for log stores on this crate's store, and on stores that are broken on purpose.

use std::task::{Context, Poll, Waker};

use synod_transport::ids::{LogIndex, Position, WriteId};
use synod_transport::log::Entry;
use synod_transport::rng::Rng;
use synod_transport::store::{Batch, HardState, LogStore, LogSummary, Receipt, StoreError};
use synod_transport::testing::log_store::{check, conformance};

use crate::disk::{Disk, Memory, Simulated};

#[test]
fn the_in_memory_store_passes_with_automatic_and_manual_syncs() {
    for manual in [false, true] {
        let tally = conformance(|| Memory { manual });
        assert!(
            tally.batches > 500 && tally.refused > 50 && tally.reads > 200 && tally.receipts > 50,
            "{tally:?}"
        );
    }
}

faults! {
    AttestsBeforeTheSync,
    ReceiptGoesBack,
    ReceiptRunsAhead,
    RepeatsAReceipt,
    LosesTheTail,
    TearsABatch,
    KeepsALaterBatchOnly,
    ForgetsATruncation,
    ForgetsTheHardState,
    ForgetsAPurge,
    HardStateBeforeItsEntries,
    TruncatesAfterTheAppend,
    LosesTheTermOfTheBase,
    KeepsEntriesInTheBatch,
    DrainsARefusedBatch,
    ChangesOnMisuse,
    AcceptsAGap,
    AcceptsAnyId,
    KeepsEntriesOfAnotherLog,
    IgnoresAPurgeBeyondTheLog,
    IgnoresTheReadLimit,
    ReadsNothingOverTheLimit,
    ReadsWhatItHasOfAMissingRange,
    ReadsOnlyTheDurable,
    ClearsTheOutput,
    NeverWakes,
    WakesTheFirstWakerOnly,
    RecoversFromAFailedSync,
    TakesBatchesAfterAFailure,
    SortsLittleEndianKeys,
    PurgesByLittleEndianKeys,
    SortsKeysOfTenDigits,
    SortsDecimalKeys,
    Stores32BitIndexes,
    Stores48BitIndexes,
    Stores32BitTerms,
    ForgetsAnEmptyHardState,
    CutsTheLongestHardState,
}

#[derive(Clone, Default)]
struct Owned {
    truncate_from: Option<LogIndex>,
    append: Vec<Entry>,
    hard_state: Option<HardState>,
    purge_through: Option<Position>,
}

#[derive(Clone, Default)]
struct State {
    base: Position,
    entries: Vec<Entry>,
    hard_state: Option<HardState>,
}

impl State {
    fn last(&self) -> u64 {
        self.entries.last().map_or(self.base, |entry| entry.position).index.get()
    }

    /// What a faulty encoding makes of the content when it is loaded.
    fn load(&mut self, fault: Fault) {
        let index = |entry: &Entry| entry.position.index.get();
        let (term, base) = (self.base.term.get(), self.base.index.get());
        let hard_state_bytes = self.hard_state.map(|it| it.as_bytes().len());
        match fault {
            Fault::SortsLittleEndianKeys => self.entries.sort_by_key(|it| index(it).to_le_bytes()),
            Fault::SortsKeysOfTenDigits => self.entries.sort_by_key(|it| format!("{:010}", index(it))),
            Fault::SortsDecimalKeys => self.entries.sort_by_key(|it| index(it).to_string()),
            Fault::Stores32BitIndexes => self.base = Position::new(term, base % (1 << 32)),
            Fault::Stores48BitIndexes => self.base = Position::new(term, base % (1 << 48)),
            Fault::Stores32BitTerms => self.base = Position::new(term % (1 << 32), base),
            Fault::ForgetsAnEmptyHardState if hard_state_bytes == Some(0) => self.hard_state = None,
            Fault::CutsTheLongestHardState if hard_state_bytes == Some(48) => {
                self.hard_state = HardState::new(&self.hard_state.unwrap().as_bytes()[..47]);
            }
            _ => {}
        }
    }

    fn apply(&mut self, batch: &Owned, fault: Fault) {
        let cut = |entries: &mut Vec<Entry>| {
            entries.retain(|entry| batch.truncate_from.is_none_or(|from| entry.position.index < from));
        };
        if fault != Fault::TruncatesAfterTheAppend {
            cut(&mut self.entries);
        }
        self.entries.extend(batch.append.iter().cloned());
        if fault == Fault::TruncatesAfterTheAppend {
            cut(&mut self.entries);
        }
        self.hard_state = batch.hard_state.or(self.hard_state);
        let Some(through) = batch.purge_through.filter(|to| to.index > self.base.index) else { return };
        if fault == Fault::IgnoresAPurgeBeyondTheLog && through.index.get() > self.last() {
            return;
        }
        let contained = self.entries.iter().any(|entry| entry.position == through);
        let keeps = contained || fault == Fault::KeepsEntriesOfAnotherLog;
        let key = |index: LogIndex| match fault {
            Fault::PurgesByLittleEndianKeys => index.get().to_le_bytes(),
            _ => index.get().to_be_bytes(),
        };
        self.entries.retain(|entry| keeps && key(entry.position.index) > key(through.index));
        self.base = through;
        if fault == Fault::LosesTheTermOfTheBase {
            self.base.term = Position::ZERO.term;
        }
    }
}

/// A simulated disk, usually with a fault.
#[derive(Default)]
struct Broken {
    fault: Fault,
    state: State,
    /// What survives every crash. The batches after it may survive.
    durable: State,
    unsynced: Vec<Owned>,
    submitted: u64,
    synced: u64,
    reported: u64,
    failed: bool,
    waker: Option<Waker>,
}

impl Broken {
    fn new(fault: Fault, state: State) -> Self {
        Self { fault, durable: state.clone(), state, ..Self::default() }
    }

    fn check(&self, batch: &Batch<'_>) -> Result<(), StoreError> {
        let fault = self.fault;
        let base = self.state.base.index.get();
        let mut last = self.state.last();
        if batch.id.get() != self.submitted + 1 && fault != Fault::AcceptsAnyId {
            return Err(StoreError::Misuse("number"));
        }
        if let Some(from) = batch.truncate_from.map(LogIndex::get) {
            if from <= base || from > last + 1 {
                return Err(StoreError::Misuse("truncation"));
            }
            last = from - 1;
        }
        for entry in batch.append.iter() {
            let hole = entry.position.index.get() != last + 1;
            if hole && fault != Fault::AcceptsAGap {
                return Err(StoreError::Misuse("hole"));
            }
            last = entry.position.index.get();
        }
        Ok(())
    }
}

impl Simulated for Broken {
    fn fail(&mut self) {
        self.failed = true;
    }

    fn sync(&mut self) {
        if !self.failed || self.fault == Fault::RecoversFromAFailedSync {
            for batch in self.unsynced.drain(..) {
                self.durable.apply(&batch, self.fault);
            }
            self.synced = self.submitted;
        }
        if let Some(waker) = self.waker.take().filter(|_| self.fault != Fault::NeverWakes) {
            waker.wake();
        }
    }

    fn crash(mut self, rng: &mut Rng) -> Self {
        let kept = usize::try_from(rng.below(self.unsynced.len() as u64 + 1)).unwrap();
        let mut batches: Vec<Owned> = std::mem::take(&mut self.unsynced);
        match self.fault {
            Fault::TearsABatch if kept < batches.len() => {
                batches.truncate(kept + 1);
                batches[kept].append.pop();
                batches[kept].hard_state = None;
            }
            Fault::KeepsALaterBatchOnly if kept + 1 < batches.len() => {
                batches.drain(..kept);
                batches = vec![Owned { hard_state: batches[1].hard_state, ..Owned::default() }];
            }
            Fault::HardStateBeforeItsEntries => {
                for batch in &mut batches[kept..] {
                    batch.append.clear();
                    batch.truncate_from = None;
                    batch.purge_through = None;
                }
            }
            _ => batches.truncate(kept),
        }
        if self.fault == Fault::LosesTheTail {
            self.durable.entries.pop();
        }
        for batch in &batches {
            self.durable.apply(batch, self.fault);
        }
        if self.fault == Fault::ForgetsTheHardState {
            self.durable.hard_state = None;
        }
        self.durable.load(self.fault);
        Self::new(self.fault, self.durable)
    }
}

fn disks(fault: Fault) -> impl FnMut() -> Disk<Broken> {
    let mut seeds = 1..;
    move || Disk(Box::new(move || Broken::new(fault, State::default())), Rng::new(seeds.next().unwrap()))
}

impl LogStore for Broken {
    fn summary(&self) -> LogSummary {
        let (base, hard_state) = (self.state.base, self.state.hard_state);
        let mut summary = LogSummary { base, hard_state, ..LogSummary::default() };
        self.state.entries.iter().for_each(|entry| summary.push_entry(entry.into()));
        summary
    }

    fn has_room(&self) -> bool {
        true
    }

    fn submit(&mut self, batch: Batch<'_>) -> Result<(), StoreError> {
        if self.failed && self.fault != Fault::TakesBatchesAfterAFailure && self.synced < self.submitted {
            return Err(StoreError::Fatal("device".into()));
        }
        if let Err(error) = self.check(&batch) {
            if self.fault == Fault::DrainsARefusedBatch {
                batch.append.clear();
            }
            if self.fault == Fault::ChangesOnMisuse {
                self.state.hard_state = batch.hard_state;
            }
            return Err(error);
        }
        let append = if self.fault == Fault::KeepsEntriesInTheBatch {
            batch.append.clone()
        } else {
            std::mem::take(batch.append)
        };
        let Batch { truncate_from, hard_state, purge_through, .. } = batch;
        let mut owned = Owned { truncate_from, append, hard_state, purge_through };
        self.state.apply(&owned, self.fault);
        match self.fault {
            Fault::ForgetsATruncation if owned.append.is_empty() => owned.truncate_from = None,
            Fault::ForgetsAPurge => owned.purge_through = None,
            _ => {}
        }
        self.unsynced.push(owned);
        self.submitted = batch.id.get();
        if self.fault == Fault::AttestsBeforeTheSync {
            self.synced = self.submitted;
        }
        Ok(())
    }

    fn poll_durable(&mut self, cx: &mut Context<'_>) -> Poll<Result<Receipt, StoreError>> {
        if self.synced > self.reported {
            let through = match self.fault {
                Fault::ReceiptRunsAhead => self.synced + 1,
                Fault::ReceiptGoesBack if self.reported > 0 => self.reported - 1,
                _ => self.synced,
            };
            self.reported = self.synced;
            return Poll::Ready(Ok(Receipt::attest(WriteId::new(through))));
        }
        if self.fault == Fault::RepeatsAReceipt && self.reported > 0 {
            return Poll::Ready(Ok(Receipt::attest(WriteId::new(self.reported))));
        }
        if self.failed && self.submitted > self.synced {
            return Poll::Ready(Err(StoreError::Fatal("device".into())));
        }
        if self.fault != Fault::WakesTheFirstWakerOnly || self.waker.is_none() {
            self.waker = Some(cx.waker().clone());
        }
        Poll::Pending
    }

    fn read(
        &self,
        first: LogIndex,
        last: LogIndex,
        max_bytes: usize,
        out: &mut Vec<Entry>,
    ) -> Result<(), StoreError> {
        if self.fault == Fault::ClearsTheOutput {
            out.clear();
        }
        let state = if self.fault == Fault::ReadsOnlyTheDurable { &self.durable } else { &self.state };
        let found: Vec<_> =
            state.entries.iter().filter(|it| (first..=last).contains(&it.position.index)).cloned().collect();
        let asked = last.get().wrapping_sub(first.get()).wrapping_add(1);
        let part = self.fault == Fault::ReadsWhatItHasOfAMissingRange && !found.is_empty();
        if !part && (found.is_empty() || found.len() as u64 != asked) {
            return Err(StoreError::Missing { first, last });
        }
        let mut bytes = 0;
        for entry in found {
            let force = bytes == 0 && self.fault != Fault::ReadsNothingOverTheLimit;
            if !force && bytes + entry.payload.len() > max_bytes && self.fault != Fault::IgnoresTheReadLimit {
                break;
            }
            bytes += entry.payload.len().max(1);
            out.push(entry);
        }
        Ok(())
    }
}

#[test]
fn a_correct_simulated_disk_passes() {
    let tally = conformance(disks(Fault::None));
    assert!(tally.crashes > 200 && tally.unattested > 200 && tally.failures == 3, "{tally:?}");
    println!("{tally:?}");
}

#[test]
fn every_broken_store_fails() {
    let passes =
        |fault: &&Fault| check(disks(**fault), 100).inspect_err(|it| println!("{fault:?}: {it}")).is_ok();
    let missed: Vec<_> = FAULTS.iter().filter(passes).collect();
    assert!(missed.is_empty(), "not found: {missed:?}");
}
