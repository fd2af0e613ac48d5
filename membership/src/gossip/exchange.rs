//! Brings the values of two nodes together (anti-entropy). Only writes that are missing are sent.
//!
//! ```text
//!   A ── summary ──▶ B     a hash for each bucket of ledgers
//!     ◀── slices ───       for the buckets that differ: which writes B has, and which are obsolete
//!     ── wanted ───▶       those that A doesn't know, and the writes of A that B has called obsolete
//!     ◀── writes ───       the wanted ones, and what has replaced the others, or that their keys are gone
//! ```
//!
//! B also answers with its own summary, which starts the same in the other direction. Each message stands alone, and the next exchange repairs a loss.

use synod_traits::ids::NodeId;
use synod_traits::time::Instant;

use super::message::{Body, Values};
use super::state::{Gossip, News, Out};
use super::store::BUCKETS;
use super::value::{Dot, Slice, Write};

/// The contents of any number of [`Values`].
#[derive(Default)]
pub(super) struct Items {
    pub(super) writes: Vec<Write>,
    pub(super) slices: Vec<Slice>,
    pub(super) wanted: Vec<Dot>,
    pub(super) gone: Vec<Dot>,
}

impl Gossip {
    /// Starts an exchange with a node whose fingerprint differs, at most once per period.
    pub(super) fn compare_values(&mut self, now: Instant, with: NodeId, effects: &mut Out) {
        // A node without values leaves that to the other one, so that a group without values never sends a summary.
        if now >= self.next_summary && self.values.fingerprint() != 0 {
            self.next_summary = now.plus(self.options.period);
            self.send_summary(with, false, effects);
            self.ask_release_7(with, effects);
        }
    }

    /// Whether this message of an exchange has just been handled. One that a node repeats in its next period is no copy.
    pub(super) fn is_copy(&mut self, now: Instant, from: NodeId, body: &Body) -> bool {
        let window = self.options.period / 2;
        match body {
            Body::Summary { buckets, is_answer } => {
                !self.recent.insert((from, buckets, is_answer), now, window)
            }
            Body::Values(values) => {
                // The same slices can be adopted once this node has the sender's keys.
                let can_adopt = !values.slices.is_empty() && self.values.keys() == values.keys;
                !self.recent.insert((from, values, can_adopt), now, window)
            }
            _ => false,
        }
    }

    pub(super) fn send_summary(&self, to: NodeId, is_answer: bool, effects: &mut Out) {
        effects.send(to, self.packet(Body::Summary { buckets: Box::new(*self.values.buckets()), is_answer }));
    }

    pub(super) fn on_summary(
        &mut self,
        from: NodeId,
        theirs: &[u64; BUCKETS],
        is_answer: bool,
        effects: &mut Out,
    ) {
        if theirs == self.values.buckets() {
            return;
        }
        self.await_exchange();
        if !is_answer {
            self.send_summary(from, true, effects);
        }
        let mut slices = self.values.differences(theirs);
        // A full buffer drops the end of a burst, which must not be the same each time.
        let first = usize::try_from(self.rng.below(slices.len().max(1) as u64)).unwrap_or(0);
        slices.rotate_left(first);
        self.send_values(from, self.paginate(&Items { slices, ..Items::default() }), effects);
    }

    pub(super) fn on_values(&mut self, from: NodeId, values: &Values, effects: &mut Out) {
        if values.relay_through > self.options.id {
            self.relay(values, self.options.id, values.relay_through, effects);
        }
        let (keys_differed, mut answer) = (self.values.keys() != values.keys, Items::default());
        values.gone.iter().for_each(|dot| self.values.retire(*dot));
        values.writes.iter().for_each(|write| self.on_write(write, &mut answer));
        let has_same_keys = self.values.keys() == values.keys;
        for slice in &values.slices {
            if has_same_keys {
                self.values.adopt(slice);
            }
            answer.writes.extend(self.values.disputed(slice).cloned());
            let kept = slice.kept.iter().map(|number| Dot { origin: slice.origin, number: *number });
            answer.wanted.extend(kept.filter(|dot| !self.values.knows(*dot)));
        }
        answer.writes.extend(values.wanted.iter().filter_map(|dot| self.values.by_dot(*dot)).cloned());
        if !values.wanted.is_empty() {
            self.await_exchange();
        }
        self.send_values(from, self.paginate(&answer), effects);
        // Now the slices can be adopted that came before these writes.
        let is_direct = values.relay_through == NodeId::new(0);
        if is_direct && keys_differed && has_same_keys && self.values.fingerprint() != values.fingerprint {
            self.send_summary(from, false, effects);
        }
    }

    /// Answers a write that this node knows to be obsolete with the reason.
    fn on_write(&mut self, write: &Write, answer: &mut Items) {
        let is_obsolete = self.values.is_obsolete(write.dot);
        self.values.insert(write.clone());
        match self.values.get(&write.entry.key) {
            Some(better) if is_obsolete && better.beats(write) => answer.writes.push(better.clone()),
            None if is_obsolete => answer.gone.push(write.dot),
            _ => {}
        }
    }

    /// Tells the application of the values that others have changed in this step.
    pub(super) fn report_values(&mut self, effects: &mut Out) {
        self.values.forget_old_processes();
        self.values.take_changes().for_each(|entry| effects.report(None, News::Value(entry)));
    }

    pub(super) fn send_values(&self, to: NodeId, pages: Vec<Values>, effects: &mut Out) {
        pages.into_iter().for_each(|page| effects.send(to, self.packet(Body::Values(Box::new(page)))));
    }

    /// Fills as few messages as possible.
    pub(super) fn paginate(&self, Items { writes, slices, wanted, gone }: &Items) -> Vec<Values> {
        let (fingerprint, keys) = (self.values.fingerprint(), self.values.keys());
        let empty = Values { fingerprint, keys, ..Values::default() };
        let room = self.room(&Body::Values(Box::new(empty.clone())));
        let (mut pages, mut left) = (Vec::new(), 0);
        let mut add = |bytes: usize, item: &dyn Fn(&mut Values)| {
            if bytes > left {
                pages.push(empty.clone());
                left = room;
            }
            left = left.saturating_sub(bytes);
            pages.last_mut().into_iter().for_each(item);
        };
        writes.iter().for_each(|it| add(it.encoded_len(), &|page| page.writes.push(it.clone())));
        slices.iter().for_each(|it| add(it.encoded_len(), &|page| page.slices.push(it.clone())));
        wanted.iter().for_each(|it| add(Dot::BYTES, &|page| page.wanted.push(*it)));
        gone.iter().for_each(|it| add(Dot::BYTES, &|page| page.gone.push(*it)));
        pages
    }
}
