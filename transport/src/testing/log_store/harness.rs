//! The harness, and the store under test with everything the suite knows about it.

use core::task::{Context, Poll, Waker};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::Wake;
use std::time::Duration;

use bytes::Bytes;

use super::model::{Model, Plan};
use crate::ids::{LogIndex, Position, WriteId};
use crate::log::{Entry, EntryKind};
use crate::store::{Batch, HardState, LogStore, Receipt, StoreError};
use crate::testing::support::TIMEOUT;
pub(crate) use crate::testing::support::{Checked, Violation};

/// Tells the suite how to create, sync and crash a store.
pub trait Harness {
    /// The store under test.
    type Store: LogStore;

    /// Creates an empty store.
    fn create(&mut self) -> Self::Store;

    /// Makes submitted writes durable. A store that does this on its own needs nothing here, since the suite waits for the
    /// waker.
    fn settle(&mut self, store: &mut Self::Store) {
        let _ = store;
    }

    /// Simulates a power failure and opens the store again. It must contain all confirmed writes and may contain others.
    /// Returns `None` if this kind of store loses everything.
    fn crash(&mut self, store: Self::Store) -> Option<Self::Store>;

    /// Whether the suite may call [`crash`](Self::crash) while writes are in flight. Return false if the old
    /// store would go on writing them. The suite then waits for their receipts first.
    fn can_interrupt_writes(&self) -> bool {
        true
    }

    /// Makes the device fail from now on. Returns false if that is not possible.
    fn fail(&mut self, store: &mut Self::Store) -> bool {
        let _ = store;
        false
    }

    /// The time limit for a wake-up. Only a broken store reaches it.
    fn patience(&self) -> Duration {
        TIMEOUT
    }
}

/// What a run covered. Zeros show what the harness does not support.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Tally {
    /// Accepted batches.
    pub batches: u64,
    /// Invalid batches, which were rejected correctly.
    pub refused: u64,
    /// Receipts.
    pub receipts: u64,
    /// Reads that were compared with the reference implementation.
    pub reads: u64,
    /// Crashes after which the store was compared with the reference implementation.
    pub crashes: u64,
    /// Batches without a receipt at the time of a crash. The more there are, the harder the test.
    pub unattested: u64,
    /// Simulated device failures.
    pub failures: u64,
}

/// A waker that counts and that a thread can wait for.
#[derive(Default)]
pub(crate) struct Signal {
    pub(crate) count: Mutex<u64>,
    pub(crate) changed: Condvar,
}

impl Signal {
    /// Waits for the first wake-up. Returns false if it doesn't happen in time.
    pub(crate) fn wait(&self, patience: Duration) -> bool {
        let count = self.count.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self.changed.wait_timeout_while(count, patience, |count| *count == 0);
        let (count, _) = waited.unwrap_or_else(PoisonError::into_inner);
        *count > 0
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        *self.count.lock().unwrap_or_else(PoisonError::into_inner) += 1;
        self.changed.notify_all();
    }
}

/// The store under test, and what the suite knows about it.
pub(crate) struct Subject<'a, H: Harness> {
    pub(crate) check: &'static str,
    pub(crate) store: Option<H::Store>,
    /// Dropped after the store, because it may own the store's directory.
    pub(crate) harness: H,
    pub(crate) submitted: WriteId,
    pub(crate) attested: WriteId,
    /// The content after all submitted batches.
    pub(crate) now: Model,
    /// The content before each batch without a receipt, oldest first. A crash may leave any of them.
    earlier: Vec<Model>,
    pub(crate) tally: &'a mut Tally,
}

impl<'a, H: Harness> Subject<'a, H> {
    pub(crate) fn new(check: &'static str, mut harness: H, tally: &'a mut Tally) -> Self {
        let store = Some(harness.create());
        let (now, earlier) = Default::default();
        Self { check, harness, store, submitted: WriteId::ZERO, attested: WriteId::ZERO, now, earlier, tally }
    }

    pub(crate) fn violation<T>(&self, found: impl Into<String>) -> Result<T, Violation> {
        Err(Violation { check: self.check, found: found.into() })
    }

    pub(crate) fn expect(&self, kept: bool, found: impl FnOnce() -> String) -> Checked {
        if kept { Ok(()) } else { self.violation(found()) }
    }

    /// The store. It is missing only after a crash that lost everything.
    pub(crate) fn store(&mut self) -> Result<&mut H::Store, Violation> {
        let check = self.check;
        self.store.as_mut().ok_or(Violation { check, found: "the store is gone".into() })
    }

    /// Submits a batch with this id and checks that its entries were taken or left alone.
    pub(crate) fn offer(&mut self, id: WriteId, plan: &Plan) -> Result<Result<(), StoreError>, Violation> {
        let mut append = plan.append.clone();
        let result = self.store()?.submit(Batch {
            id,
            truncate_from: plan.truncate_from,
            append: &mut append,
            hard_state: plan.hard_state,
            purge_through: plan.purge_through,
        });
        match &result {
            Ok(()) => self.expect(append.is_empty(), || "an accepted batch kept its entries".into()),
            Err(error) => {
                self.expect(append == plan.append, || format!("a rejected batch lost entries: {error}"))
            }
        }?;
        Ok(result)
    }

    /// Submits the next batch, which must be accepted. Waits for the disk first if there is no room.
    pub(crate) fn submit(&mut self, plan: &Plan) -> Checked {
        if !self.store()?.has_room() {
            self.settle()?;
            let room = self.store()?.has_room();
            self.expect(room, || "there is no room although everything is durable".into())?;
        }
        let id = self.submitted.next();
        if let Err(error) = self.offer(id, plan)? {
            return self.violation(format!("rejected {plan:?} as {id:?}: {error}"));
        }
        self.accepted(plan);
        Ok(())
    }

