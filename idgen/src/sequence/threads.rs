//! Threads take numbers while others add blocks, in every interleaving. Naive versions repeat numbers.

use core::num::NonZeroU64;
use std::sync::Arc;

use synod_kit::interleave::sync::atomic::{AtomicU64, Ordering};
use synod_kit::interleave::{Bound, holds, spawn};

use super::{Block, Sequence, SequenceError, SequenceOptions};

/// A sequence, or a naive version of one.
trait Numbers: Send + Sync + 'static {
    fn take(&self) -> Option<u64>;
    /// Reserves the next block from a counter, if it is due.
    fn refill(&self, counter: &AtomicU64);
}

const BLOCK: u64 = 1;

impl Numbers for Sequence {
    fn take(&self) -> Option<u64> {
        match self.try_next() {
            Ok(number) => Some(number),
            Err(SequenceError::Empty) => None,
            Err(other) => panic!("{other}"),
        }
    }

    fn refill(&self, counter: &AtomicU64) {
        if let Some(request) = self.request() {
            let first = counter.fetch_add(BLOCK, Ordering::SeqCst);
            self.answer(request.ticket, Block::new(first, first + BLOCK).unwrap()).unwrap();
        }
    }
}

fn sequence() -> Sequence {
    Sequence::new(SequenceOptions { block: NonZeroU64::new(BLOCK).unwrap(), refill: 1, life: 0 })
}

/// A naive sequence that reads the next number and then stores the one after it. Two threads can read the same.
struct LooksFirst {
    taken: AtomicU64,
    end: AtomicU64,
}

impl Numbers for LooksFirst {
    fn take(&self) -> Option<u64> {
        let number = self.taken.load(Ordering::SeqCst);
        if number >= self.end.load(Ordering::SeqCst) {
            return None;
        }
        self.taken.store(number + 1, Ordering::SeqCst);
        Some(number)
    }

    fn refill(&self, counter: &AtomicU64) {
        let first = counter.fetch_add(BLOCK, Ordering::SeqCst);
        self.end.fetch_max(first + BLOCK, Ordering::SeqCst);
    }
}

/// A naive sequence with room for only one block. A thread may take the index from one block and the number from the
/// next.
struct OneSlot {
    taken: AtomicU64,
    first: AtomicU64,
    turns: AtomicU64,
}

impl Numbers for OneSlot {
    fn take(&self) -> Option<u64> {
        let index = self.taken.load(Ordering::SeqCst);
        if index >= self.turns.load(Ordering::SeqCst) * BLOCK {
            return None;
        }
        let taken = self.taken.compare_exchange(index, index + 1, Ordering::SeqCst, Ordering::SeqCst);
        // Too late: this may already be the next block.
        taken.ok().map(|_| self.first.load(Ordering::SeqCst))
    }

    fn refill(&self, counter: &AtomicU64) {
        if self.taken.load(Ordering::SeqCst) < self.turns.load(Ordering::SeqCst) * BLOCK {
            return;
        }
        self.first.store(counter.fetch_add(BLOCK, Ordering::SeqCst), Ordering::SeqCst);
        self.turns.fetch_add(1, Ordering::SeqCst);
    }
}

/// Two threads take numbers and add blocks. No number is given twice, and the numbers of each thread rise.
fn numbers_are_unique(numbers: &Arc<impl Numbers>, rounds: usize) {
    let counter = Arc::new(AtomicU64::new(10));
    numbers.refill(&counter);
    let run = move |numbers: &dyn Numbers, counter: &AtomicU64| -> Vec<u64> {
        let mut mine = Vec::new();
        for _ in 0..rounds {
            mine.extend(numbers.take());
            numbers.refill(counter);
        }
        mine
    };
    let (other, theirs) = (Arc::clone(numbers), Arc::clone(&counter));
    let thread = spawn(move || run(&*other, &theirs));
    let mut all = run(&**numbers, &counter);
    assert!(all.is_sorted(), "numbers fall");
    all.extend(thread.join());
    numbers.refill(&counter);
    let last = numbers.take();
    assert!(last.is_some(), "a block was lost, and there are no more numbers");
    all.extend(last);
    let count = all.len();
    all.sort_unstable();
    all.dedup();
    assert_eq!(all.len(), count, "a number was given twice");
    assert!(all.iter().all(|number| *number < counter.load(Ordering::SeqCst)), "a number was not reserved");
}

