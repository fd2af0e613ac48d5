//! Where callers wait: first until the driver takes their proposal, and then for the answer.
//!
//! ```text
//!  Free ─ propose ─▶ Queued ─ take ─▶ Taken ─ answer ─▶ Answered ─ the caller's poll ─▶ Free
//!                      └─ the caller goes ─┴─▶ Abandoned ─ take, or answer ─▶ Free
//! ```
//!
//! Each call has a slot in a table, so it allocates nothing. The driver takes and answers a whole batch under one lock. It takes only what
//! fits into its window, so a queued proposal is a caller that waits. If that caller goes, its command is dropped at once.
//!
//! Waking, and dropping a waker or a command, can run foreign code that uses this queue. So none of that happens under the lock.

use core::mem::{replace, take};
use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use std::collections::VecDeque;
use std::sync::{Arc, PoisonError};

use bytes::{Bytes, BytesMut};

use crate::error::ProposeError;
use crate::options::COST_BYTES;
use crate::sync::{Mutex, MutexGuard, is_over};

/// A longer table is freed as soon as it is unused.
const KEPT_SLOTS: usize = 1 << 14;

/// Shorter commands are copied into shared buffers. The log then frees one buffer instead of two blocks for each command, and the
/// caller's block returns to the allocator's cache at once. A buffer lives as long as any of its commands, so if callers withdraw the
/// others, one entry in memory can hold `BUFFER_BYTES`. Buffers double up to that size, so that a few commands hold little.
const COPY_BELOW: usize = 512;
const BUFFER_BYTES: usize = 16 * COPY_BELOW;

pub(crate) type Outcome = Result<Bytes, ProposeError>;

/// The right to answer a proposal once.
pub(crate) struct Ticket {
    slot: usize,
    /// How many bytes of the window the proposal takes.
    pub(crate) cost: usize,
}

/// The callers' end.
#[derive(Clone)]
pub(crate) struct Sender(Arc<Mutex<Table>>);

/// The driver's end. Dropping it rejects the queued proposals, and tells the callers of the others that their outcome is unknown.
pub(crate) struct Receiver {
    table: Arc<Mutex<Table>>,
    /// What was replaced under the lock.
    replaced: Vec<Slot>,
}

/// A proposal that waits for its outcome.
pub(crate) struct Call<'a> {
    table: &'a Mutex<Table>,
    /// Until the first poll.
    command: Option<Bytes>,
    /// From the first poll until the outcome.
    slot: Option<usize>,
}

/// Proposals of one caller, each with its number. Dropping this withdraws those that are still queued.
pub struct Calls {
    table: Arc<Mutex<Table>>,
    /// The number and the slot of each proposal without an outcome.
    open: Vec<(usize, usize)>,
    rejected: Vec<(usize, ProposeError)>,
}

#[derive(Default)]
struct Table {
    slots: Vec<Slot>,
    /// Invariant: exactly the slots that are `Free`.
    free: Vec<usize>,
    /// The slots that the driver hasn't taken, oldest first.
    queued: VecDeque<usize>,
    /// How many of those are `Abandoned`.
    withdrawn: usize,
    /// The room for the next short commands.
    buffer: BytesMut,
    /// The size of the last buffer.
    buffer_bytes: usize,
    driver: Option<Waker>,
    is_closed: bool,
}

#[derive(Default)]
enum Slot {
    #[default]
    Free,
    Queued(Waker, Bytes),
    Taken(Waker),
    Answered(Outcome),
    Abandoned,
}

pub(crate) fn queue() -> (Sender, Receiver) {
    let table = Arc::new(Mutex::new(Table::default()));
    (Sender(Arc::clone(&table)), Receiver { table, replaced: Vec::new() })
}

impl Sender {
    pub(crate) fn propose(&self, command: Bytes) -> Call<'_> {
        Call { table: &self.0, command: Some(command), slot: None }
    }

    /// Queues copies of the commands under one lock, except for those that are longer than `limit`.
    pub(crate) fn propose_all(&self, commands: &[(usize, impl AsRef<[u8]>)], limit: usize) -> Calls {
        let (mut open, mut rejected) = (Vec::with_capacity(commands.len()), Vec::new());
        let mut table = lock(&self.0);
        for (number, command) in commands {
            match command.as_ref().len() {
                len if len > limit => rejected.push((*number, ProposeError::TooLarge { len, limit })),
                _ if table.is_closed => rejected.push((*number, ProposeError::Stopped)),
                _ => {
                    let command = table.copy(command.as_ref());
                    open.push((*number, table.enqueue(Waker::noop().clone(), command)));
                }
            }
        }
        wake_driver(table);
        Calls { table: Arc::clone(&self.0), open, rejected }
    }
}

