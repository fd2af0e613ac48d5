//! Auto-increment: consecutive numbers for several processes.
//!
//! If every new number needs a write to a database or a replicated log, it takes milliseconds. So each process
//! reserves a block of numbers with one write and then hands them out from memory. It asks for the next block before
//! the current one runs out.
//!
//! ```text
//!  counter (durable)  ────────────────────────────────▶ 300
//!                      process A        process B
//!                     [0, 100)         [100, 200)
//!                     [200, 300)
//! ```
//!
//! No number is given twice, because the counter is durably past a block before anybody learns of it. If a call fails,
//! its block may have been reserved or not. It is never used, even if the answer arrives later. So there are gaps. A
//! crash costs at most three blocks (one in use, one spare, one being reserved), and a failed call costs one.
//! [`Statistics`] says how many numbers may be missing. Numbers rise within a process, but not between processes.
//!
//! [`Sequence`] does no input or output, and never waits. You take each [`request`](Sequence::request) to the counter
//! and return its [`answer`](Sequence::answer), at any time and in any order. [`AutoIncrement`] does this for you if
//! your [`Counter`] answers right away. [`StoreCounter`] is a counter in a `StateStore`.
//!
//! The idea comes from `INCREMENT … CACHE` of SQL sequences, and the two blocks from Meituan's Leaf-segment.
//!
//! For an asynchronous counter, see the example `async_sequence`.

#[cfg(feature = "durable")]
mod auto_increment;
#[cfg(feature = "durable")]
mod counter;
#[cfg(test)]
#[cfg(feature = "durable")]
mod threads;

use core::fmt;
use core::num::NonZeroU64;

#[cfg(feature = "durable")]
pub use auto_increment::{AutoIncrement, NextError};
#[cfg(feature = "durable")]
pub use counter::{CounterOptions, StoreCounter, StoreCounterError, overrule};

use crate::process::Process;
use crate::sync::{AtomicU64, Ordering};

/// Consecutive numbers, from `first` up to but not including `end`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Block {
    first: u64,
    end: u64,
}

impl Block {
    /// The block with these limits, or `None` if it would be empty.
    pub const fn new(first: u64, end: u64) -> Option<Self> {
        if first < end { Some(Self { first, end }) } else { None }
    }

    /// The first number.
    pub const fn first(self) -> u64 {
        self.first
    }

    /// The number after the last.
    pub const fn end(self) -> u64 {
        self.end
    }

    /// How many numbers it has.
    pub const fn count(self) -> u64 {
        self.end.saturating_sub(self.first)
    }
}

/// Reserves blocks. It can be a value in a store, a row in a database, or a command in a replicated log.
///
/// A block must be durably reserved before it is returned, and no number may be in two blocks, even after a crash.
/// After an error, the block may have been reserved or not. The caller will never use it.
pub trait Counter {
    /// Why a call failed.
    type Error;

    /// Reserves `count` numbers and blocks until that is durable. Returns fewer if not enough are left, and `None` if
    /// there are no more.
    ///
    /// # Errors
    /// Any error, whether the block was reserved or not.
    fn reserve(&mut self, count: NonZeroU64) -> Result<Option<Block>, Self::Error>;
}

impl<C: Counter + ?Sized> Counter for &mut C {
    type Error = C::Error;

    fn reserve(&mut self, count: NonZeroU64) -> Result<Option<Block>, Self::Error> {
        (**self).reserve(count)
    }
}

/// How a [`Sequence`] reserves blocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SequenceOptions {
    /// Numbers per block. More numbers mean fewer calls, but longer gaps after a crash.
    pub block: NonZeroU64,
    /// The next block is requested when this many numbers are left, at most a block. Choose as many as you use while
    /// waiting for the counter.
    pub refill: u64,
    /// Identifies this run of the process, if an answer to an earlier run could still arrive. Use a random number or a
    /// durable counter. If answers can only reach the run that asked, any value will do.
    pub life: u64,
}

impl Default for SequenceOptions {
    /// Blocks of 1000. The next one is requested when half is left.
    fn default() -> Self {
        Self { block: NonZeroU64::MIN.saturating_add(999), refill: 500, life: 0 }
    }
}

/// Identifies a request, so that its answer can't be mistaken for another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Ticket {
    /// [`SequenceOptions::life`].
    pub life: u64,
    /// The number of the request in that run: 1, 2, 3, …
    pub serial: u64,
}

