//! What a node knows about the writes of one process.

use core::ops::RangeInclusive;
use std::collections::BTreeMap;

use bytes::Bytes;

use super::member::mix;
use super::value::{Dot, Origin, Slice};

/// Only a write that is still needed, or that never arrived, separates two ranges. So only a faulty node causes more.
const MAX_RANGES: usize = 4096;

#[derive(Clone, Debug)]
pub(super) struct Ledger {
    origin: Origin,
    /// The key of each write that the node has.
    kept: BTreeMap<u64, Bytes>,
    /// The first and last number of each range of obsolete writes. Invariant: no two touch, and none contains a kept write.
    obsolete: BTreeMap<u64, u64>,
    fingerprint: u64,
}

impl Ledger {
    pub(super) const fn new(origin: Origin) -> Self {
        Self { origin, kept: BTreeMap::new(), obsolete: BTreeMap::new(), fingerprint: 0 }
    }

    /// A hash that is equal on nodes that know the same.
    pub(super) const fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// The numbers and keys of the kept writes in a range.
    pub(super) fn kept(&self, numbers: RangeInclusive<u64>) -> impl Iterator<Item = (u64, &Bytes)> {
        self.kept.range(numbers).map(|(number, key)| (*number, key))
    }

    /// The highest number that it knows, or zero.
    pub(super) fn highest(&self) -> u64 {
        self.kept.keys().next_back().max(self.obsolete.values().next_back()).map_or(0, |it| *it)
    }

    pub(super) fn keeps_any(&self) -> bool {
        !self.kept.is_empty()
    }

    /// The range of obsolete writes that contains a number.
    pub(super) fn obsolete(&self, number: u64) -> Option<(u64, u64)> {
        let (first, last) = self.obsolete.range(..=number).next_back()?;
        (number <= *last).then_some((*first, *last))
    }

    /// Adds a write that isn't kept yet, even an obsolete one.
    pub(super) fn keep(&mut self, number: u64, key: Bytes) {
        if let Some((first, last)) = self.obsolete(number) {
            self.obsolete.remove(&first);
            self.fingerprint ^= mix(self.hash(first), last);
            if first < number {
                self.retire(first, number - 1);
            }
            if number < last {
                self.retire(number + 1, last);
            }
        }
        self.fingerprint ^= self.hash(number);
        self.kept.insert(number, key);
    }

    /// Forgets a kept write, as if it had never arrived.
    pub(super) fn forget(&mut self, number: u64) {
        if self.kept.remove(&number).is_some() {
            self.fingerprint ^= self.hash(number);
        }
    }

    /// Records a range of obsolete writes, none of which is kept.
    pub(super) fn retire(&mut self, mut first: u64, mut last: u64) {
        while let Some((&start, &end)) = self.obsolete.range(..=last.saturating_add(1)).next_back()
            && end.saturating_add(1) >= first
        {
            self.obsolete.remove(&start);
            self.fingerprint ^= mix(self.hash(start), end);
            (first, last) = (first.min(start), last.max(end));
        }
        if self.obsolete.len() < MAX_RANGES {
            self.obsolete.insert(first, last);
            self.fingerprint ^= mix(self.hash(first), last);
        }
    }

    /// Everything that this ledger knows about the writes from a number on.
    pub(super) fn slices(&self, from: u64) -> Vec<Slice> {
        let obsolete = self
            .obsolete
            .iter()
            .filter(|it| *it.1 >= from)
            .map(|(first, last)| (from.max(*first), *last, None));
        let mut parts =
            Vec::from_iter(self.kept.range(from..).map(|(it, _)| (*it, *it, Some(*it))).chain(obsolete));
        parts.sort_unstable();
        let mut slices: Vec<Slice> = Vec::new();
        for (first, last, kept) in parts {
            // A slice must not span a write that never arrived here, or the receiver would take it for obsolete.
            match slices.last_mut().filter(|it| it.last + 1 == first && it.kept.len() < Slice::MAX_KEPT) {
                Some(slice) => {
                    slice.last = last;
                    slice.kept.extend(kept);
                }
                None => {
                    slices.push(Slice { origin: self.origin, first, last, kept: kept.into_iter().collect() });
                }
            }
        }
        slices
    }

    fn hash(&self, number: u64) -> u64 {
        Dot { origin: self.origin, number }.hash()
    }
}
