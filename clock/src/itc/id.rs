//! The identity of a stamp: the part of the interval that it owns. With the paper's `split` and `sum`.

use alloc::collections::VecDeque;

use super::ItcError;
use super::tree::{Leaf, MAX_DEPTH, Tree, overlay};

/// True where the stamp owns the interval.
pub(super) type Id = Tree<bool>;

impl Id {
    /// Splits the owned part in two, between the children of the smallest node that contains all of it (the paper's
    /// `split`).
    pub(super) fn split(&self) -> Result<(Self, Self), ItcError> {
        let leaves = self.leaves();
        let first = leaves.iter().position(|leaf| leaf.value).unwrap_or(0);
        let last = leaves.iter().rposition(|leaf| leaf.value).unwrap_or(0);
        // Among the leaves after the first, the right child of that node has the smallest start level.
        let between = leaves.iter().enumerate().take(last + 1).skip(first + 1);
        let halves = match between.min_by_key(|(_, leaf)| leaf.start) {
            Some((middle, _)) => (self.only(|place| place < middle), self.only(|place| place >= middle)),
            None => {
                if leaves.get(first).is_some_and(|leaf| leaf.depth >= MAX_DEPTH) {
                    return Err(ItcError::TooDeep);
                }
                (self.half(first, true), self.half(first, false))
            }
        };
        Ok(halves)
    }

    /// Divides the largest owned leaf into `count` shares, and adds all other owned leaves to the last share.
    /// `split` alone won't do, because it ignores sizes: one of its results may be a tiny leaf.
    pub(super) fn divide(&self, count: usize) -> Result<VecDeque<Self>, ItcError> {
        let owned = self.leaves().iter().enumerate().filter(|(_, leaf)| leaf.value);
        let largest = owned.min_by_key(|(_, leaf)| leaf.depth).map_or(0, |(place, _)| place);
        let mut shares = VecDeque::from([self.only(|place| place == largest)]);
        while shares.len() < count {
            let Some(share) = shares.pop_front() else { break };
            shares.extend(<[Self; 2]>::from(share.split()?));
        }
        if let Some(last) = shares.back_mut() {
            *last = last.sum(&self.only(|place| place != largest)).ok_or(ItcError::Overlap)?;
        }
        Ok(shares)
    }

    /// Gives up all leaves except those at the chosen places.
    fn only(&self, keeps: impl Fn(usize) -> bool) -> Self {
        let leaves = self.leaves().iter().enumerate();
        Self::from_leaves(leaves.map(|(place, leaf)| Leaf { value: leaf.value && keeps(place), ..*leaf }))
    }

    /// Replaces this leaf by one of its halves.
    fn half(&self, place: usize, is_left: bool) -> Self {
        let mut half = self.clone();
        if let Some(leaf) = half.leaves_mut().get_mut(place) {
            let depth = leaf.depth + 1;
            *leaf = Leaf { depth, value: is_left, ..*leaf };
            half.leaves_mut().insert(place + 1, Leaf { start: depth, depth, value: !is_left });
        }
        half
    }

    /// The union of both parts. `None` if they overlap.
    pub(super) fn sum(&self, other: &Self) -> Option<Self> {
        let overlaps = overlay(self, other).any(|piece| piece.value.0 && piece.value.1);
        let either = |Leaf { start, depth, value }: Leaf<(bool, bool)>| Leaf {
            start,
            depth,
            value: value.0 || value.1,
        };
        (!overlaps).then(|| Self::from_leaves(overlay(self, other).map(either)))
    }
}
