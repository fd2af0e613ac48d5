//! Naive versions of the generator, each with one flaw. The tests must find all of them.

use alloc::sync::Arc;
use alloc::vec::Vec;

use synod_kit::interleave::sync::atomic::{AtomicU64, Ordering};
use synod_kit::interleave::{Bound, holds};

use super::{
    IdSource, Settable, TICK, Tiny, a_race_causes_no_error, blocks_are_disjoint, ids_are_unique,
    ids_stay_below_the_stored_ceiling, spilling_repeats_no_id,
};
use crate::generator::GeneratorError;
use crate::layout::Fields;
use crate::wall::TimeSource;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Flaw {
    None,
    /// Stores a position without checking whether another thread has stored one in the meantime.
    Stores,
    /// After losing a race, tries the same position again.
    KeepsItsPosition,
    /// Reads the next position and reserves the block in two steps.
    BlockInTwoSteps,
    /// Reads the ceiling only once, even after losing a race.
    CeilingOnce,
    /// Doesn't order the ceiling after the write that stored it.
    CeilingRelaxed,
    /// Lets a late, lower ceiling replace a higher one.
    CeilingStores,
    /// Takes an old reading for a step back.
    BelievesOldReading,
    /// Stores the reading after the position, so that other threads take the tick for used up.
    StoresReadingLate,
    /// Switches nodes without keeping a position for each of them.
    SharesPositions,
}

/// A simple generator. Fails when the clock is behind or a tick is used up, unless it borrows. It can switch to one
/// other node.
struct Naive {
    flaw: Flaw,
    wall: Settable,
    borrows: bool,
    spills: bool,
    next: [AtomicU64; 2],
    seen: [AtomicU64; 2],
    current: AtomicU64,
    ceiling: AtomicU64,
}

impl Naive {
    fn new(flaw: Flaw, wall: &Settable, ceiling: u64, borrows: bool, spills: bool) -> Arc<Self> {
        Arc::new(Self {
            flaw,
            wall: wall.clone(),
            borrows,
            spills,
            next: [AtomicU64::new(0), AtomicU64::new(0)],
            seen: [AtomicU64::new(0), AtomicU64::new(0)],
            current: AtomicU64::new(0),
            ceiling: AtomicU64::new(ceiling),
        })
    }

    fn borrowing(flaw: Flaw) -> Arc<Self> {
        Self::new(flaw, &Settable::at(TICK), u64::MAX, true, false)
    }

    fn bounded(flaw: Flaw) -> Arc<Self> {
        Self::new(flaw, &Settable::at(TICK), (TICK << 1) + 2, true, false)
    }

    fn strict(flaw: Flaw, wall: &Settable) -> Arc<Self> {
        Self::new(flaw, wall, u64::MAX, false, false)
    }

    fn spilling(flaw: Flaw, wall: &Settable) -> Arc<Self> {
        Self::new(flaw, wall, u64::MAX, true, true)
    }

    fn order(&self, correct: Ordering) -> Ordering {
        if self.flaw == Flaw::CeilingRelaxed { Ordering::Relaxed } else { correct }
    }

    fn reading(&self) -> u64 {
        Tiny::ticks_of(self.wall.wall())
    }

    fn take(&self, count: u64) -> Result<(u64, u64), GeneratorError> {
        loop {
            let slot = self.current.load(Ordering::SeqCst);
            // Both nodes share one set of positions, which another thread may reset.
            let shares = self.flaw == Flaw::SharesPositions;
            let index = usize::from(slot == 1 && !shares);
            match self.take_of(index, count, self.reading()) {
                Ok(first) => return Ok((first, slot)),
                Err(Refused::Ceiling) => return Err(GeneratorError::Ceiling),
                Err(Refused::UsedUp) => return Err(GeneratorError::Exhausted),
                Err(Refused::Back) => {}
            }
            let seen = self.seen[index].load(Ordering::SeqCst);
            if self.flaw != Flaw::BelievesOldReading && self.reading() >= seen {
                continue;
            }
            if !self.spills || slot == 1 {
                return Err(GeneratorError::Exhausted);
            }
            if self.current.compare_exchange(0, 1, Ordering::SeqCst, Ordering::SeqCst).is_ok() && shares {
                self.seen[0].store(0, Ordering::SeqCst);
                self.next[0].store(self.reading() << 1, Ordering::SeqCst);
            }
        }
    }

