//! Decides when the queries of one connection start.
//!
//! An application answers many queries at once, so each running one reserves room for its reply. The others
//! wait here. Queries have limits of their own, and so never keep a node from reading commands or cancellations.
//! Queries also wait once all connections together have reserved `Limits::queued_bytes`.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use super::budget::Budget;
use crate::base::message::Request;

/// The limit for the bytes of all open queries, and again for the room that they reserve.
const MAX_BYTES: usize = 16 << 20;
/// A query reserves room for a reply of the size of recent ones, and at least this much.
const MIN_REPLY_BYTES: usize = 64 << 10;
const FIRST_REPLY_BYTES: usize = 1 << 20;

/// What a running query holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Reservation {
    pub(super) group: u64,
    bytes: usize,
    reply_bytes: usize,
}

pub(super) struct Queries<'a> {
    budget: &'a Budget,
    /// By group and id, each with its bytes.
    waiting: BTreeMap<(u64, u64), (Request, usize)>,
    /// The reserved bytes of each group that has a running query.
    reserved: BTreeMap<u64, usize>,
    /// The bytes of the waiting and the running queries.
    bytes: usize,
    reply_bytes: usize,
}

impl<'a> Queries<'a> {
    pub(super) fn new(budget: &'a Budget) -> Self {
        let (waiting, reserved) = Default::default();
        Self { budget, waiting, reserved, bytes: 0, reply_bytes: FIRST_REPLY_BYTES }
    }

    /// Returns false if the query is over the limits. The only query of a connection never is.
    pub(super) fn push(&mut self, (group, id): (u64, u64), query: Request, bytes: usize) -> bool {
        let limit = if self.is_node_full() { self.budget.equal_share().min(MAX_BYTES) } else { MAX_BYTES };
        if self.bytes > 0 && self.bytes + bytes > limit || self.waiting.contains_key(&(group, id)) {
            return false;
        }
        self.bytes += bytes;
        self.budget.query_bytes.fetch_add(bytes, Relaxed);
        self.waiting.insert((group, id), (query, bytes));
        true
    }

    /// Drops a query that hasn't started.
    pub(super) fn cancel(&mut self, id: u64) {
        let key = self.heads(0).map(|(group, _)| (group, id)).find(|key| self.waiting.contains_key(key));
        if let Some((_, bytes)) = key.and_then(|key| self.waiting.remove(&key)) {
            self.bytes -= bytes;
            self.budget.query_bytes.fetch_sub(bytes, Relaxed);
        }
    }

    /// The next query that may start, in the group `from` or a higher one. The groups share the room equally,
    /// and each can always run one query, so a slow group holds up no other.
    pub(super) fn pop(&mut self, from: u64) -> Option<(u64, Request, Reservation)> {
        let has_room = |(group, _): &(u64, u64)| {
            let room = if self.is_node_full() { 0 } else { MAX_BYTES / self.reserved.len().max(1) };
            self.reserved.get(group).is_none_or(|it| *it < room)
        };
        let (group, id) = self.heads(from).find(has_room)?;
        let (query, bytes) = self.waiting.remove(&(group, id))?;
        *self.reserved.entry(group).or_default() += self.reply_bytes;
        self.budget.query_bytes.fetch_add(self.reply_bytes, Relaxed);
        Some((id, query, Reservation { group, bytes, reply_bytes: self.reply_bytes }))
    }

    pub(super) fn release(&mut self, Reservation { group, bytes, reply_bytes }: Reservation) {
        self.bytes -= bytes;
        self.budget.query_bytes.fetch_sub(bytes + reply_bytes, Relaxed);
        match self.reserved.get_mut(&group) {
            Some(reserved) if *reserved > reply_bytes => *reserved -= reply_bytes,
            _ => drop(self.reserved.remove(&group)),
        }
    }

    pub(super) fn note_reply(&mut self, len: usize) {
        self.reply_bytes = len.max(self.reply_bytes / 2).max(MIN_REPLY_BYTES);
    }

    /// The first waiting query of each group.
    fn heads(&self, from: u64) -> impl Iterator<Item = (u64, u64)> {
        let head = |group| self.waiting.range((group, 0)..).next().map(|(key, _)| *key);
        std::iter::successors(head(from), move |(group, _)| head(group.checked_add(1)?))
    }

    fn is_node_full(&self) -> bool {
        self.budget.query_bytes.load(Relaxed) >= self.budget.limits.queued_bytes
    }
}

impl Drop for Queries<'_> {
    fn drop(&mut self) {
        self.budget.query_bytes.fetch_sub(self.bytes + self.reserved.values().sum::<usize>(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::base::limits::Limits;

    #[test]
    fn a_slow_group_holds_up_no_other_and_everything_is_given_back() {
        let budget = Budget::new(Limits::default(), Arc::default());
        let mut queries = Queries::new(&budget);
        let mut start = |group, ids| {
            Vec::from_iter(ids)
                .into_iter()
                .for_each(|id| assert!(queries.push((group, id), Request::Status, 10)));
            Vec::from_iter(std::iter::from_fn(|| queries.pop(0)).map(|it| it.2))
        };
        let (slow, other) = (start(0, 0..20), start(7, 20..28));
        assert_eq!((slow.len(), other.len()), (16, 8));
        assert!(!queries.push((7, 28), Request::Status, MAX_BYTES));
        queries.cancel(16);
        slow.into_iter().for_each(|it| queries.release(it));
        assert_eq!(queries.pop(0).map(|it| it.0), Some(17));
        drop(queries);
        assert_eq!(budget.query_bytes.load(Relaxed), 0);
    }

    #[test]
    fn queries_may_fill_the_limit_and_a_refused_one_fits_later() {
        let budget = Budget::new(Limits::default(), Arc::default());
        let mut queries = Queries::new(&budget);
        assert!(queries.push((0, 0), Request::Status, MAX_BYTES - 1));
        assert!(queries.push((0, 1), Request::Status, 1));
        assert!(!queries.push((0, 2), Request::Status, 1));
        let (_, _, answered) = queries.pop(0).unwrap();
        queries.release(answered);
        assert!(queries.push((0, 2), Request::Status, 1));
    }
}
