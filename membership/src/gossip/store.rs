//! The values that a node knows (`SwimValues.tla`).
//!
//! Tombstones can't stay for ever, but a node that was cut off may bring a deleted value back at any time. And that value looks just like one
//! that only this node has ever had. So each write has a [`Dot`], and a node remembers the dots of the writes that are *obsolete*, because they
//! were replaced or their tombstone was dropped. Those form a few ranges of numbers for each process. A write is only ever given up on the
//! evidence that it is obsolete, and both sets only grow, so messages may arrive in any order. This is the causal context of Almeida, Shoker and
//! Baquero, *Delta State Replicated Data Types* (2018).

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

    pub(super) fn knows(&self, dot: Dot) -> bool {
        self.ledgers.get(&dot.origin).is_some_and(|it| it.knows(dot.number))
    }

    /// Adds a write. Of two writes of a key, the one with the lower rank becomes obsolete.
    pub(super) fn insert(&mut self, new: Write) {
        if self.knows(new.dot) {
            return;
        }
        let key = new.entry.key.clone();
        if self.get(&key).is_some_and(|old| (old.entry.rank(), old.dot) > (new.entry.rank(), new.dot)) {
            return self.retire(new.dot.origin, new.dot.number, new.dot.number);
        }
        if let Some(old) = self.remove(&key) {
            self.retire(old.origin, old.number, old.number);
        }
        self.edit(new.dot.origin, |ledger| ledger.keep(new.dot.number, key.clone()));
        self.tombstones.extend(new.entry.is_deleted().then(|| (new.entry.version, key.clone())));
        self.writes.insert(key, new);
        self.enforce_limits();
    }

    /// Gives up the writes that a slice calls obsolete.
    pub(super) fn apply(&mut self, slice: &Slice) {
        let mut next = Some(slice.first);
        for kept in &slice.kept {
            if let Some(first) = next.filter(|first| first < kept) {
                self.retire(slice.origin, first, kept - 1);
            }
            next = kept.checked_add(1);
        }
        if let Some(first) = next.filter(|first| *first <= slice.last) {
            self.retire(slice.origin, first, slice.last);
        }
    }

    /// The values that have changed since the last call, and a tombstone for each one that is gone.
    pub(super) fn take_changes(&mut self) -> impl Iterator<Item = Entry> {
        core::mem::take(&mut self.changed).into_iter().filter_map(|(key, before)| {
            let now = self.get(&key).map_or_else(|| Entry::tombstone(key), |it| it.entry.clone());
            before.map_or(!now.is_deleted(), |before| before != now).then_some(now)
        })
    }

    fn retire(&mut self, origin: Origin, first: u64, last: u64) {
        let kept = self.ledgers.get(&origin).into_iter().flat_map(|it| it.kept(first..=last));
        for key in Vec::from_iter(kept.map(|(_, key)| key.clone())) {
            self.remove(&key);
        }
        self.edit(origin, |ledger| ledger.retire(first, last));
    }

    /// Removes the write of a key, without calling it obsolete.
    fn remove(&mut self, key: &Bytes) -> Option<Dot> {
        let old = self.writes.remove(key);
        let shown = old.as_ref().map(|it| &it.entry).filter(|it| !it.is_deleted());
        self.changed.entry(key.clone()).or_insert_with(|| shown.cloned());
        let Write { dot, entry } = old?;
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
            self.retire(dot.origin, dot.number, dot.number);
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
