//! Several threads share a clock: its properties hold under every interleaving, and naive versions break under some.

use alloc::sync::Arc;

use synod_kit::interleave::{Bound, holds, spawn};

use super::{Exhausted, LamportClock};

/// The clock, or a naive version of it.
trait Numbers: Send + Sync + 'static {
    fn tick(&self) -> Result<u64, Exhausted>;
    fn receive(&self, sent: u64) -> Result<u64, Exhausted>;
}

impl Numbers for LamportClock {
    fn tick(&self) -> Result<u64, Exhausted> {
        self.tick()
    }
    fn receive(&self, sent: u64) -> Result<u64, Exhausted> {
        self.receive(sent)
    }
}

/// Two threads number two events each. No number is given twice, and the numbers of each thread rise.
fn each_event_has_its_own(clock: impl Numbers) {
    let clock = Arc::new(clock);
    let other = Arc::clone(&clock);
    let thread = spawn(move || [other.tick().unwrap(), other.receive(2).unwrap()]);
    let own = [clock.tick().unwrap(), clock.tick().unwrap()];
    let theirs = thread.join();
    assert!(own[0] < own[1] && theirs[0] < theirs[1], "a thread's numbers fall");
    assert!(theirs[1] > 2, "a receipt is not above its message");
    let mut all = [own, theirs].concat();
    all.sort_unstable();
    all.dedup();
    assert_eq!(all.len(), 4, "a number was given twice");
}

/// One thread receives a number far ahead while the other one ticks. All later numbers are larger than both.
fn nothing_falls_back(clock: impl Numbers) {
    let clock = Arc::new(clock);
    let other = Arc::clone(&clock);
    let thread = spawn(move || other.receive(100).unwrap());
    let own = clock.tick().unwrap();
    let received = thread.join();
    let after = clock.tick().unwrap();
    assert!(received > 100, "a receipt is not above its message");
    assert!(after > received && after > own, "the clock fell back");
}

/// Only one number is left, and two threads want it. One gets it. The other one gets an error, and so do all later
/// calls.
fn the_last_number_is_given_once(clock: impl Numbers) {
    let clock = Arc::new(clock);
    let other = Arc::clone(&clock);
    let thread = spawn(move || other.tick());
    let mut both = [clock.tick(), thread.join()];
    both.sort_by_key(Result::is_err);
    assert_eq!(both, [Ok(u64::MAX), Err(Exhausted(u64::MAX))], "the last number was not given once");
    assert_eq!(clock.tick(), Err(Exhausted(u64::MAX)), "the clock started again from zero");
}

#[test]
fn clock_lamport_numbers_are_unique_and_rise() {
    holds("lamport: every event has its own number", Bound::All, || {
        each_event_has_its_own(LamportClock::new());
    });
    holds("lamport: nothing falls back", Bound::All, || nothing_falls_back(LamportClock::new()));
    holds("lamport: the last number is given once", Bound::All, || {
        the_last_number_is_given_once(LamportClock::after(u64::MAX - 1));
    });
}

#[cfg(synod_loom)]
mod naive {
    use synod_kit::interleave::breaks;
    use synod_kit::interleave::sync::atomic::{AtomicU64, Ordering::SeqCst};

    use super::*;

    /// Reads and writes the number in two steps.
    struct LoadThenStore(AtomicU64);

    impl Numbers for LoadThenStore {
        fn tick(&self) -> Result<u64, Exhausted> {
            self.receive(0)
        }
        fn receive(&self, sent: u64) -> Result<u64, Exhausted> {
            let next = self.0.load(SeqCst).max(sent) + 1;
            self.0.store(next, SeqCst);
            Ok(next)
        }
    }

    /// Catches up with a message in one step and counts in another.
    struct CatchesUpByStore(AtomicU64);

    impl Numbers for CatchesUpByStore {
        fn tick(&self) -> Result<u64, Exhausted> {
            Ok(self.0.fetch_add(1, SeqCst) + 1)
        }
        fn receive(&self, sent: u64) -> Result<u64, Exhausted> {
            if self.0.load(SeqCst) < sent {
                self.0.store(sent, SeqCst);
            }
            self.tick()
        }
    }

    /// Checks whether a number is left, and then takes it by an addition that may wrap.
    struct AsksThenAdds(AtomicU64);

    impl Numbers for AsksThenAdds {
        fn tick(&self) -> Result<u64, Exhausted> {
            if self.0.load(SeqCst) == u64::MAX {
                return Err(Exhausted(u64::MAX));
            }
            Ok(self.0.fetch_add(1, SeqCst).wrapping_add(1))
        }
        fn receive(&self, _: u64) -> Result<u64, Exhausted> {
            self.tick()
        }
    }

    #[test]
    fn a_separate_load_and_store_repeat_a_number() {
        breaks("LoadThenStore", Bound::All, "a number was given twice", || {
            each_event_has_its_own(LoadThenStore(AtomicU64::new(0)));
        });
        breaks("LoadThenStore, far ahead", Bound::All, "the clock fell back", || {
            nothing_falls_back(LoadThenStore(AtomicU64::new(0)));
        });
    }

    #[test]
    fn catching_up_in_a_separate_step_repeats_a_number() {
        breaks("CatchesUpByStore", Bound::All, "a number was given twice", || {
            each_event_has_its_own(CatchesUpByStore(AtomicU64::new(0)));
        });
    }

    #[test]
    fn checking_before_adding_wraps() {
        breaks("AsksThenAdds", Bound::All, "the last number was not given once", || {
            the_last_number_is_given_once(AsksThenAdds(AtomicU64::new(u64::MAX - 1)));
        });
    }
}
