//! A log as runs of terms, so that long logs stay small.

use crate::refine::number;
use tla_eval::Value;

/// The terms of a log's entries, from index 1 on.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Log {
    runs: Vec<(u64, u64)>,
}

impl Log {
    /// Makes a log from runs of (term, count).
    pub(super) fn new(runs: impl IntoIterator<Item = (u64, u64)>) -> Self {
        let mut log = Self::default();
        for (term, count) in runs {
            log.push(term, count);
        }
        log
    }

    /// A log whose entries up to this term and index are purged. Only the last one still has a term.
    pub(super) fn purged((term, index): (u64, u64)) -> Self {
        Self::new([(0, index.saturating_sub(1)), (term, index.min(1))])
    }

    /// The same log with more entries.
    pub(super) fn and(mut self, runs: impl IntoIterator<Item = (u64, u64)>) -> Self {
        runs.into_iter().for_each(|(term, count)| self.push(term, count));
        self
    }

    /// The log after a purge. If it doesn't contain this entry, it continues after it.
    pub(super) fn purge(&self, at: (u64, u64)) -> Self {
        let rest = if self.contains(at) { self.behind(at.1).runs } else { Vec::new() };
        Self::purged(at).and(rest)
    }

    /// Whether the entry with this index has this term.
    pub(super) fn contains(&self, (term, index): (u64, u64)) -> bool {
        index == 0 || (index <= self.len() && self.front(index).ends_in(term))
    }

    /// The term and index of the last purged entry. If only the first entry is purged, nothing shows that, and nothing depends on it.
    pub(super) fn last_purged(&self) -> (u64, u64) {
        match self.runs.as_slice() {
            [(0, count), (term, _), ..] => (*term, count + 1),
            _ => (0, 0),
        }
    }

    /// Makes a log from the term of each entry.
    pub(super) fn of(terms: impl IntoIterator<Item = u64>) -> Self {
        Self::new(terms.into_iter().map(|term| (term, 1)))
    }

    /// Adds entries of a term.
    pub(super) fn push(&mut self, term: u64, count: u64) {
        match self.runs.last_mut() {
            _ if count == 0 => {}
            Some((last, more)) if *last == term => *more += count,
            _ => self.runs.push((term, count)),
        }
    }

    /// Returns the number of entries.
    pub(super) fn len(&self) -> u64 {
        self.runs.iter().map(|(_, count)| count).sum()
    }

    /// Returns the first entries.
    pub(super) fn front(&self, length: u64) -> Self {
        let mut left = length;
        Self::new(self.runs.iter().map_while(|(term, count)| {
            let take = left.min(*count);
            left -= take;
            (take > 0).then_some((*term, take))
        }))
    }

    /// Returns the entries behind an index.
    pub(super) fn behind(&self, index: u64) -> Self {
        let mut skip = index;
        Self::new(self.runs.iter().map(|(term, count)| {
            let gone = skip.min(*count);
            skip -= gone;
            (*term, count - gone)
        }))
    }

    /// Returns how many entries two logs have in common at their front. Purged entries have nothing in common, unless the logs also
    /// agree on the last of them.
    pub(super) fn shared(&self, other: &Self) -> u64 {
        let shared = self.shared_terms(other);
        if shared < self.last_purged().1.max(other.last_purged().1) { 0 } else { shared }
    }

    fn shared_terms(&self, other: &Self) -> u64 {
        let mut shared = 0;
        for ((term, count), (their_term, their_count)) in self.runs.iter().zip(&other.runs) {
            if term != their_term {
                break;
            }
            shared += count.min(their_count);
            if count != their_count {
                break;
            }
        }
        shared
    }

    /// Whether the last entry has this term.
    pub(super) fn ends_in(&self, term: u64) -> bool {
        self.runs.last().is_some_and(|(last, _)| *last == term)
    }

    /// The log as the specification has it: each entry is a term and its writer, who led that term. Traces don't show
    /// leaders, so all writers are 0 there.
    pub(super) fn to_value(&self, led: &[u64]) -> Value {
        let entry = |term: u64| {
            let writer = term.checked_sub(1).and_then(|at| led.get(usize::try_from(at).ok()?));
            Value::Seq(vec![number(term), number(writer.copied().unwrap_or(0))])
        };
        let entries = self.runs.iter().flat_map(|(term, count)| (0..*count).map(move |_| entry(*term)));
        Value::Seq(entries.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn terms(log: &Log) -> Vec<u64> {
        log.runs
            .iter()
            .flat_map(|(term, count)| std::iter::repeat_n(*term, usize::try_from(*count).unwrap_or(0)))
            .collect()
    }

    proptest! {
        #[test]
        fn runs_behave_like_a_plain_list(
            ours in proptest::collection::vec(1u64..4, 0..12),
            theirs in proptest::collection::vec(1u64..4, 0..12),
            at in 0usize..14,
        ) {
            let (log, other) = (Log::of(ours.clone()), Log::of(theirs.clone()));
            let cut = at.min(ours.len());
            prop_assert_eq!(terms(&log.front(at as u64)), ours[..cut].to_vec());
            prop_assert_eq!(terms(&log.behind(at as u64)), ours[cut..].to_vec());
            prop_assert_eq!(log.len(), ours.len() as u64);
            let shared = ours.iter().zip(&theirs).take_while(|(a, b)| a == b).count();
            prop_assert_eq!(log.shared(&other), shared as u64);
        }
    }
}
