//! Watches the disks: a replica exists on one of them, and never again once it is erased or lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::history::History;
use crate::planted::{Key, MemoryStorage};

#[derive(Clone)]
pub(super) struct Stores {
    seen: Arc<Mutex<Seen>>,
    history: History,
}

#[derive(Default)]
struct Seen {
    /// By host.
    present: BTreeMap<usize, BTreeSet<Key>>,
    ever: BTreeSet<Key>,
}

impl Stores {
    pub(super) fn new(history: History) -> Self {
        Self { seen: Arc::default(), history }
    }

    /// Must be called whenever a replica or a node has started.
    pub(super) fn inspect(&self, at: usize, storage: &MemoryStorage) {
        let (mut seen, mut events) = (self.lock(), self.history.lock());
        let now: BTreeSet<_> = replicas(storage).into_keys().collect();
        let before = seen.present.insert(at, now.clone()).unwrap_or_default();
        before.difference(&now).for_each(|_| events.count("replicas that were erased"));
        for key in now.difference(&before) {
            events.expect(seen.ever.insert(*key), || {
                format!(
                    "host {at} runs member {} of group {} without its earlier data",
                    key.member(),
                    key.group()
                )
            });
        }
    }

    /// A restored cluster numbers its replicas anew, and begins with these.
    pub(super) fn restored(&self, at: usize, storage: &MemoryStorage) {
        let mut seen = self.lock();
        seen.ever = replicas(storage).into_keys().collect();
        let restored = seen.ever.clone();
        seen.present.insert(at, restored);
    }

    fn lock(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) fn replicas(storage: &MemoryStorage) -> BTreeMap<Key, MemoryStorage> {
    storage.replicas().into_iter().filter(|(key, _)| *key != 0).map(|(key, it)| (Key(key), it)).collect()
}