/// What a sequence wants from its counter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[must_use = "there is no other request until this one is answered or abandoned"]
pub struct Request {
    /// Return it with the answer.
    pub ticket: Ticket,
    /// How many numbers to reserve.
    pub count: NonZeroU64,
}

/// Whether an answer was used.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Answered {
    /// Yes.
    Taken,
    /// No. It was not for the current request, but late, repeated, or for another run. Nothing was changed.
    Late,
}

/// Why there is no number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum SequenceError {
    /// All blocks are used up, and the next one has not arrived. Ask again when it has. Nothing was changed.
    Empty,
    /// The counter has no more numbers, and all blocks are used up. This is permanent.
    End,
    /// This process is a forked child, and the numbers belong to its parent. Create a new sequence. Nothing was changed.
    Forked,
}

impl fmt::Display for SequenceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str("no reserved number is left, and the next block has not arrived"),
            Self::End => f.write_str("the sequence has no more numbers"),
            Self::Forked => f.write_str("the numbers belong to the parent process"),
        }
    }
}

impl core::error::Error for SequenceError {}

/// Why an answer was rejected. The sequence makes another request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum AnswerError {
    /// The block is below numbers that this process already had. The counter was set back, perhaps by restoring an old
    /// backup. Other processes may get numbers that were given before, so find out what happened.
    WentBack {
        /// The first number of the block.
        first: u64,
        /// The end of the previous blocks.
        reached: u64,
    },
    /// The block has more numbers than requested. This is a bug in the counter.
    TooMany {
        /// How many it has.
        given: u64,
        /// How many were requested.
        asked: u64,
    },
    /// This process is a forked child, and the request belongs to its parent.
    Forked,
}

impl fmt::Display for AnswerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WentBack { first, reached } => write!(
                f,
                "the counter went back: it returned a block from {first} on, after one up to {reached}"
            ),
            Self::TooMany { given, asked } => {
                write!(f, "the counter returned {given} numbers instead of {asked}")
            }
            Self::Forked => f.write_str("the request belongs to the parent process"),
        }
    }
}

impl core::error::Error for AnswerError {}

/// What a sequence has done so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Statistics {
    /// Numbers that were given.
    pub given: u64,
    /// Numbers in all accepted blocks.
    pub reserved: u64,
    /// Requests that were abandoned, or whose answer was rejected.
    pub abandoned: u64,
    /// Answers that were rejected with an [`AnswerError`]. This is a bug in the counter, and somebody else may have
    /// the same numbers. Monitor this value if blocks are requested in advance, since nobody sees the error then.
    pub refused: u64,
    /// Numbers in answers that nobody asked for. If an answer arrives twice, it counts twice, although there is no gap.
    pub late: u64,
    /// How many numbers may never be given, without those that are [`left`](Self::left) when the process ends.
    pub gaps_at_most: u64,
}

impl Statistics {
    /// Numbers that are reserved and not given yet.
    pub const fn left(self) -> u64 {
        self.reserved.saturating_sub(self.given)
    }
}

/// Holds a block. The blocks take turns: the n-th block has turn n, starting with 1.
#[derive(Default)]
struct Slot {
    turn: AtomicU64,
    first: AtomicU64,
    count: AtomicU64,
}

/// Hands out numbers from reserved blocks, and tells when to reserve the next. Threads can share it without waiting
/// for each other.
///
/// * Take a number: [`try_next`](Self::try_next).
/// * Reserve the next block: [`request`](Self::request), followed by [`answer`](Self::answer), [`end`](Self::end) or
///   [`abandon`](Self::abandon).
///
/// ```
/// use core::num::NonZeroU64;
/// use synod_idgen::sequence::{Block, Sequence, SequenceError, SequenceOptions};
///
/// let block = NonZeroU64::new(3).ok_or("zero")?;
/// let sequence = Sequence::new(SequenceOptions { block, refill: 1, life: 7 });
/// let request = sequence.request().ok_or("nothing to ask for")?; // send this to the counter …
/// assert_eq!(sequence.try_next(), Err(SequenceError::Empty));
/// sequence.answer(request.ticket, Block::new(100, 103).ok_or("empty")?)?; // … and return its answer
/// assert_eq!(sequence.try_next(), Ok(100));
/// assert_eq!(sequence.request(), None); // two numbers are left
/// assert_eq!(sequence.try_next(), Ok(101));
/// assert!(sequence.request().is_some()); // only one is left, so it's time for the next block
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
pub struct Sequence {
    options: SequenceOptions,
    process: Process,
    /// How many numbers were taken. The n-th number, counted from zero, belongs to turn n / block + 1.
    /// Invariant: it only grows.
    taken: AtomicU64,
    odd: Slot,
    even: Slot,
    /// The turn of the newest block.
    /// Invariant: the block two turns earlier is used up.
    turns: AtomicU64,
    /// The serial number of the open request. Zero if there is none, and [`BUSY`] while a thread is changing it.
    open: AtomicU64,
    /// The serial number of the newest request.
    serial: AtomicU64,
    /// The end of the newest block.
    reached: AtomicU64,
    /// 1 if the counter has no more numbers.
    ended: AtomicU64,
    reserved: AtomicU64,
    abandoned: AtomicU64,
    refused: AtomicU64,
    late: AtomicU64,
}

