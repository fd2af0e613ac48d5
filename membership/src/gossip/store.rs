//! The values that a node knows (`SwimValues.tla`).
//!
//! Tombstones can't stay for ever, but a node that was cut off may bring a deleted value back at any time. And that value looks just like one
//! that only this node has ever had. So each write has a [`Dot`], and a node remembers the dots of the writes that are *obsolete*, because they
//! were replaced or their tombstone was dropped. Those form a few ranges of numbers for each process. This is the causal context of Almeida,
//! Shoker and Baquero, *Delta State Replicated Data Types* (2018).
//!
//! Ranges travel apart from the writes that have replaced them, and those may never arrive. So a node adopts ranges only from a node that has
//! the same keys, and never for a write that it has. Then an obsolete write of a key of which the node has nothing proves a deletion.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::ledger::Ledger;
use super::value::{Dot, Entry, MAX_KEYS, Origin, Slice, Write};

/// Beyond this many tombstones, the one with the lowest version is dropped.
pub(super) const MAX_TOMBSTONES: usize = 1024;
/// Beyond this many processes of which no write is left, the oldest is forgotten.
const MAX_IDLE_LEDGERS: usize = 1024;
/// Nodes compare the ledgers in this many groups, and list only those that differ.
pub(super) const BUCKETS: usize = 16;

#[derive(Clone, Debug, Default)]
pub(super) struct Store {
    /// The winning write of each key. Invariant: these are the kept writes of the ledgers.
    writes: BTreeMap<Bytes, Write>,
    /// The version and key of each tombstone among them.
    tombstones: BTreeSet<(u64, Bytes)>,
    ledgers: BTreeMap<Origin, Ledger>,
    /// The ledgers that keep no write.
    idle: BTreeSet<Origin>,
    buckets: [u64; BUCKETS],
    fingerprint: u64,
    keys: u64,
    /// The keys that have changed since the last [`Store::take_changes`], and their values before that.
    changed: BTreeMap<Bytes, Option<Entry>>,
}

impl Store {
    pub(super) fn get(&self, key: &Bytes) -> Option<&Write> {
        self.writes.get(key)
    }

    pub(super) fn by_dot(&self, dot: Dot) -> Option<&Write> {
        let (_, key) = self.ledgers.get(&dot.origin)?.kept(dot.number..=dot.number).next()?;
        self.writes.get(key)
    }