impl Receiver {
    /// Takes the oldest proposals, as long as `admit` accepts their lengths. If none is left, the next one wakes the task.
    pub(crate) fn take(
        &mut self,
        cx: &mut Context<'_>,
        mut admit: impl FnMut(usize) -> bool,
        commands: &mut Vec<Bytes>,
        tickets: &mut Vec<Ticket>,
    ) {
        let mut table = lock(&self.table);
        while let Some(&at) = table.queued.front() {
            let Some(slot) = table.slots.get_mut(at) else { return };
            if matches!(slot, Slot::Queued(_, command) if !admit(command.len())) {
                return;
            }
            if let Slot::Queued(caller, command) = take(slot) {
                *slot = Slot::Taken(caller);
                tickets.push(Ticket { slot: at, cost: command.len() + COST_BYTES });
                commands.push(command);
            } else {
                table.withdrawn -= 1;
                table.release(at);
            }
            table.queued.pop_front();
        }
        if !table.driver.as_ref().is_some_and(|driver| driver.will_wake(cx.waker())) {
            let earlier = table.driver.replace(cx.waker().clone());
            drop(table);
            drop(earlier);
        }
    }

    /// Delivers all answers.
    pub(crate) fn answer(&mut self, answers: &mut Vec<(Ticket, Outcome)>) {
        if answers.is_empty() {
            return;
        }
        let mut table = lock(&self.table);
        for (Ticket { slot: at, .. }, outcome) in answers.drain(..) {
            let Some(slot) = table.slots.get_mut(at) else { continue };
            match replace(slot, Slot::Answered(outcome)) {
                Slot::Abandoned => self.replaced.push(table.release(at)),
                taken => self.replaced.push(taken),
            }
        }
        drop(table);
        self.wake_replaced();
    }

    /// Frees the memory that is only kept for reuse.
    pub(crate) fn shrink_to_fit(&mut self) {
        self.replaced.shrink_to_fit();
        let mut table = lock(&self.table);
        (table.buffer, table.buffer_bytes) = Default::default();
        if table.free.len() == table.slots.len() {
            (table.slots, table.free, table.queued) = Default::default();
        }
    }

    /// Rejects the queued proposals, and all later ones.
    pub(crate) fn close(&mut self) {
        self.fail(|slot| matches!(slot, Slot::Queued(..)), &ProposeError::Stopped);
    }

    fn fail(&mut self, is_lost: fn(&Slot) -> bool, error: &ProposeError) {
        let mut table = lock(&self.table);
        table.is_closed = true;
        let lost = table.slots.iter_mut().filter(|slot| is_lost(slot));
        self.replaced.extend(lost.map(|slot| replace(slot, Slot::Answered(Err(error.clone())))));
        (table.queued, table.withdrawn) = (VecDeque::new(), 0);
        let driver = table.driver.take();
        drop(table);
        drop(driver);
        self.wake_replaced();
    }

    /// The proposals of a batch share their waker, which is woken once.
    fn wake_replaced(&mut self) {
        let mut last: Option<Waker> = None;
        for slot in self.replaced.drain(..) {
            let (Slot::Queued(caller, _) | Slot::Taken(caller)) = slot else { continue };
            if !last.as_ref().is_some_and(|it| it.will_wake(&caller)) {
                last.replace(caller).into_iter().for_each(Waker::wake);
            }
        }
        last.into_iter().for_each(Waker::wake);
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        if !is_over() {
            self.close();
            self.fail(|slot| matches!(slot, Slot::Taken(_)), &ProposeError::Unknown);
        }
    }
}

impl Call<'_> {
    fn enqueue(&mut self, cx: &Context<'_>, mut command: Bytes) -> Poll<Outcome> {
        let caller = cx.waker().clone();
        let mut table = lock(self.table);
        if table.is_closed {
            return Poll::Ready(Err(ProposeError::Stopped));
        }
        let kept = if command.len() < COPY_BELOW { table.copy(&command) } else { take(&mut command) };
        self.slot = Some(table.enqueue(caller, kept));
        wake_driver(table);
        Poll::Pending
    }
}

impl Future for Call<'_> {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Outcome> {
        if let Some(command) = self.command.take() {
            return self.enqueue(cx, command);
        }
        let Some(at) = self.slot else { return Poll::Ready(Err(ProposeError::Unknown)) };
        let mut table = lock(self.table);
        if let Some(Slot::Queued(caller, _) | Slot::Taken(caller)) = table.slots.get_mut(at) {
            let earlier = (!caller.will_wake(cx.waker())).then(|| replace(caller, cx.waker().clone()));
            drop(table);
            drop(earlier);
            return Poll::Pending;
        }
        self.slot = None;
        Poll::Ready(table.take_outcome(at))
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if let Some(at) = self.slot.filter(|_| !is_over()) {
            let left = lock(self.table).abandon(at);
            drop(left);
        }
    }
}