const BUSY: u64 = u64::MAX;

impl Sequence {
    /// A sequence that has no numbers yet.
    pub fn new(options: SequenceOptions) -> Self {
        let refill = options.refill.min(options.block.get());
        Self {
            options: SequenceOptions { refill, ..options },
            process: Process::current(),
            taken: AtomicU64::new(0),
            odd: Slot::default(),
            even: Slot::default(),
            turns: AtomicU64::new(0),
            open: AtomicU64::new(0),
            serial: AtomicU64::new(0),
            reached: AtomicU64::new(0),
            ended: AtomicU64::new(0),
            reserved: AtomicU64::new(0),
            abandoned: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            late: AtomicU64::new(0),
        }
    }

    /// The next number. In one process, numbers rise. Costs an atomic read-modify-write and a few loads.
    ///
    /// # Errors
    /// Any [`SequenceError`].
    #[inline]
    pub fn try_next(&self) -> Result<u64, SequenceError> {
        if self.process.is_another() {
            return Err(SequenceError::Forked);
        }
        self.take_from(self.taken.load(Ordering::Acquire))
    }

    /// Takes a number, given how many were taken according to an earlier look. There may be more by now.
    #[inline]
    fn take_from(&self, mut index: u64) -> Result<u64, SequenceError> {
        let block = self.options.block.get();
        loop {
            let (turn, offset) = (index / block + 1, index % block);
            let slot = self.slot(turn);
            let is_there = slot.turn.load(Ordering::Acquire) == turn;
            let (first, count) = (slot.first.load(Ordering::Relaxed), slot.count.load(Ordering::Relaxed));
            if !is_there || offset >= count {
                // Either there is no such block, or other threads have used it up.
                let now = self.taken.load(Ordering::Acquire);
                if now == index {
                    return Err(self.none());
                }
                index = now;
                continue;
            }
            // A slot is only overwritten by a thread that has seen all of its numbers taken. So if this succeeds,
            // what was read belongs to this turn. That is also why this releases.
            match self.taken.compare_exchange_weak(index, index + 1, Ordering::AcqRel, Ordering::Acquire) {
                Ok(_) => return Ok(first + offset),
                Err(now) => index = now,
            }
        }
    }

    /// What to request from the counter, if the next block is due. There is no other request until you call
    /// [`answer`](Self::answer), [`end`](Self::end) or [`abandon`](Self::abandon).
    pub fn request(&self) -> Option<Request> {
        if !self.is_due() || self.process.is_another() { None } else { self.draw() }
    }

    /// Opens a request, given that one was due according to an earlier look. It may have been answered by now.
    fn draw(&self) -> Option<Request> {
        if !self.change(0, BUSY) {
            return None;
        }
        if !self.is_due() {
            self.open.store(0, Ordering::Release);
            return None;
        }
        let serial = self.serial.load(Ordering::Relaxed) + 1;
        self.serial.store(serial, Ordering::Relaxed);
        self.open.store(serial, Ordering::Release);
        Some(Request { ticket: Ticket { life: self.options.life, serial }, count: self.options.block })
    }

    /// Whether the next block should be requested. Another thread may have done so already.
    #[inline]
    pub fn is_due(&self) -> bool {
        let reserved = self.turns.load(Ordering::Acquire).saturating_mul(self.options.block.get());
        reserved.saturating_sub(self.taken.load(Ordering::Acquire)) <= self.options.refill
            && self.ended.load(Ordering::Relaxed) == 0
    }

