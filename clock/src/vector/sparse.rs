#[cfg(feature = "serde")]
mod serialize;

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;
use core::ops::Range;

use super::{Dot, VectorError, larger_on, raise};
use crate::causality::Causality;

/// Up to this many new processes are inserted one by one, which needs no new allocation.
const FEW: usize = 4;

/// A vector clock for processes that come and go. Each process has an id, and a missing counter is zero.
///
/// For clocks of m and n ≥ m processes, [`compare`](Self::compare) and [`merge`](Self::merge) take O(m log(n/m + 1)) steps, and don't
/// allocate. A merge that adds processes also clones their ids, and moves the later entries.
///
/// A process that leaves stays in the clocks, because its events still happened. To forget it, see
/// [`prune`](Self::prune). Never reuse its id for another process.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct VectorClock<Id> {
    /// Invariant: sorted without duplicates.
    ids: Vec<Id>,
    /// Invariant: as many as `ids`, and none is zero. So equal clocks are equal values.
    counters: Vec<u64>,
}

impl<Id> VectorClock<Id> {
    /// A clock that knows no events.
    pub const fn new() -> Self {
        Self { ids: Vec::new(), counters: Vec::new() }
    }

    /// The number of processes with known events.
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    /// Whether the clock knows no events.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// The processes with known events, sorted by id, with their counters.
    pub fn iter(&self) -> impl Iterator<Item = (&Id, u64)> {
        self.ids.iter().zip(self.counters.iter().copied())
    }
}

impl<Id: Ord> VectorClock<Id> {
    /// How many events of this process are known.
    pub fn get(&self, id: &Id) -> u64 {
        let place = self.ids.binary_search(id).ok();
        place.and_then(|place| self.counters.get(place)).copied().unwrap_or(0)
    }

    /// Whether this event is known.
    pub fn contains(&self, dot: &Dot<Id>) -> bool {
        dot.counter <= self.get(&dot.id)
    }

    /// The relation to another clock.
    pub fn compare(&self, other: &Self) -> Causality {
        // No counter is zero, so a clock that names a process that the other one lacks is larger there.
        let (larger_here, larger_there) = match self.len().cmp(&other.len()) {
            Ordering::Less => (!other.covers(self), true),
            Ordering::Greater => (true, !self.covers(other)),
            Ordering::Equal if self.ids == other.ids => larger_on(&self.counters, &other.counters),
            Ordering::Equal => (true, true),
        };
        Causality::from_inclusion(!larger_here, !larger_there)
    }

    /// Whether this clock knows every event that the other one knows.
    fn covers(&self, other: &Self) -> bool {
        places(&self.ids, &other.ids)
            .zip(&other.counters)
            .all(|(place, counter)| place.is_ok_and(|place| self.counters.get(place) >= Some(counter)))
    }
}

impl<Id: Ord + Clone> VectorClock<Id> {
    /// Counts an event of this process and returns its number. The first event adds the process to the clock.
    ///
    /// # Errors
    /// [`VectorError::CounterOverflow`].
    pub fn tick(&mut self, id: &Id) -> Result<u64, VectorError> {
        match self.ids.binary_search(id) {
            Ok(place) => {
                let counter = self.counters.get_mut(place).ok_or(VectorError::CounterOverflow)?;
                *counter = counter.checked_add(1).ok_or(VectorError::CounterOverflow)?;
                Ok(*counter)
            }
            Err(place) => {
                self.ids.insert(place, id.clone());
                self.counters.insert(place, 1);
                Ok(1)
            }
        }
    }

    /// Counts the sending of a message. The message must carry the returned clock.
    ///
    /// # Errors
    /// [`VectorError::CounterOverflow`].
    pub fn send(&mut self, id: &Id) -> Result<Self, VectorError> {
        self.tick(id)?;
        Ok(self.clone())
    }

    /// Counts the receipt of a message that carries `sent`, and returns the event's number. Everything that the sender
    /// knew is now known here.
    ///
    /// # Errors
    /// [`VectorError::CounterOverflow`].
    pub fn receive(&mut self, id: &Id, sent: &Self) -> Result<u64, VectorError> {
        if self.get(id).max(sent.get(id)) == u64::MAX {
            return Err(VectorError::CounterOverflow);
        }
        self.merge(sent);
        self.tick(id)
    }

    /// Raises each counter to that of the other clock if it is larger.
    pub fn merge(&mut self, other: &Self) {
        if self.ids == other.ids {
            return raise(&mut self.counters, &other.counters);
        }
        let mut new = Vec::new();
        for (place, (id, counter)) in places(&self.ids, &other.ids).zip(other.iter()) {
            match place {
                Ok(place) => self.counters.get_mut(place).into_iter().for_each(|it| *it = counter.max(*it)),
                Err(place) => new.push((place, id.clone(), counter)),
            }
        }
        if new.len() > FEW {
            return self.rebuild_with(new);
        }
        for (place, id, counter) in new.into_iter().rev() {
            self.ids.insert(place, id);
            self.counters.insert(place, counter);
        }
    }