    fn take_of(&self, index: usize, count: u64, reading: u64) -> Result<u64, Refused> {
        let (cell, seen_cell) = (&self.next[index], &self.seen[index]);
        let mut next = cell.load(Ordering::SeqCst);
        let mut first = next.max(reading << 1);
        for attempt in 0.. {
            let asks = attempt == 0 || self.flaw != Flaw::CeilingOnce;
            if asks && first + count > self.ceiling.load(self.order(Ordering::Acquire)) {
                return Err(Refused::Ceiling);
            }
            let seen = seen_cell.load(Ordering::SeqCst);
            if (first + count - 1) >> 1 > reading {
                if seen > reading {
                    return Err(Refused::Back);
                }
                if !self.borrows {
                    return Err(Refused::UsedUp);
                }
            }
            if self.flaw != Flaw::StoresReadingLate {
                seen_cell.fetch_max(reading, Ordering::SeqCst);
            }
            let taken = if self.flaw == Flaw::Stores {
                cell.store(first + count, Ordering::SeqCst);
                Ok(0)
            } else if self.flaw == Flaw::BlockInTwoSteps && first == next {
                Ok(cell.fetch_add(count, Ordering::SeqCst))
            } else {
                cell.compare_exchange(next, first + count, Ordering::SeqCst, Ordering::SeqCst)
            };
            match taken {
                Ok(_) => {
                    seen_cell.fetch_max(reading, Ordering::SeqCst);
                    return Ok(first);
                }
                Err(seen) => next = seen,
            }
            if self.flaw != Flaw::KeepsItsPosition {
                first = next.max(reading << 1);
            }
        }
        Err(Refused::UsedUp)
    }
}

enum Refused {
    Ceiling,
    Back,
    UsedUp,
}

impl IdSource for Naive {
    fn next_id(&self) -> Result<u64, GeneratorError> {
        self.take(1).map(|(position, node)| Tiny::join(position, node))
    }
    fn next_block(&self, count: u32) -> Result<Vec<u64>, GeneratorError> {
        let (first, node) = self.take(u64::from(count))?;
        Ok((0..u64::from(count)).map(|step| Tiny::join(first + step, node)).collect())
    }
    fn raise_ceiling(&self, ceiling: u64) {
        if self.flaw == Flaw::CeilingStores {
            self.ceiling.store(ceiling, Ordering::SeqCst);
        } else {
            self.ceiling.fetch_max(ceiling, self.order(Ordering::Release));
        }
    }
}

/// Takes a first id, so that the current tick is in use.
fn begun(naive: Arc<Naive>) -> Arc<Naive> {
    naive.next_id().unwrap();
    naive
}

#[test]
fn the_checks_accept_a_version_without_flaws() {
    holds("naive generator: without a flaw", Bound::Preemptions(3), || {
        ids_are_unique(&Naive::borrowing(Flaw::None), 2);
    });
    holds("naive generator: without a flaw, blocks", Bound::All, || {
        blocks_are_disjoint(&begun(Naive::borrowing(Flaw::None)));
    });
    holds("naive generator: without a flaw, bounded", Bound::Preemptions(3), || {
        ids_stay_below_the_stored_ceiling(&Naive::bounded(Flaw::None));
    });
    holds("naive generator: without a flaw, racing", Bound::All, || {
        let wall = Settable::at(TICK);
        a_race_causes_no_error(&Naive::strict(Flaw::None, &wall), &wall);
    });
    holds("naive generator: without a flaw, spilling", Bound::All, || {
        let wall = Settable::at(TICK);
        spilling_repeats_no_id(&Naive::spilling(Flaw::None, &wall), &wall);
    });
}

#[cfg(synod_loom)]
#[test]
fn the_checks_find_every_flaw() {
    use synod_kit::interleave::breaks;
    breaks("naive generator: stores", Bound::All, "an id was given twice", || {
        ids_are_unique(&Naive::borrowing(Flaw::Stores), 2);
    });
    breaks("naive generator: keeps its position", Bound::All, "an id was given twice", || {
        ids_are_unique(&Naive::borrowing(Flaw::KeepsItsPosition), 2);
    });
    breaks("naive block: in two steps", Bound::All, "an id was given twice", || {
        blocks_are_disjoint(&begun(Naive::borrowing(Flaw::BlockInTwoSteps)));
    });
    breaks("naive buffer: blocks in two steps", Bound::All, "an id was given twice", || {
        // A buffer reserves one block after the other.
        ids_are_unique(&begun(Naive::borrowing(Flaw::BlockInTwoSteps)), 2);
    });
    breaks("naive generator: the ceiling once", Bound::All, "a ceiling that is not stored", || {
        ids_stay_below_the_stored_ceiling(&Naive::bounded(Flaw::CeilingOnce));
    });
    breaks("naive generator: a relaxed ceiling", Bound::All, "a ceiling that is not stored", || {
        ids_stay_below_the_stored_ceiling(&Naive::bounded(Flaw::CeilingRelaxed));
    });
    breaks("naive generator: a late ceiling", Bound::All, "a stored ceiling was lost", || {
        ids_stay_below_the_stored_ceiling(&Naive::bounded(Flaw::CeilingStores));
    });
    breaks("naive generator: believes an old reading", Bound::All, "a race caused an error", || {
        let wall = Settable::at(TICK);
        a_race_causes_no_error(&Naive::strict(Flaw::BelievesOldReading, &wall), &wall);
    });
    breaks("naive generator: stores the reading late", Bound::All, "a race caused an error", || {
        let wall = Settable::at(TICK);
        a_race_causes_no_error(&Naive::strict(Flaw::StoresReadingLate, &wall), &wall);
    });
    breaks("naive spill: one position for both nodes", Bound::All, "an id was given twice", || {
        let wall = Settable::at(TICK);
        spilling_repeats_no_id(&Naive::spilling(Flaw::SharesPositions, &wall), &wall);
    });
}