    /// Tells the sequence that the counter has reserved this block. You can call this at any time, repeatedly, and in
    /// any order.
    ///
    /// # Errors
    /// Any [`AnswerError`]. The block is not used then.
    pub fn answer(&self, ticket: Ticket, block: Block) -> Result<Answered, AnswerError> {
        if self.process.is_another() {
            return Err(AnswerError::Forked);
        }
        if !self.closes(ticket) {
            self.count_late(block.count());
            return Ok(Answered::Late);
        }
        let checked = self.check(block);
        if checked.is_ok() {
            self.publish(block);
        } else {
            self.refused.fetch_add(1, Ordering::Relaxed);
            self.abandoned.fetch_add(1, Ordering::Relaxed);
        }
        self.open.store(0, Ordering::Release);
        checked.map(|()| Answered::Taken)
    }

    /// Tells the sequence that the counter has no more numbers.
    pub fn end(&self, ticket: Ticket) -> Answered {
        if self.process.is_another() || !self.closes(ticket) {
            return Answered::Late;
        }
        self.ended.store(1, Ordering::Relaxed);
        self.open.store(0, Ordering::Release);
        Answered::Taken
    }

    /// Tells the sequence that the call failed or took too long. The counter may still have reserved the numbers,
    /// which are a gap then. There will be a new request.
    pub fn abandon(&self, ticket: Ticket) -> Answered {
        if self.process.is_another() || !self.closes(ticket) {
            return Answered::Late;
        }
        self.abandoned.fetch_add(1, Ordering::Relaxed);
        self.open.store(0, Ordering::Release);
        Answered::Taken
    }

    /// What the sequence has done so far.
    pub fn statistics(&self) -> Statistics {
        let abandoned = self.abandoned.load(Ordering::Relaxed);
        let late = self.late.load(Ordering::Relaxed);
        // A late answer may belong to an abandoned request and then counts twice. The result may be too high, but
        // never too low.
        let gaps_at_most = abandoned.saturating_mul(self.options.block.get()).saturating_add(late);
        let given = self.taken.load(Ordering::Acquire);
        let refused = self.refused.load(Ordering::Relaxed);
        let reserved = self.reserved.load(Ordering::Acquire);
        Statistics { given, reserved, abandoned, refused, late, gaps_at_most }
    }

    /// Adds to `late` without overflowing, since an answer may contain any numbers.
    fn count_late(&self, count: u64) {
        let mut late = self.late.load(Ordering::Relaxed);
        while let Err(now) = self.late.compare_exchange_weak(
            late,
            late.saturating_add(count),
            Ordering::Relaxed,
            Ordering::Relaxed,
        ) {
            late = now;
        }
    }

    #[cfg(feature = "durable")]
    fn is_another_process(&self) -> bool {
        self.process.is_another()
    }

    fn slot(&self, turn: u64) -> &Slot {
        if turn % 2 == 1 { &self.odd } else { &self.even }
    }

    fn none(&self) -> SequenceError {
        if self.ended.load(Ordering::Relaxed) == 0 { SequenceError::Empty } else { SequenceError::End }
    }

    /// Changes the open request, if it is still in this state.
    fn change(&self, from: u64, to: u64) -> bool {
        self.open.compare_exchange(from, to, Ordering::AcqRel, Ordering::Relaxed).is_ok()
    }

    /// Whether this is the open request. If so, it is [`BUSY`] until the caller stores its new state.
    fn closes(&self, ticket: Ticket) -> bool {
        let Ticket { life, serial } = ticket;
        life == self.options.life && serial != 0 && serial != BUSY && self.change(serial, BUSY)
    }

    fn check(&self, block: Block) -> Result<(), AnswerError> {
        let (reached, asked) = (self.reached.load(Ordering::Relaxed), self.options.block.get());
        if block.first < reached {
            return Err(AnswerError::WentBack { first: block.first, reached });
        }
        if block.count() > asked {
            return Err(AnswerError::TooMany { given: block.count(), asked });
        }
        Ok(())
    }

    /// Makes a block available. Only for the thread that has made the open request [`BUSY`].
    fn publish(&self, block: Block) {
        self.reached.store(block.end, Ordering::Relaxed);
        if block.count() < self.options.block.get() {
            self.ended.store(1, Ordering::Relaxed); // the counter only returns fewer numbers if no more are left
        }
        let turn = self.turns.load(Ordering::Relaxed) + 1;
        let slot = self.slot(turn);
        slot.first.store(block.first, Ordering::Relaxed);
        slot.count.store(block.count(), Ordering::Relaxed);
        self.reserved.fetch_add(block.count(), Ordering::Release);
        slot.turn.store(turn, Ordering::Release);
        self.turns.store(turn, Ordering::Release);
    }
}

impl fmt::Debug for Sequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sequence")
            .field("options", &self.options)
            .field("statistics", &self.statistics())
            .finish()
    }
}
