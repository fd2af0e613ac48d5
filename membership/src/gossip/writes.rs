//! Sets and deletes values, and merges those of others (`SwimValues.tla`).
//!
//! A write takes the version after the one that its node knows. A process that has just started or is cut off may not know the latest
//! one, so its write would lose against an older one. Three rules prevent that:
//!
//! - A new process holds back its writes until it has heard the key's value, or has synced with another node. Nobody else has seen such a write,
//!   so giving it a higher version never undoes a write that was made in response to it.
//! - A value with this node's id that this process didn't write is from an earlier process, and therefore older. If it would win, the
//!   node repeats its own write with a higher version.
//! - If a value would replace this node's write although it is older, the node repeats the write too. The module `past` decides that.

use core::time::Duration;

use bytes::Bytes;
use synod_transport::ids::NodeId;
use synod_transport::time::Instant;

use super::message::Body;
use super::note::Note;
use super::past::{Dated, Moment, Past};
use super::state::{Gossip, News, Out};
use super::store::{TOMBSTONE_PERIODS, TOMBSTONES};
use super::value::{Entry, MAX_KEY, MAX_KEYS, MAX_VALUE};

/// For how many periods after the first message a node waits for a sync. On a lossy network, a busy group may never look the same twice.
const SYNC_PERIODS: u32 = 10;

impl Gossip {
    /// Writes a value or a tombstone, or holds it back if the key is unknown and this node hasn't synced yet.
    pub(super) fn write(&mut self, entry: Entry) -> News {
        if let Some(reason) = self.obstacle(&entry) {
            return News::Rejected(reason);
        }
        let known = self.values.get(&entry.key).map(|it| it.entry.version);
        let past = Past { version: 0, origins: self.values.seen(&entry.key) };
        let mut write = Dated { entry, written: Moment::before(self.age_clock(), 0), past };
        if known.is_some() || self.writes.is_synced {
            let is_set = self.publish(write, known.unwrap_or(0));
            return if is_set { News::Done } else { News::Rejected("the key has no higher version") };
        }
        let held = &mut self.writes.held;
        write.entry.version = held.get(&write.entry.key).map_or(0, |it| it.entry.version).saturating_add(1);
        held.insert(write.entry.key.clone(), write);
        if held.len() > MAX_KEYS + TOMBSTONES {
            let oldest = held.values().filter(|it| it.entry.is_deleted()).min_by_key(|it| it.written);
            oldest.map(|it| it.entry.key.clone()).and_then(|key| held.remove(&key));
        }
        News::Done
    }

