//! The reference implementation: the content of a log store as plain values.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::ids::{LogIndex, Position};
use crate::log::Entry;
use crate::store::{Cell, HardState, LogSummary};

/// A batch that can be submitted several times.
#[derive(Debug, Clone, Default)]
pub(crate) struct Plan {
    pub(crate) truncate_from: Option<LogIndex>,
    pub(crate) append: Vec<Entry>,
    pub(crate) hard_state: Option<HardState>,
    pub(crate) purge_through: Option<Position>,
}

/// The content after some batches.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Model {
    pub(crate) base: Position,
    pub(crate) entries: Vec<Entry>,
    pub(crate) hard_state: Option<HardState>,
    pub(crate) cells: BTreeMap<Bytes, Cell>,
}

impl Model {
    /// The position of the last entry.
    pub(crate) fn last(&self) -> Position {
        self.entries.last().map_or(self.base, |entry| entry.position)
    }

    /// Applies a batch, which must fit.
    pub(crate) fn apply(&mut self, plan: &Plan) {
        if let Some(from) = plan.truncate_from {
            self.entries.retain(|entry| entry.position.index < from);
        }
        self.entries.extend(plan.append.iter().cloned());
        self.hard_state = plan.hard_state.or(self.hard_state);
        if let Some(through) = plan.purge_through.filter(|through| through.index > self.base.index) {
            let contained = self.entries.iter().any(|entry| entry.position == through);
            self.entries.retain(|entry| contained && entry.position.index > through.index);
            self.base = through;
        }
    }

    /// The summary that a store with this content must return.
    pub(crate) fn summary(&self) -> LogSummary {
        let mut summary =
            LogSummary { base: self.base, hard_state: self.hard_state, ..LogSummary::default() };
        self.entries.iter().for_each(|entry| summary.push_entry(entry.into()));
        without_sizes(summary)
    }

    /// The entries `first..=last`, or `None` if any is missing.
    pub(crate) fn range(&self, first: u64, last: u64) -> Option<&[Entry]> {
        let after_base = |index: u64| LogIndex::new(index).get().checked_sub(self.base.index.get() + 1);
        let from = usize::try_from(after_base(first)?).ok()?;
        let to = usize::try_from(after_base(last)?).ok()?;
        self.entries.get(from..=to).filter(|found| !found.is_empty())
    }
}

/// Stores may divide long runs in different places, because sizes are estimates.
pub(crate) fn without_sizes(mut summary: LogSummary) -> LogSummary {
    for run in core::mem::take(&mut summary.runs) {
        (0..run.count).for_each(|_| summary.push(run.term));
    }
    summary
}