    /// Notes that the store has accepted the next batch.
    pub(crate) fn accepted(&mut self, plan: &Plan) {
        self.submitted = self.submitted.next();
        self.tally.batches += 1;
        self.earlier.push(self.now.clone());
        self.now.apply(plan);
    }

    /// Submits a batch that must be rejected and change nothing.
    pub(crate) fn refuse(&mut self, id: WriteId, plan: &Plan) -> Checked {
        let before = self.store()?.summary();
        let result = self.offer(id, plan)?;
        self.expect(matches!(result, Err(StoreError::Misuse(_))), || {
            format!("{plan:?} as {id:?} returned {result:?}, not StoreError::Misuse")
        })?;
        let after = self.store()?.summary();
        self.expect(before == after, || format!("a rejected batch changed {before:?} to {after:?}"))?;
        self.tally.refused += 1;
        Ok(())
    }

    /// Polls once and checks the receipt, if any.
    pub(crate) fn poll(&mut self, waker: &Waker) -> Result<Poll<Result<Receipt, StoreError>>, Violation> {
        let polled = self.store()?.poll_durable(&mut Context::from_waker(waker));
        if let Poll::Ready(Ok(receipt)) = &polled {
            let (through, attested, submitted) = (receipt.through(), self.attested, self.submitted);
            self.expect(through > attested, || {
                format!("a receipt through {through:?} after one through {attested:?}")
            })?;
            self.expect(through <= submitted, || {
                format!("a receipt through {through:?}, but only {submitted:?} was submitted")
            })?;
            self.attested = through;
            let in_flight = usize::try_from(submitted.get() - through.get()).unwrap_or(usize::MAX);
            self.earlier.drain(..self.earlier.len().saturating_sub(in_flight));
            self.tally.receipts += 1;
        }
        Ok(polled)
    }

    /// Waits until there is a receipt for everything submitted.
    pub(crate) fn settle(&mut self) -> Checked {
        while self.attested < self.submitted {
            let signal = Arc::new(Signal::default());
            let waker = Waker::from(Arc::clone(&signal));
            match self.poll(&waker)? {
                Poll::Ready(Ok(_)) => {}
                Poll::Ready(Err(error)) => return self.violation(format!("a poll returned {error}")),
                Poll::Pending => {
                    self.work_until(&signal)?;
                }
            }
        }
        let idle = self.poll(Waker::noop())?;
        self.expect(idle.is_pending(), || format!("nothing is new, but a poll returned {idle:?}"))
    }

    /// Makes writes durable and waits until the task is woken.
    pub(crate) fn work_until(&mut self, signal: &Signal) -> Checked {
        if let Some(store) = &mut self.store {
            self.harness.settle(store);
        }
        let woken = signal.wait(self.harness.patience());
        self.expect(woken, || "the task was not woken".into())
    }

    /// Reads entries and checks that they are appended to `out`.
    pub(crate) fn read(
        &mut self,
        first: u64,
        last: u64,
        max_bytes: usize,
    ) -> Result<Result<Vec<Entry>, StoreError>, Violation> {
        let marker = entry(77, 77, b"was here before");
        let mut out = vec![marker.clone()];
        let result = self.store()?.read(LogIndex::new(first), LogIndex::new(last), max_bytes, &mut out);
        self.tally.reads += 1;
        self.expect(out.first() == Some(&marker), || "a read changed earlier entries in `out`".into())?;
        out.remove(0);
        if result.is_err() {
            self.expect(out.is_empty(), || "a failed read left entries in `out`".into())?;
        }
        Ok(result.map(|()| out))
    }

    /// Crashes the store, and checks that `compare` accepts one of the possible contents. Returns false if
    /// this kind of store loses everything.
    pub(crate) fn crash(&mut self, compare: fn(&mut Self) -> Checked) -> Result<bool, Violation> {
        if !self.harness.can_interrupt_writes() {
            self.settle()?;
        }
        self.store = self.store.take().and_then(|store| self.harness.crash(store));
        if self.store.is_none() {
            return Ok(false);
        }
        self.tally.crashes += 1;
        self.tally.unattested += self.earlier.len() as u64;
        (self.submitted, self.attested) = (WriteId::ZERO, WriteId::ZERO);
        self.recover(compare).map(|()| true)
    }

    /// Continues from the newest of the possible contents that `compare` accepts.
    pub(crate) fn recover(&mut self, compare: fn(&mut Self) -> Checked) -> Checked {
        let mut earlier = core::mem::take(&mut self.earlier);
        let possible = earlier.len() + 1;
        while let Err(Violation { found, .. }) = compare(self) {
            let Some(model) = earlier.pop() else {
                let problem = format!("a crash left none of the {possible} possible states");
                return self.violation(format!("{problem}; compared with the last receipt: {found}"));
            };
            self.now = model;
        }
        Ok(())
    }
}

/// Creates an entry.
pub(crate) fn entry(term: u64, index: u64, payload: &'static [u8]) -> Entry {
    let kind = if payload.is_empty() { EntryKind::Blank } else { EntryKind::Command };
    Entry { position: Position::new(term, index), kind, payload: Bytes::from_static(payload) }
}

/// Creates a batch that appends these entries.
pub(crate) fn append(entries: impl Into<Vec<Entry>>) -> Plan {
    Plan { append: entries.into(), ..Plan::default() }
}

/// Creates a hard state that repeats one byte.
pub(crate) fn hard_state(byte: u8) -> Option<HardState> {
    HardState::new(&[byte; 24])
}
