//! Sets and deletes values, and sends each write to each member once.
//!
//! The writer splits the members into ranges of ids, and sends its writes to the first member of each range, which does the same with the rest
//! of that range. So the members needn't agree on a tree. The module `exchange` repairs what is lost.

use core::time::Duration;

use synod_traits::ids::NodeId;
use synod_traits::time::Instant;

use super::exchange::Items;
use super::ledger::Ledger;
use super::member::State;
use super::message::{Body, Values};
use super::state::{Gossip, News, Out};
use super::value::{Dot, Entry, MAX_KEY, MAX_KEYS, MAX_VALUE, Write};

/// To how many members a node sends a write.
const FANOUT: usize = 16;
/// How often per period a node sends its new writes, at most. Those that are replaced meanwhile are never sent.
const BROADCASTS_PER_PERIOD: u32 = 20;

impl Gossip {
    /// Writes a value or a tombstone.
    pub(super) fn write(&mut self, mut entry: Entry) -> News {
        let known = self.values.get(&entry.key).map(|it| &it.entry);
        if entry.key.len() > MAX_KEY || entry.value.len() > MAX_VALUE {
            return News::Rejected("the key or the value is too long");
        }
        if !entry.is_deleted() && known.is_none_or(Entry::is_deleted) && self.values.live() >= MAX_KEYS {
            return News::Rejected("there are too many keys; delete one that is no longer needed");
        }
        let Some(least) = known.map_or(Some(0), |it| it.version.checked_add(1)) else {
            return News::Rejected("the key has no higher version");
        };
        entry.version = least.max(u64::try_from(self.wall_clock().as_micros()).unwrap_or(u64::MAX));
        let dot = self.add_own(entry);
        self.first_unsent.get_or_insert(dot.number);
        // The caller knows of this change.
        self.values.take_changes().for_each(drop);
        News::Done
    }

    /// Stores an entry under this process's next dot.
    pub(super) fn add_own(&mut self, entry: Entry) -> Dot {
        // An earlier process has the same origin if it was given the same time and seed.
        let known = self.values.ledger(self.last_dot.origin).map_or(0, Ledger::highest);
        self.last_dot.number = self.last_dot.number.max(known).saturating_add(1);
        self.values.insert(Write { dot: self.last_dot, entry });
        self.last_dot
    }

    fn wall_clock(&self) -> Duration {
        let (read_at, since_1970) = self.wall_clock.unwrap_or((self.now, self.options.started_at));
        since_1970.saturating_add(self.now.since(read_at))
    }

    /// Sends the new writes of this process to all members, if that is due.
    pub(super) fn broadcast_writes(&mut self, now: Instant, effects: &mut Out) {
        let Some(first) = self.first_unsent.take_if(|_| now >= self.next_writes) else { return };
        self.next_writes = now.plus(self.options.period / BROADCASTS_PER_PERIOD);
        let pages = self.own_writes(first);
        pages.iter().for_each(|page| self.relay(page, NodeId::new(0), NodeId::new(u64::MAX), effects));
        self.broadcast_to_release_7(&pages, effects);
    }

    /// The writes of this process from a number on, and which of them are obsolete.
    pub(super) fn own_writes(&self, first: u64) -> Vec<Values> {
        let Some(ledger) = self.values.ledger(self.last_dot.origin) else { return Vec::new() };
        let writes = ledger.kept(first..=u64::MAX).filter_map(|(_, key)| self.values.get(key));
        let mut slices = ledger.slices(first);
        slices.retain(|it| it.last - it.first >= it.kept.len() as u64);
        self.paginate(&Items { writes: writes.cloned().collect(), slices, ..Items::default() })
    }

    /// Makes a message reach the members with the ids from `first` through `last`.
    pub(super) fn relay(&self, values: &Values, first: NodeId, last: NodeId, effects: &mut Out) {
        let others = || self.table.range(first..=last).filter(|it| it.id != self.options.id);
        for suspect in others().filter(|it| it.state == State::Suspect) {
            let direct = Values { relay_through: NodeId::new(0), ..values.clone() };
            effects.send(suspect.id, self.packet(Body::Values(Box::new(direct))));
        }
        let alive = Vec::from_iter(others().filter(|it| it.state == State::Alive).map(|it| it.id));
        for part in alive.chunks(alive.len().div_ceil(FANOUT).max(1)) {
            if let Some((to, relay_through)) = part.first().zip(part.last().copied()) {
                effects.send(
                    *to,
                    self.packet(Body::Values(Box::new(Values { relay_through, ..values.clone() }))),
                );
            }
        }
    }
}