#[test]
fn idgen_p33_threads_take_numbers_while_blocks_are_added() {
    holds("sequence: numbers are unique", Bound::Preemptions(3), || {
        numbers_are_unique(&Arc::new(sequence()), 2);
    });
}

/// A thread is overtaken between two reads. The search above does not cover this, since it only considers the last
/// access to each variable.
#[test]
fn idgen_p33_a_thread_that_is_overtaken_loses_nothing() {
    let model = || {
        let (sequence, counter) = (sequence(), AtomicU64::new(10));
        let seen = sequence.taken.load(crate::sync::Ordering::Acquire);
        sequence.refill(&counter);
        // This thread saw that a block is due. Since then, others have reserved two.
        sequence.refill(&counter);
        assert_eq!(sequence.draw(), None, "a third block would replace the first");
        // This thread saw that no number was taken. Since then, others have taken one and replaced its block.
        assert_eq!(sequence.try_next(), Ok(10));
        sequence.refill(&counter);
        assert_eq!(sequence.take_from(seen), Ok(11), "there are numbers left");
        assert_eq!(sequence.try_next(), Ok(12));
    };
    holds("sequence: a thread is overtaken", Bound::All, model);
}

/// One thread answers a request while another answers it too, or abandons it.
fn only_one_of_them_counts(abandon: bool) {
    let sequence = Arc::new(sequence());
    let request = sequence.request().unwrap();
    let other = Arc::clone(&sequence);
    let block = Block::new(5, 6).unwrap();
    let thread = spawn(move || {
        if abandon { other.abandon(request.ticket) } else { other.answer(request.ticket, block).unwrap() }
    });
    let mine = sequence.answer(request.ticket, block).unwrap();
    assert_ne!(mine, thread.join(), "exactly one of them must count");
    let taken: Vec<u64> = [sequence.try_next(), sequence.try_next()].into_iter().flatten().collect();
    assert!(taken.len() <= 1, "a block was given twice");
    assert_eq!(taken.is_empty(), sequence.statistics().abandoned == 1);
}

#[test]
fn idgen_p33_only_one_of_two_simultaneous_answers_counts() {
    holds("sequence: the same answer twice", Bound::All, || only_one_of_them_counts(false));
    holds("sequence: an answer and an abandoned request", Bound::All, || only_one_of_them_counts(true));
}

#[cfg(synod_loom)]
mod naive {
    use synod_kit::interleave::breaks;

    use super::*;

    #[test]
    fn idgen_p33_naive_sequences_repeat_numbers() {
        let zero = || AtomicU64::new(0);
        breaks("naive sequence: reads, then stores", Bound::Preemptions(3), "given twice", move || {
            numbers_are_unique(&Arc::new(LooksFirst { taken: AtomicU64::new(10), end: zero() }), 1);
        });
        breaks("naive sequence: one slot for all blocks", Bound::Preemptions(3), "given twice", move || {
            numbers_are_unique(&Arc::new(OneSlot { taken: zero(), first: zero(), turns: zero() }), 2);
        });
    }
}

#[cfg(not(synod_loom))]
#[test]
fn idgen_p33_naive_sequences_work_for_a_single_thread() {
    let counter = AtomicU64::new(10);
    let looks = LooksFirst { taken: AtomicU64::new(10), end: AtomicU64::new(0) };
    let slot = OneSlot { taken: AtomicU64::new(0), first: AtomicU64::new(0), turns: AtomicU64::new(0) };
    for numbers in [&looks as &dyn Numbers, &slot] {
        numbers.refill(&counter);
        assert!(numbers.take().is_some());
    }
}
