use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::{VectorClock, VectorError};
use crate::causality::Causality;
#[cfg(feature = "serde")]
use crate::number::Number;

/// A vector clock that can forget processes without giving wrong answers.
///
/// Vector clocks grow with every process that ever took part. If you simply drop old entries, they count as zero, and
/// the clock reports orders that do not exist: an event whose own entry was dropped seems to have happened before a
/// concurrent one. This clock remembers how large forgotten counters may be. It stores a lower and an upper bound for
/// each process that it still names, and an upper bound for all others. It reports an order only if that is true for
/// every possible value of the counters. Otherwise the answer is `None`: unknown.
///
/// Clocks that look the same may have forgotten different things, so this type does not implement `PartialEq`.
///
/// A process can count in its clock only while its own counter is exact. So never prune that one, and merge messages
/// with [`receive`](Self::receive). A new process cannot start with a copy of another process's pruned clock, because
/// the copy does not tell whether the new process has counted before. Use [`newcomer`](Self::newcomer) with an id that
/// was never used.
///
/// ```
/// use synod_clock::Causality;
/// use synod_clock::vector::{PrunedClock, VectorClock};
///
/// # fn main() -> Result<(), synod_clock::vector::VectorError> {
/// let old = VectorClock::try_from(vec![("gone", 1), ("a", 1)])?;
/// let new = VectorClock::try_from(vec![("a", 2)])?;
/// assert_eq!(old.compare(&new), Causality::Concurrent);
/// let old = old.prune(|id, _| *id != "gone");
/// // Without the bounds, [a:1] would seem to have happened before [a:2].
/// assert_eq!(old.compare(&PrunedClock::from(new)), None);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(
        try_from = "Parts<Id>",
        into = "Parts<Id>",
        bound(serialize = "Id: Clone + serde::Serialize", deserialize = "Id: Ord + serde::Deserialize<'de>")
    )
)]
pub struct PrunedClock<Id> {
    /// Invariant: sorted by id without duplicates, and 1 <= least <= most.
    entries: Vec<(Id, Bounds)>,
    /// The largest possible counter of a process without an entry. Zero if nothing was forgotten.
    ceiling: u64,
}

#[derive(Clone, Copy, Debug)]
struct Bounds {
    least: u64,
    most: u64,
}

impl<Id> PrunedClock<Id> {
    /// Whether the clock is complete, with nothing forgotten.
    pub const fn is_whole(&self) -> bool {
        self.ceiling == 0
    }

    /// The number of processes with an entry.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether no process has an entry.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The processes with an entry, sorted by id, with the lower bound of each counter.
    pub fn iter(&self) -> impl Iterator<Item = (&Id, u64)> {
        self.entries.iter().map(|(id, bounds)| (id, bounds.least))
    }

    /// Forgets the processes for which `keep` returns `false`. It gets the id and the lower bound of the counter.
    /// Always keep the process that owns the clock, or it cannot count any more.
    #[must_use]
    pub fn prune(mut self, mut keep: impl FnMut(&Id, u64) -> bool) -> Self {
        let ceiling = &mut self.ceiling;
        self.entries.retain(|(id, bounds)| {
            let keeps = keep(id, bounds.least);
            if !keeps {
                *ceiling = bounds.most.max(*ceiling);
            }
            keeps
        });
        self
    }
}

impl<Id: Ord> PrunedClock<Id> {
    /// The possible values of this process's counter.
    pub fn bounds(&self, id: &Id) -> RangeInclusive<u64> {
        let Bounds { least, most } = self.of(id);
        least..=most
    }

    fn of(&self, id: &Id) -> Bounds {
        let place = self.entries.binary_search_by(|(it, _)| it.cmp(id)).ok();
        let found = place.and_then(|place| self.entries.get(place));
        found.map_or(self.of_others(), |(_, bounds)| *bounds)
    }

    /// The bounds for all processes without an entry.
    const fn of_others(&self) -> Bounds {
        Bounds { least: 0, most: self.ceiling }
    }

    /// Whether the other clock knows everything that this one knows. `None` if that depends on forgotten counters.
    /// Takes O(n log m) steps.
    pub fn is_within(&self, other: &Self) -> Option<bool> {
        let mut is_certain = self.is_whole();
        for (id, here) in &self.entries {
            let there = other.of(id);
            if here.least > there.most {
                return Some(false);
            }
            is_certain &= here.most <= there.least;
        }
        is_certain.then_some(true)
    }

    /// The relation to another clock. `None` if that depends on forgotten counters.
    pub fn compare(&self, other: &Self) -> Option<Causality> {
        Some(Causality::from_inclusion(self.is_within(other)?, other.is_within(self)?))
    }
}

impl<Id: Ord + Clone> PrunedClock<Id> {
    /// The clock of a new process that knows everything in `known`. Joining is its first event, number 1.
    ///
    /// The id must never have been used before. Use a random number of 128 bits, or an id from a registry. A host name
    /// is not enough, because the host may have taken part before. If an id is reused, its events get the same numbers
    /// again, and clocks report orders that do not exist.
    ///
    /// ```
    /// use synod_clock::vector::{PrunedClock, VectorClock, VectorError};
    ///
    /// # fn main() -> Result<(), VectorError> {
    /// let known = VectorClock::try_from(vec![("a", 3), ("gone", 2)])?.prune(|id, _| *id == "a");
    /// assert_eq!(known.clone().tick(&"new"), Err(VectorError::OwnCounterPruned));
    /// let mut clock = PrunedClock::newcomer(&"new", &known)?;
    /// assert_eq!(clock.tick(&"new")?, 2);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`VectorError::NotNew`] if `known` has an entry for the process. Reuse of a forgotten id cannot be detected.
    pub fn newcomer(id: &Id, known: &Self) -> Result<Self, VectorError> {
        if known.of(id).least > 0 {
            return Err(VectorError::NotNew);
        }
        let mut clock = Self { entries: Vec::new(), ceiling: 0 };
        clock.receive(id, known)?;
        Ok(clock)
    }