impl Calls {
    /// Gives up one proposal, which then gets no outcome.
    pub fn withdraw(&mut self, number: usize) {
        if let Some(found) = self.open.iter().position(|it| it.0 == number) {
            let left = lock(&self.table).abandon(self.open.remove(found).1);
            drop(left);
        }
    }

    /// Returns the outcomes that have become known, or `None` after the last one.
    pub fn poll_next(&mut self, cx: &Context<'_>) -> Poll<Option<Vec<(usize, Outcome)>>> {
        let mut outcomes =
            Vec::from_iter(self.rejected.drain(..).map(|(number, error)| (number, Err(error))));
        let (mut earlier, count) = (Vec::new(), self.open.len());
        let mut table = lock(&self.table);
        self.open.retain(|&(number, at)| {
            if let Some(Slot::Queued(caller, _) | Slot::Taken(caller)) = table.slots.get_mut(at) {
                if !caller.will_wake(cx.waker()) {
                    earlier.reserve(count - earlier.len());
                    earlier.push(replace(caller, cx.waker().clone()));
                }
                return true;
            }
            outcomes.reserve(count.saturating_sub(outcomes.len()));
            outcomes.push((number, table.take_outcome(at)));
            false
        });
        drop(table);
        match (outcomes.is_empty(), self.open.is_empty()) {
            (false, _) => Poll::Ready(Some(outcomes)),
            (true, true) => Poll::Ready(None),
            (true, false) => Poll::Pending,
        }
    }
}

impl Drop for Calls {
    fn drop(&mut self) {
        for (_, at) in self.open.drain(..).filter(|_| !is_over()) {
            let left = lock(&self.table).abandon(at);
            drop(left);
        }
    }
}

impl Table {
    /// Returns the proposal's slot.
    #[inline]
    fn enqueue(&mut self, caller: Waker, command: Bytes) -> usize {
        let (slot, at) = (Slot::Queued(caller, command), self.free.pop().unwrap_or(self.slots.len()));
        match self.slots.get_mut(at) {
            Some(free) => *free = slot,
            None => self.slots.push(slot),
        }
        self.queued.push_back(at);
        at
    }

    #[inline]
    fn take_outcome(&mut self, at: usize) -> Outcome {
        match self.release(at) {
            Slot::Answered(outcome) => outcome,
            _ => Err(ProposeError::Unknown),
        }
    }

    fn copy(&mut self, command: &[u8]) -> Bytes {
        if command.len() >= COPY_BELOW {
            return Bytes::copy_from_slice(command);
        }
        if self.buffer.capacity() < command.len() {
            self.buffer_bytes = BUFFER_BYTES.min(2 * self.buffer_bytes.max(command.len()));
            self.buffer = BytesMut::with_capacity(self.buffer_bytes);
        }
        self.buffer.extend_from_slice(command);
        self.buffer.split().freeze()
    }

    /// Frees a slot, and returns what it held.
    #[inline]
    fn release(&mut self, at: usize) -> Slot {
        let held = self.slots.get_mut(at).map(take).unwrap_or_default();
        self.free.push(at);
        if self.free.len() == self.slots.len() && self.slots.len() > KEPT_SLOTS {
            (self.slots, self.free, self.queued) = Default::default();
        }
        held
    }

    /// The caller has gone. Returns what its slot held.
    fn abandon(&mut self, at: usize) -> Slot {
        let Some(slot @ (Slot::Queued(..) | Slot::Taken(_))) = self.slots.get_mut(at) else {
            return self.release(at);
        };
        let held = replace(slot, Slot::Abandoned);
        self.withdrawn += usize::from(matches!(held, Slot::Queued(..)));
        // Otherwise, callers that time out would fill the memory while the driver takes nothing.
        if self.withdrawn > self.queued.len() / 2 {
            self.withdrawn = 0;
            for at in take(&mut self.queued) {
                match self.slots.get(at) {
                    Some(Slot::Abandoned) => drop(self.release(at)),
                    _ => self.queued.push_back(at),
                }
            }
        }
        held
    }
}

fn wake_driver(mut table: MutexGuard<'_, Table>) {
    let driver = table.driver.take();
    drop(table);
    driver.into_iter().for_each(Waker::wake);
}

fn lock(table: &Mutex<Table>) -> MutexGuard<'_, Table> {
    table.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(all(test, not(synod_loom)))]
mod tests;
