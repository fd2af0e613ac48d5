//! Naive versions of the clock. Without a flaw they hold, and with any single flaw some interleaving breaks them.

use std::sync::Arc;

use synod_kit::interleave::sync::atomic::{AtomicU64, Ordering};
use synod_kit::interleave::{Bound, holds};

use super::{
    Settable, Stamping, WALL, Watching, a_step_back_resets_the_mark, accepted_stamps_stay_below,
    observing_never_moves_the_clock_back, stamps_are_unique, the_bound_is_durable_first,
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Flaw {
    None,
    /// Stores a stamp without checking whether another thread has stored one.
    Stores,
    /// After a lost race, tries again with the same stamp.
    KeepsItsStamp,
    /// Observing is a plain store, which can move the clock back.
    ObserveStores,
    /// Checks the bound once, and not again after a lost race.
    BoundOnce,
    /// Uses relaxed ordering for the bound.
    BoundRelaxed,
    /// Replaces the bound even by a smaller one.
    BoundStores,
}

struct Naive {
    flaw: Flaw,
    last: AtomicU64,
    bound: AtomicU64,
}

impl Naive {
    fn new(flaw: Flaw, last: u64, bound: u64) -> Arc<Self> {
        Arc::new(Self { flaw, last: AtomicU64::new(last), bound: AtomicU64::new(bound) })
    }

    fn order(&self, correct: Ordering) -> Ordering {
        if self.flaw == Flaw::BoundRelaxed { Ordering::Relaxed } else { correct }
    }

    fn advance(&self, floor: u64) -> Option<u64> {
        let after = |last: u64| WALL.max(last.max(floor) + 1);
        let mut last = self.last.load(Ordering::SeqCst);
        let mut next = after(last);
        for attempt in 0.. {
            let asks = attempt == 0 || self.flaw != Flaw::BoundOnce;
            if asks && next >= self.bound.load(self.order(Ordering::Acquire)) {
                return None;
            }
            if self.flaw == Flaw::Stores {
                self.last.store(next, Ordering::SeqCst);
                return Some(next);
            }
            match self.last.compare_exchange(last, next, Ordering::SeqCst, Ordering::SeqCst) {
                Ok(_) => return Some(next),
                Err(seen) => last = seen,
            }
            if self.flaw != Flaw::KeepsItsStamp {
                next = after(last);
            }
        }
        None
    }
}

impl Stamping for Naive {
    fn now(&self) -> Option<u64> {
        self.advance(0)
    }
    fn recv(&self, remote: u64) -> Option<u64> {
        self.advance(remote)
    }
    fn observe(&self, remote: u64) {
        if self.flaw == Flaw::ObserveStores {
            if self.last.load(Ordering::SeqCst) < remote {
                self.last.store(remote, Ordering::SeqCst);
            }
        } else {
            self.last.fetch_max(remote, Ordering::SeqCst);
        }
    }
    fn raise_bound(&self, bound: u64) {
        if self.flaw == Flaw::BoundStores {
            self.bound.store(bound, Ordering::SeqCst);
        } else {
            self.bound.fetch_max(bound, self.order(Ordering::Release));
        }
    }
}

/// Checks for jumps of a wall clock without a monotonic clock.
struct Looker {
    asks_again: bool,
    wall: Settable,
    shift: AtomicU64,
    mark: AtomicU64,
}

impl Looker {
    fn new(asks_again: bool) -> (Settable, Arc<Self>) {
        let wall = Settable(Arc::new(AtomicU64::new(5_000)));
        let (shift, mark) = (AtomicU64::new(5_000), AtomicU64::new(5_050));
        (wall.clone(), Arc::new(Self { asks_again, wall, shift, mark }))
    }
}

impl Watching for Looker {
    fn look(&self) {
        loop {
            let known = self.shift.load(Ordering::SeqCst);
            let wall = self.wall.0.load(Ordering::SeqCst);
            if self.shift.compare_exchange(known, wall, Ordering::SeqCst, Ordering::SeqCst).is_err() {
                continue;
            }
            self.mark.store(wall + 50, Ordering::SeqCst);
            let ask = || self.shift.compare_exchange(wall, wall, Ordering::SeqCst, Ordering::SeqCst);
            if !self.asks_again || ask().is_ok() {
                return;
            }
        }
    }
    fn is_due(&self) -> bool {
        self.wall.0.load(Ordering::SeqCst) >= self.mark.load(Ordering::SeqCst)
    }
}

#[test]
fn the_naive_version_without_a_flaw_holds() {
    holds("hybrid, naive: without a flaw", Bound::All, || {
        stamps_are_unique(&Naive::new(Flaw::None, WALL, u64::MAX), 2);
    });
    holds("hybrid, naive: without a flaw, observing", Bound::All, || {
        accepted_stamps_stay_below(&Naive::new(Flaw::None, WALL, u64::MAX));
    });
    holds("hybrid, naive: without a flaw, bounded", Bound::All, || {
        observing_never_moves_the_clock_back(&Naive::new(Flaw::None, WALL, u64::MAX));
        the_bound_is_durable_first(&Naive::new(Flaw::None, WALL, WALL + 2));
    });
    holds("hybrid, naive: without a flaw, looking", Bound::Preemptions(3), || {
        let (wall, looker) = Looker::new(true);
        a_step_back_resets_the_mark(&looker, &wall);
    });
}

#[cfg(synod_loom)]
#[test]
fn every_flaw_is_found() {
    use synod_kit::interleave::breaks;
    breaks("hybrid, naive: stores", Bound::All, "a stamp was given twice", || {
        stamps_are_unique(&Naive::new(Flaw::Stores, WALL, u64::MAX), 2);
    });
    breaks("hybrid, naive: keeps its stamp", Bound::All, "a stamp was given twice", || {
        stamps_are_unique(&Naive::new(Flaw::KeepsItsStamp, WALL, u64::MAX), 2);
    });
    breaks("hybrid, naive: observing stores", Bound::All, "given twice", || {
        observing_never_moves_the_clock_back(&Naive::new(Flaw::ObserveStores, WALL, u64::MAX));
    });
    breaks("hybrid, naive: the bound once", Bound::All, "a bound that is not durable", || {
        the_bound_is_durable_first(&Naive::new(Flaw::BoundOnce, WALL, WALL + 2));
    });
    breaks("hybrid, naive: a relaxed bound", Bound::All, "a bound that is not durable", || {
        the_bound_is_durable_first(&Naive::new(Flaw::BoundRelaxed, WALL, WALL + 2));
    });
    breaks("hybrid, naive: a late bound", Bound::All, "a durable bound was lost", || {
        the_bound_is_durable_first(&Naive::new(Flaw::BoundStores, WALL, WALL + 2));
    });
    breaks(
        "hybrid, naive: a mark after another's",
        Bound::Preemptions(3),
        "a jump forward was not seen",
        || {
            let (wall, looker) = Looker::new(false);
            a_step_back_resets_the_mark(&looker, &wall);
        },
    );
}