    /// Counts an event of this process and returns its number.
    ///
    /// # Errors
    /// [`VectorError::OwnCounterPruned`], [`VectorError::CounterOverflow`].
    pub fn tick(&mut self, id: &Id) -> Result<u64, VectorError> {
        let next = self.next_of(id)?;
        self.set(id, Bounds { least: next, most: next });
        Ok(next)
    }

    /// Counts the receipt of a message that carries `sent`, and returns the event's number. The process's own counter
    /// stays exact even if `sent` has forgotten it, because no other process can know more of its events.
    ///
    /// # Errors
    /// [`VectorError::OwnCounterPruned`], [`VectorError::CounterOverflow`].
    pub fn receive(&mut self, id: &Id, sent: &Self) -> Result<u64, VectorError> {
        let next = self.next_of(id)?;
        let next = sent.of(id).least.checked_add(1).ok_or(VectorError::CounterOverflow)?.max(next);
        self.merge(sent);
        self.set(id, Bounds { least: next, most: next });
        Ok(next)
    }

    fn next_of(&self, id: &Id) -> Result<u64, VectorError> {
        let Bounds { least, most } = self.of(id);
        if least != most {
            return Err(VectorError::OwnCounterPruned);
        }
        least.checked_add(1).ok_or(VectorError::CounterOverflow)
    }

    fn set(&mut self, id: &Id, bounds: Bounds) {
        match self.entries.binary_search_by(|(it, _)| it.cmp(id)) {
            Ok(place) => self.entries.iter_mut().skip(place).take(1).for_each(|(_, it)| *it = bounds),
            Err(place) => self.entries.insert(place, (id.clone(), bounds)),
        }
    }

    /// Raises each counter to that of the other clock, as far as it is known. Takes O(n + m) steps.
    ///
    /// This can make the counter of the clock's own process inexact, and then it cannot count any more. A process that
    /// counts should use [`receive`](Self::receive).
    pub fn merge(&mut self, other: &Self) {
        let larger = |left: Bounds, right: Bounds| Bounds {
            least: left.least.max(right.least),
            most: left.most.max(right.most),
        };
        let (here, there) = (self.of_others(), other.of_others());
        let own = core::mem::take(&mut self.entries);
        self.entries.reserve(own.len().max(other.entries.len()));
        let mut others = other.entries.iter().peekable();
        for (id, bounds) in own {
            while let Some((other, bounds)) = others.next_if(|(other, _)| *other < id) {
                self.entries.push((other.clone(), larger(here, *bounds)));
            }
            let theirs = others.next_if(|(other, _)| *other == id).map_or(there, |(_, bounds)| *bounds);
            self.entries.push((id, larger(bounds, theirs)));
        }
        self.entries.extend(others.map(|(id, bounds)| (id.clone(), larger(here, *bounds))));
        self.ceiling = self.ceiling.max(other.ceiling);
    }
}

impl<Id: Ord> VectorClock<Id> {
    /// Forgets the processes for which `keep` returns `false`. The result answers "unknown" where it could otherwise be
    /// wrong.
    pub fn prune(self, keep: impl FnMut(&Id, u64) -> bool) -> PrunedClock<Id> {
        PrunedClock::from(self).prune(keep)
    }
}

/// A clock that has not forgotten anything yet.
impl<Id> From<VectorClock<Id>> for PrunedClock<Id> {
    fn from(clock: VectorClock<Id>) -> Self {
        let exact = |counter| Bounds { least: counter, most: counter };
        let entries = Vec::from(clock).into_iter().map(|(id, counter)| (id, exact(counter))).collect();
        Self { entries, ceiling: 0 }
    }
}

/// The serialized form.
#[cfg(feature = "serde")]
#[derive(serde::Serialize, serde::Deserialize)]
struct Parts<Id> {
    /// Id, least, most.
    entries: Vec<(Id, Number<u64>, Number<u64>)>,
    #[serde(with = "crate::number")]
    ceiling: u64,
}

#[cfg(feature = "serde")]
impl<Id> From<PrunedClock<Id>> for Parts<Id> {
    fn from(clock: PrunedClock<Id>) -> Self {
        let entries = clock.entries.into_iter().map(|(id, it)| (id, Number(it.least), Number(it.most)));
        Self { entries: entries.collect(), ceiling: clock.ceiling }
    }
}

#[cfg(feature = "serde")]
impl<Id: Ord> TryFrom<Parts<Id>> for PrunedClock<Id> {
    type Error = &'static str;

    fn try_from(parts: Parts<Id>) -> Result<Self, &'static str> {
        if !parts.entries.is_sorted_by(|(left, ..), (right, ..)| left < right) {
            return Err("the processes are not sorted, or one occurs twice");
        }
        if !parts.entries.iter().all(|(_, least, most)| (1..=most.0).contains(&least.0)) {
            return Err("the bounds of a counter are zero or in the wrong order");
        }
        let entries = parts.entries.into_iter().map(|(id, least, most)| {
            let bounds = Bounds { least: least.0, most: most.0 };
            (id, bounds)
        });
        Ok(Self { entries: entries.collect(), ceiling: parts.ceiling })
    }
}