    /// Values and tombstones, sorted by key.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Write> {
        self.writes.values()
    }

    /// The number of values.
    pub(super) fn live(&self) -> usize {
        self.writes.len() - self.tombstones.len()
    }

    /// A hash of everything. It is zero if nobody has ever written.
    pub(super) const fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// A hash of the keys that have a value.
    pub(super) const fn keys(&self) -> u64 {
        self.keys
    }

    pub(super) const fn buckets(&self) -> &[u64; BUCKETS] {
        &self.buckets
    }

    pub(super) fn ledger(&self, origin: Origin) -> Option<&Ledger> {
        self.ledgers.get(&origin)
    }

    /// What this node knows in the buckets that differ from those of another node.
    pub(super) fn differences(&self, theirs: &[u64; BUCKETS]) -> Vec<Slice> {
        let differs = |origin| self.buckets.get(bucket(origin)) != theirs.get(bucket(origin));
        self.ledgers.iter().filter(|it| differs(*it.0)).flat_map(|it| it.1.slices(0)).collect()
    }

    pub(super) fn is_obsolete(&self, dot: Dot) -> bool {
        self.ledgers.get(&dot.origin).is_some_and(|it| it.obsolete(dot.number).is_some())
    }

    pub(super) fn knows(&self, dot: Dot) -> bool {
        self.is_obsolete(dot) || self.by_dot(dot).is_some()
    }

    /// Adds a write. Of two writes of a key, the one with the lower rank becomes obsolete, even if the other one was called that.
    pub(super) fn insert(&mut self, new: Write) {
        if self.by_dot(new.dot).is_some() {
            return;
        }
        let key = new.entry.key.clone();
        if !self.get(&key).map_or_else(|| !self.is_obsolete(new.dot), |old| new.beats(old)) {
            return self.retire(new.dot);
        }
        if let Some(old) = self.remove(&key) {
            self.retire(old);
        }
        self.edit(new.dot.origin, |ledger| ledger.keep(new.dot.number, key.clone()));
        self.tombstones.extend(new.entry.is_deleted().then(|| (new.entry.version, key.clone())));
        self.keys ^= new.entry.key_hash();
        self.writes.insert(key, new);
        self.enforce_limits();
    }

    /// The writes of this node that a slice calls obsolete.
    pub(super) fn disputed(&self, slice: &Slice) -> impl Iterator<Item = &Write> {
        let kept = self.ledger(slice.origin).into_iter().flat_map(|it| it.kept(slice.first..=slice.last));
        kept.filter(|(number, _)| slice.kept.binary_search(number).is_err())
            .filter_map(|(_, key)| self.get(key))
    }

    /// Records the obsolete writes of a slice, except for those that this node has.
    pub(super) fn adopt(&mut self, slice: &Slice) {
        let mut spared = Vec::from_iter(self.disputed(slice).map(|it| it.dot.number));
        spared.extend(&slice.kept);
        spared.sort_unstable();
        self.edit(slice.origin, |ledger| {
            let mut next = Some(slice.first);
            for number in spared {
                if let Some(first) = next.filter(|first| *first < number) {
                    ledger.retire(first, number - 1);
                }
                next = number.checked_add(1);
            }
            if let Some(first) = next.filter(|first| *first <= slice.last) {
                ledger.retire(first, slice.last);
            }
        });
    }

    /// The values that have changed since the last call, and a tombstone for each one that is gone.
    pub(super) fn take_changes(&mut self) -> impl Iterator<Item = Entry> {
        core::mem::take(&mut self.changed).into_iter().filter_map(|(key, before)| {
            let now = self.get(&key).map_or_else(|| Entry::tombstone(key), |it| it.entry.clone());
            before.map_or(!now.is_deleted(), |before| before != now).then_some(now)
        })
    }

    /// Records that a write is obsolete, and gives it up.
    pub(super) fn retire(&mut self, dot: Dot) {
        if let Some(key) = self.by_dot(dot).map(|it| it.entry.key.clone()) {
            self.remove(&key);
        }
        self.edit(dot.origin, |ledger| ledger.retire(dot.number, dot.number));
    }

    /// Removes the write of a key, without calling it obsolete.
    fn remove(&mut self, key: &Bytes) -> Option<Dot> {
        let old = self.writes.remove(key);
        let shown = old.as_ref().map(|it| &it.entry).filter(|it| !it.is_deleted());
        self.changed.entry(key.clone()).or_insert_with(|| shown.cloned());
        let Write { dot, entry } = old?;
        self.keys ^= entry.key_hash();
        self.tombstones.remove(&(entry.version, entry.key));
        self.edit(dot.origin, |ledger| ledger.forget(dot.number));
        Some(dot)
    }

    /// All nodes drop the same, so they agree again once they have heard of the same writes.
    fn enforce_limits(&mut self) {
        if self.tombstones.len() > MAX_TOMBSTONES
            && let Some((_, key)) = self.tombstones.first().cloned()
            && let Some(dot) = self.remove(&key)
        {
            self.retire(dot);
        }
        // A deletion that makes room may be on its way, so the evicted write stays valid for others.
        if self.live() > 4 * MAX_KEYS
            && let Some(key) =
                self.writes.values().rfind(|it| !it.entry.is_deleted()).map(|it| it.entry.key.clone())
        {
            self.remove(&key);
        }
    }

    /// Call this after each step, because a ledger may keep no write for a moment within one.
    pub(super) fn forget_old_processes(&mut self) {
        while self.idle.len() > MAX_IDLE_LEDGERS
            && let Some(oldest) = self.idle.first().copied()
        {
            self.edit(oldest, |ledger| *ledger = Ledger::new(oldest));
        }
    }

    /// Changes a ledger, and updates what depends on it. A ledger that knows nothing is removed.
    fn edit(&mut self, origin: Origin, change: impl FnOnce(&mut Ledger)) {
        let ledger = self.ledgers.entry(origin).or_insert(Ledger::new(origin));
        let before = ledger.fingerprint();
        change(ledger);
        let (after, keeps_any) = (ledger.fingerprint(), ledger.keeps_any());
        self.fingerprint ^= before ^ after;
        self.buckets.get_mut(bucket(origin)).into_iter().for_each(|it| *it ^= before ^ after);
        self.idle.remove(&origin);
        if after == 0 && !keeps_any {
            self.ledgers.remove(&origin);
        } else if !keeps_any {
            self.idle.insert(origin);
        }
    }
}

fn bucket(origin: Origin) -> usize {
    usize::from(origin.hash.to_le_bytes()[0]) % BUCKETS
}
