//! Watches the disks: a replica exists on one of them, and never again once it is erased or lost.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::History;
use crate::planted::{Key, MemoryStorage};

#[derive(Default)]
pub(super) struct Stores {
    /// By host.
    present: BTreeMap<usize, BTreeSet<Key>>,
    ever: BTreeSet<Key>,
}

impl Stores {
    /// Must be called whenever a replica or a node has started.
    pub(super) fn inspect(&mut self, at: usize, storage: &MemoryStorage, history: &History) {
        let mut events = history.lock();
        let now: BTreeSet<_> = replicas(storage).into_keys().collect();
        let before = self.present.insert(at, now.clone()).unwrap_or_default();
        before.difference(&now).for_each(|_| events.count("replicas that were erased"));
        for key in now.difference(&before) {
            let (member, group) = (key.member(), key.group());
            events.expect(self.ever.insert(*key), || {
                format!("host {at} runs member {member} of group {group} without its earlier data")
            });
        }
    }

    /// A restored cluster numbers its replicas anew, and begins with these.
    pub(super) fn restored(&mut self, at: usize, storage: &MemoryStorage) {
        self.ever = replicas(storage).into_keys().collect();
        self.present.insert(at, self.ever.clone());
    }
}

pub(super) fn replicas(storage: &MemoryStorage) -> BTreeMap<Key, MemoryStorage> {
    storage.replicas().into_iter().filter(|(key, _)| *key != 0).map(|(key, it)| (Key(key), it)).collect()
}