    /// Inserts entries before the given places, and moves each old entry only once.
    fn rebuild_with(&mut self, new: Vec<(usize, Id, u64)>) {
        let len = self.len() + new.len();
        let old = core::mem::replace(
            self,
            Self { ids: Vec::with_capacity(len), counters: Vec::with_capacity(len) },
        );
        let (mut ids, mut counters, mut moved) = (old.ids.into_iter(), old.counters.into_iter(), 0);
        for (place, id, counter) in new {
            self.ids.extend(ids.by_ref().take(place - moved));
            self.counters.extend(counters.by_ref().take(place - moved));
            self.ids.push(id);
            self.counters.push(counter);
            moved = place;
        }
        self.ids.extend(ids);
        self.counters.extend(counters);
    }
}

impl<Id> Default for VectorClock<Id> {
    fn default() -> Self {
        Self::new()
    }
}

/// Concurrent clocks have no order.
impl<Id: Ord> PartialOrd for VectorClock<Id> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.compare(other).ordering()
    }
}

/// The entries can have any order. Zeros are ignored.
///
/// # Errors
/// [`VectorError::DuplicateProcess`].
impl<Id: Ord> TryFrom<Vec<(Id, u64)>> for VectorClock<Id> {
    type Error = VectorError;

    fn try_from(mut entries: Vec<(Id, u64)>) -> Result<Self, VectorError> {
        entries.sort_unstable_by(|(left, _), (right, _)| left.cmp(right));
        let pairs = entries.iter().zip(entries.iter().skip(1));
        if pairs.into_iter().any(|((left, _), (right, _))| left == right) {
            return Err(VectorError::DuplicateProcess);
        }
        let (ids, counters) = entries.into_iter().filter(|(_, counter)| *counter > 0).unzip();
        Ok(Self { ids, counters })
    }
}

impl<Id> From<VectorClock<Id>> for Vec<(Id, u64)> {
    fn from(clock: VectorClock<Id>) -> Self {
        clock.ids.into_iter().zip(clock.counters).collect()
    }
}

/// `[A:2 B:3]`
impl<Id: fmt::Display> fmt::Display for VectorClock<Id> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[")?;
        for (place, (id, counter)) in self.iter().enumerate() {
            write!(f, "{}{id}:{counter}", if place == 0 { "" } else { " " })?;
        }
        f.write_str("]")
    }
}

/// What `ids.binary_search` returns for each wanted id. Both slices are sorted.
///
/// Each search skips blocks of the expected distance between two wanted ids, and then bisects one block. That is a linear merge for slices of
/// equal length, and a binary search for a single id (Hwang and Lin, *A Simple Algorithm for Merging Two Disjoint Linearly Ordered Sets*, 1972).
fn places<Id: Ord>(ids: &[Id], wanted: &[Id]) -> impl Iterator<Item = Result<usize, usize>> {
    let (stride, mut start) = ((ids.len() / wanted.len().max(1)).max(1), 0);
    wanted.iter().map(move |id| {
        let order = loop {
            match ids.get(start + stride - 1).map(|last| last.cmp(id)) {
                Some(Ordering::Less) => start += stride,
                order => break order,
            }
        };
        let end = ids.len().min(start + stride - 1);
        let place = if order == Some(Ordering::Equal) { Ok(end) } else { bisect(ids, start..end, id) };
        start = place.map_or_else(|before| before, |found| found + 1);
        place
    })
}

/// Like `binary_search`, which has no branches, so that each comparison of strings would have to wait for the one before it.
fn bisect<Id: Ord>(ids: &[Id], Range { mut start, mut end }: Range<usize>, id: &Id) -> Result<usize, usize> {
    while start < end {
        let middle = start.midpoint(end);
        match ids.get(middle).map(|it| it.cmp(id)) {
            Some(Ordering::Less) => start = middle + 1,
            Some(Ordering::Equal) => return Ok(middle),
            _ => end = middle,
        }
    }
    Err(start)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeMap;
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    fn counters() -> impl Strategy<Value = BTreeMap<u8, u64>> {
        prop_oneof![btree_map(0..60_u8, 1..4_u64, 0..4), btree_map(0..60_u8, 1..4_u64, 0..50)]
    }

    proptest! {
        #[test]
        fn clocks_of_any_sizes_compare_and_merge_like_maps(left in counters(), right in counters()) {
            let mut union = left.clone();
            for (id, counter) in &right {
                union.insert(*id, left.get(id).map_or(*counter, |it| *it.max(counter)));
            }
            let clock = |map: &BTreeMap<u8, u64>| VectorClock::try_from(Vec::from_iter(map.clone())).unwrap();
            let mut merged = clock(&left);
            merged.merge(&clock(&right));
            prop_assert_eq!(&merged, &clock(&union));
            prop_assert_eq!(clock(&left).compare(&clock(&right)), Causality::from_inclusion(union == right, union == left));
            prop_assert_eq!(clock(&right).compare(&merged), Causality::from_inclusion(true, union == right));
        }
    }
}
