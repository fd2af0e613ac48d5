//! The values that a node knows, and the tombstones of deleted keys (`SwimValues.tla`).
//!
//! Tombstones can't stay for ever, but a node that was cut off may bring a deleted value back at any time. So versions grow across
//! keys: each write takes a version above all tombstones that its node knows. A node drops its tombstones up to a version, the *floor*,
//! and from then on takes an unknown key at or below the floor for a deleted one.
//!
//! That is right only if the node has all live keys up to the floor. So it raises the floor only over tombstones that it has had for many
//! periods, or to the floor of a node with the same live values.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use synod_transport::time::Instant;

use super::member::mix;
use super::past::{Dated, Moment};
use super::value::{Entry, MAX_KEYS};

/// With more tombstones, a node drops old ones until half as many are left.
pub(super) const TOMBSTONES: usize = 1024;
/// For how many periods a node keeps a tombstone at least, unless it has four times too many.
pub(super) const TOMBSTONE_PERIODS: u32 = 60;

#[derive(Clone, Debug, Default)]
pub(super) struct Store {
    /// Each entry, and when this node got it. Invariant: no tombstone is at or below `floor`.
    entries: BTreeMap<Bytes, (Dated, Instant)>,
    /// For each key of `entries`, the origins of the writes that this node has seen, also of those that have lost.
    seen: BTreeMap<Bytes, u64>,
    tombstones: usize,
    live_fingerprint: u64,
    tombstones_fingerprint: u64,
    /// The highest version of a tombstone or a floor that this node has heard of.
    highest_deletion: u64,
    floor: u64,
    /// All tombstones that were dropped had been written by this time.
    floor_written: Option<Moment>,
}

impl Store {
    pub(super) fn get(&self, key: &Bytes) -> Option<&Dated> {
        self.entries.get(key).map(|(dated, _)| dated)
    }

    /// Live values and tombstones, sorted by key.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Dated> {
        self.entries.values().map(|(dated, _)| dated)
    }

    /// The number of live values and tombstones.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn live(&self) -> usize {
        self.entries.len() - self.tombstones
    }

    pub(super) const fn tombstones(&self) -> usize {
        self.tombstones
    }

    /// A hash of everything. Until a tombstone is dropped, earlier releases compute the same one.
    pub(super) fn fingerprint(&self) -> u64 {
        let floor = if self.floor == 0 { 0 } else { mix(0, self.floor) };
        self.live_fingerprint ^ self.tombstones_fingerprint ^ floor
    }

    pub(super) const fn live_fingerprint(&self) -> u64 {
        self.live_fingerprint
    }

    pub(super) fn floor(&self) -> (u64, Moment) {
        (self.floor, self.floor_written.unwrap_or_default())
    }

    /// The origins of the writes of a key that this node has seen. An unknown key has none.
    pub(super) fn seen(&self, key: &Bytes) -> u64 {
        self.seen.get(key).copied().unwrap_or(0)
    }

    /// Remembers the origins of a write of a known key, whether it wins or not.
    pub(super) fn see(&mut self, key: &Bytes, origins: u64) {
        self.seen.get_mut(key).into_iter().for_each(|seen| *seen |= origins);
    }

    /// The version of a write that replaces this one.
    pub(super) fn version_after(&self, version: u64) -> u64 {
        version.max(self.highest_deletion).saturating_add(1)
    }

    pub(super) fn hear_of_deletion(&mut self, version: u64) {
        // One absurd version must not use up those of all other keys.
        self.highest_deletion = self.highest_deletion.max(version.min(u64::MAX / 2));
    }

    /// Whether this value counts as deleted, although there is no tombstone.
    pub(super) fn is_purged(&self, entry: &Entry) -> bool {
        let is_covered = self.floor > 0 && entry.version <= self.floor;
        is_covered && !entry.is_deleted() && !self.entries.contains_key(&entry.key)
    }

    /// Stores an entry unless a newer one is known, and returns whether anything has changed.
    pub(super) fn merge(&mut self, now: Instant, new: Dated) -> bool {
        let entry = &new.entry;
        self.see(&entry.key, new.past.origins);
        let seen = self.seen(&entry.key) | new.past.origins;
        if let Some((old, _)) = self.entries.get_mut(&entry.key).filter(|it| !entry.replaces(&it.0.entry)) {
            if old.entry == *entry {
                old.written = old.written.min(new.written);
            }
            return false;
        }
        let had_key = self.remove(&entry.key);
        if !entry.is_deleted() {
            self.live_fingerprint ^= entry.fingerprint();
        } else if entry.version > self.floor {
            self.tombstones += 1;
            self.tombstones_fingerprint ^= entry.fingerprint();
            self.hear_of_deletion(entry.version);
        } else {
            self.floor_written = self.floor_written.max(had_key.then_some(new.written));
            return had_key;
        }
        self.seen.insert(entry.key.clone(), seen);
        self.entries.insert(entry.key.clone(), (new, now));
        true
    }

    /// Drops the last key if there are too many, so that all nodes keep the same ones. A key at or below the floor stays: this node
    /// would take it for deleted afterwards.
    pub(super) fn drop_excess(&mut self) -> Option<Bytes> {
        if self.live() <= MAX_KEYS {
            return None;
        }
        let may_go =
            |it: &&Dated| !it.entry.is_deleted() && (self.floor == 0 || it.entry.version > self.floor);
        let key = self.entries.values().rev().map(|it| &it.0).find(may_go)?.entry.key.clone();
        self.remove(&key);
        Some(key)
    }

    /// If there are too many tombstones, drops the lowest ones that this node has had for `retention`. Returns their keys.
    pub(super) fn purge(&mut self, now: Instant, retention: Duration) -> Vec<Bytes> {
        if self.tombstones <= TOMBSTONES {
            return Vec::new();
        }
        let tombstones = self.entries.values().filter(|it| it.0.entry.is_deleted());
        let mut versions: Vec<_> = tombstones.map(|(it, since)| (it.entry.version, *since)).collect();
        versions.sort_unstable();
        let wanted = versions.iter().rev().nth(TOMBSTONES / 2).map_or(0, |it| it.0);
        let young = versions.iter().find(|it| now.since(it.1) < retention);
        self.raise_floor(young.map_or(wanted, |it| wanted.min(it.0.saturating_sub(1))))
    }

    /// Takes over the floor of a node with the same live values. Returns the keys of the dropped tombstones.
    pub(super) fn adopt_floor(&mut self, floor: u64, written: Moment, live_fingerprint: u64) -> Vec<Bytes> {
        if floor <= self.floor || live_fingerprint != self.live_fingerprint {
            return Vec::new();
        }
        self.floor_written = self.floor_written.max(Some(written));
        self.raise_floor(floor)
    }

    fn raise_floor(&mut self, floor: u64) -> Vec<Bytes> {
        self.floor = self.floor.max(floor);
        let dropped = || self.iter().filter(|it| it.entry.is_deleted() && it.entry.version <= floor);
        let keys: Vec<Bytes> = dropped().map(|it| it.entry.key.clone()).collect();
        self.floor_written = self.floor_written.max(dropped().map(|it| it.written).max());
        for key in &keys {
            self.remove(key);
        }
        keys
    }

    fn remove(&mut self, key: &Bytes) -> bool {
        let Some((Dated { entry, .. }, _)) = self.entries.remove(key) else { return false };
        self.seen.remove(key);
        if entry.is_deleted() {
            self.tombstones -= 1;
            self.tombstones_fingerprint ^= entry.fingerprint();
        } else {
            self.live_fingerprint ^= entry.fingerprint();
        }
        true
    }
}