    /// Why there is no room for a write.
    fn obstacle(&self, new: &Entry) -> Option<&'static str> {
        let held = &self.writes.held;
        let known = self.values.get(&new.key).or_else(|| held.get(&new.key));
        let adds_value = !new.is_deleted() && known.is_none_or(|it| it.entry.is_deleted());
        let live = || self.values.live() + held.values().filter(|it| !it.entry.is_deleted()).count();
        if new.key.len() > MAX_KEY || new.value.len() > MAX_VALUE {
            Some("the key or the value is too long")
        } else if adds_value && live() >= MAX_KEYS {
            Some("there are too many keys; delete one that is no longer needed")
        } else if known.is_some() {
            None
        } else if self.values.len() + held.len() >= MAX_KEYS && self.has_earlier() {
            Some(
                "there are too many keys for a member of an earlier release, which counts deleted ones; upgrade it",
            )
        } else if self.values.tombstones() >= 2 * TOMBSTONES {
            Some("too many keys were deleted in the last 60 periods; try again later")
        } else {
            None
        }
    }

    /// Merges the values of a message, and answers those that were deleted if the sender can't learn that from a sync.
    pub(super) fn learn_values(
        &mut self,
        from: NodeId,
        values: Vec<Entry>,
        note: Option<&Note>,
        is_sync: bool,
        effects: &mut Out,
    ) {
        let now = self.age_clock();
        let floor = note.map_or(0, |it| it.floor);
        self.values.hear_of_deletion(floor);
        let mut ages = note.into_iter().flat_map(|it| it.ages.iter().copied());
        let date = |entry| {
            let (age_ns, past) = ages.next().unwrap_or_else(|| (0, self.guess_past(&entry)));
            Dated { entry, written: Moment::before(now, age_ns), past }
        };
        let mut values: Vec<Dated> = values.into_iter().map(date).collect();
        // Deletions make room for the new keys.
        values.sort_by_key(|it| !it.entry.is_deleted());
        let mut answers = Vec::new();
        for mut heard in values {
            // The writer may have said goodbye already.
            let is_from_earlier_writer = note.is_none() && from == heard.entry.set_by;
            if self.values.is_purged(&heard.entry)
                && (is_from_earlier_writer || self.is_earlier(heard.entry.set_by))
            {
                // That release knows no floor, so its new keys begin below it.
                heard.entry.version = self.values.version_after(0);
            }
            if let Some(kept) = self.outlives_floor(&heard, floor) {
                self.set_value(kept);
                continue;
            }
            match self.tombstone_for(from, &heard.entry) {
                Some(tombstone) => answers.push(tombstone),
                None => self.learn_value(heard, is_sync, effects),
            }
        }
        if let Some(note) = note {
            let written = Moment::before(now, note.floor_age_ns);
            let dropped = self.values.adopt_floor(note.floor, written, note.live_fingerprint);
            self.forget_keys(dropped);
        }
        if !answers.is_empty() {
            self.send_values(from, answers.iter(), effects);
        }
    }

    /// An earlier release doesn't say what a write has seen, so it may have seen everything.
    fn guess_past(&self, entry: &Entry) -> Past {
        let known = self.values.get(&entry.key).filter(|it| !entry.replaces(&it.entry));
        known.map_or(Past { version: entry.version, origins: u64::MAX }, |it| it.past)
    }

    /// A known value with a version above the sender's floor, if this tombstone only stands for that floor and the value is younger. Its
    /// writer hadn't heard of the floor, and may be gone.
    fn outlives_floor(&self, heard: &Dated, floor: u64) -> Option<Dated> {
        let stands_for_floor = heard.entry.is_deleted() && heard.entry.version <= floor;
        let known = self.values.get(&heard.entry.key).filter(|it| !it.entry.is_deleted())?;
        let is_kept = stands_for_floor && heard.entry.replaces(&known.entry) && known.is_after(heard);
        // A writer repeats its own write, and so remembers the new version.
        let is_own = self.writes.latest.get(&heard.entry.key).is_some_and(|it| it.entry == known.entry);
        let mut kept = (is_kept && !is_own).then(|| known.clone())?;
        kept.entry.version = self.values.version_after(floor);
        Some(kept)
    }

    fn tombstone_for(&self, sender: NodeId, heard: &Entry) -> Option<Dated> {
        if self.values.is_purged(heard) {
            let entry = Entry { version: heard.version, ..Entry::tombstone(heard.key.clone()) };
            let (_, written) = self.values.floor();
            return Some(Dated { entry, written, past: Past::default() });
        }
        let known =
            self.values.get(&heard.key).filter(|it| it.entry.is_deleted() && it.entry.replaces(heard));
        known.filter(|_| !heard.is_deleted() && self.is_earlier(sender)).cloned()
    }

    /// Merges an entry from another node, unless a later write is known.
    fn learn_value(&mut self, heard: Dated, is_sync: bool, effects: &mut Out) {
        let (key, version) = (heard.entry.key.clone(), heard.entry.version);
        if let Some(mut held) = self.writes.held.remove(&key) {
            held.past.origins = heard.past.origins;
            let after = version.max(held.entry.version - 1);
            self.publish(held, after);
        }
        let shown = self.values.get(&key).map(|it| it.entry.clone()).filter(|it| !it.is_deleted());
        if let Some(own) = self.write_to_repeat(&heard) {
            self.values.see(&key, heard.past.origins);
            let is_shown =
                shown.map(|it| it.value) == (!own.entry.is_deleted()).then(|| own.entry.value.clone());
            if self.publish(own, version) && !is_shown {
                self.values
                    .get(&key)
                    .into_iter()
                    .for_each(|it| effects.report(None, News::Value(it.entry.clone())));
            }
            return;
        }
        // If the entry's version is `u64::MAX`, a held write couldn't get a higher one, and the entry may replace it.
        let entry = heard.entry.clone();
        let is_visible = shown.is_some() || !entry.is_deleted();
        if self.set_value(heard) && is_visible {
            effects.report(None, News::Value(entry));
        } else if is_sync && !is_visible && !self.writes.latest.contains_key(&key) {
            // A newcomer gets many tombstones that all others have. They must not delay its own news.
            self.value_news.remove(&key);
        }
    }

    /// The latest write of this process, if this entry is older and would win.
    fn write_to_repeat(&self, heard: &Dated) -> Option<Dated> {
        let own = self.writes.latest.get(&heard.entry.key)?;
        let known = &self.values.get(&heard.entry.key)?.entry;
        let is_own = heard.entry.set_by == self.options.id && !heard.entry.is_deleted();
        let is_older = own.entry == *known && own.is_after(heard);
        let wins = heard.entry.replaces(known) && heard.entry.version < u64::MAX;
        (wins && (is_own || is_older)).then(|| own.clone())
    }

    /// Stops holding back writes if a message shows that its sender has no other values than this node.
    pub(super) fn release_if_synced(&mut self, now: Instant, fingerprint: u64, body: &Body) {
        if self.writes.is_synced {
            return;
        }
        let is_same = fingerprint == self.fingerprint()
            || matches!(body, Body::Digest { values, .. } if *values == self.values.fingerprint());
        let since = *self.writes.first_contact.get_or_insert(now);
        if is_same || now.since(since) >= self.options.period * SYNC_PERIODS {
            self.release_writes();
        }
    }

    pub(super) fn release_writes(&mut self) {
        self.writes.is_synced = true;
        for held in core::mem::take(&mut self.writes.held).into_values() {
            let after = held.entry.version - 1;
            self.publish(held, after);
        }
    }

    /// Drops old tombstones if there are too many.
    pub(super) fn purge(&mut self) {
        let is_urgent = self.values.tombstones() > 4 * TOMBSTONES;
        let retention = if is_urgent { Duration::ZERO } else { self.options.period * TOMBSTONE_PERIODS };
        let dropped = self.values.purge(self.now, retention);
        self.forget_keys(dropped);
    }

    /// Gives a write a version above `after`, and gossips it. A repeated write keeps its past.
    fn publish(&mut self, mut write: Dated, after: u64) -> bool {
        write.entry.version = self.values.version_after(after);
        if write.past.version == 0 {
            write.past.version = write.entry.version;
        }
        if write.past.origins == 0 {
            let (floor, _) = self.values.floor();
            write.past.origins = Past::origin(&self.options, floor);
        }
        let is_set = self.set_value(write.clone());
        if is_set && self.values.get(&write.entry.key).is_some() {
            self.writes.latest.insert(write.entry.key.clone(), write);
        }
        is_set
    }

    /// Stores an entry and gossips it. Returns false if a newer one is known, or if there is no room.
    fn set_value(&mut self, new: Dated) -> bool {
        let key = new.entry.key.clone();
        if !self.values.merge(self.now, new) {
            return false;
        }
        self.value_news.add(key.clone(), 0);
        let excess = self.values.drop_excess();
        let has_room = excess.as_ref() != Some(&key);
        let below_floor = self.values.get(&key).is_none().then_some(key);
        self.forget_keys(excess.into_iter().chain(below_floor));
        if self.values.tombstones() > 4 * TOMBSTONES {
            self.purge();
        }
        has_room
    }

    fn forget_keys(&mut self, keys: impl IntoIterator<Item = Bytes>) {
        for key in keys {
            self.value_news.remove(&key);
            self.writes.latest.remove(&key);
        }
    }
}
