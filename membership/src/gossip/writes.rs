//! Sets values, and merges those of others (`SwimValues.tla`).
//!
//! A write takes the version after the one that its node knows. A process that has just started knows none, so its write would lose
//! against an older one. Clocks can't decide that, so there are two rules:
//!
//! - A new process holds back its writes until it has heard the key's value, or has synced with another node. Nobody else has seen such a write,
//!   so giving it a higher version never undoes a write that was made in response to it.
//! - A value with this node's id that this process didn't write is from an earlier process, and therefore older. If it would win, the
//!   node repeats its own write with a higher version.

use bytes::Bytes;
use synod_transport::time::Instant;

use super::message::Body;
use super::state::{Gossip, News, Out};
use super::value::{Entry, MAX_KEYS};

/// For how many periods after the first message a node waits for a sync. On a lossy network, a busy group may never look the same twice.
const SYNC_PERIODS: u32 = 10;

impl Gossip {
    /// Writes a value, or holds it back if the key is unknown and this node hasn't synced yet. Returns false if there is no room for the key.
    pub(super) fn write(&mut self, key: Bytes, value: Bytes) -> bool {
        if let Some(old) = self.values.get(&key) {
            return self.publish(key, value, old.version);
        }
        let held = self.writes.held.get(&key).map(|it| it.version);
        if held.is_none() && self.values.len() + self.writes.held.len() >= MAX_KEYS {
            return false;
        }
        if self.writes.is_synced {
            return self.publish(key, value, 0);
        }
        let version = held.unwrap_or(0).saturating_add(1);
        self.writes.held.insert(key.clone(), Entry { key, value, version, set_by: self.options.id });
        true
    }

    /// Merges a value from another node, unless a later write is known.
    pub(super) fn learn_value(&mut self, entry: Entry, effects: &mut Out) {
        if let Some(held) = self.writes.held.remove(&entry.key) {
            self.publish(held.key, held.value, entry.version.max(held.version - 1));
        } else if let Some(value) = self.write_to_repeat(&entry) {
            let was_replaced = self.values.get(&entry.key).is_some_and(|it| it.value != value);
            if self.publish(entry.key.clone(), value.clone(), entry.version) && was_replaced {
                let version = entry.version + 1;
                effects.report(None, News::Value(Entry { value, version, ..entry }));
            }
            return;
        }
        // If the entry's version is `u64::MAX`, the held write above couldn't get a higher one, and the entry may replace it.
        if self.set_value(entry.clone()) {
            effects.report(None, News::Value(entry));
        }
    }

    /// The latest write of this process, if this entry is from an earlier process and would replace it.
    fn write_to_repeat(&self, heard: &Entry) -> Option<Bytes> {
        let is_own = heard.set_by == self.options.id && heard.version < u64::MAX;
        let wins = self.values.get(&heard.key).is_some_and(|known| heard.replaces(known));
        self.writes.latest.get(&heard.key).filter(|_| is_own && wins).cloned()
    }

    /// Stops holding back writes if a message shows that its sender has no other values than this node.
    pub(super) fn release_if_synced(&mut self, now: Instant, fingerprint: u64, body: &Body) {
        if self.writes.is_synced {
            return;
        }
        let is_same = fingerprint == self.fingerprint()
            || matches!(body, Body::Digest { values, .. } if *values == self.values_fingerprint);
        let since = *self.writes.first_contact.get_or_insert(now);
        if is_same || now.since(since) >= self.options.period * SYNC_PERIODS {
            self.release_writes();
        }
    }

    pub(super) fn release_writes(&mut self) {
        self.writes.is_synced = true;
        for held in core::mem::take(&mut self.writes.held).into_values() {
            self.publish(held.key, held.value, held.version - 1);
        }
    }

    fn publish(&mut self, key: Bytes, value: Bytes, after: u64) -> bool {
        let (version, set_by) = (after.saturating_add(1), self.options.id);
        let is_set = self.set_value(Entry { key: key.clone(), value: value.clone(), version, set_by });
        if is_set {
            self.writes.latest.insert(key, value);
        }
        is_set
    }

    /// Sets a value, unless a newer one is known. If there are too many keys, the last one is dropped, so that all nodes keep the
    /// same ones.
    fn set_value(&mut self, entry: Entry) -> bool {
        let key = entry.key.clone();
        let old = self.values.get(&key);
        if old.is_some_and(|old| !entry.replaces(old)) {
            return false;
        }
        self.values_fingerprint ^= old.map_or(0, Entry::fingerprint) ^ entry.fingerprint();
        self.value_news.add(key.clone(), 0);
        self.values.insert(key.clone(), entry);
        while self.values.len() > MAX_KEYS {
            let Some((last, dropped)) = self.values.pop_last() else { break };
            self.values_fingerprint ^= dropped.fingerprint();
            self.value_news.remove(&last);
            self.writes.latest.remove(&last);
        }
        self.values.contains_key(&key)
    }
}
