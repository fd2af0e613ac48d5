//! Chooses which news travels with the next message.

use std::collections::{BTreeMap, BTreeSet};

/// News that others may not know yet. Each is sent a limited number of times, and the least sent news go first.
#[derive(Clone, Debug)]
pub(super) struct Spread<K> {
    sent: BTreeMap<K, u32>,
    queue: BTreeSet<(u32, K)>,
}

impl<K: Ord + Clone> Spread<K> {
    pub(super) const fn new() -> Self {
        Self { sent: BTreeMap::new(), queue: BTreeSet::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sent.is_empty()
    }

    /// Something has changed, so everybody must hear of it. If most have probably heard of it, count it as `sent` already.
    pub(super) fn add(&mut self, key: K, sent: u32) {
        self.remove(&key);
        self.queue.insert((sent, key.clone()));
        self.sent.insert(key, sent);
    }

    pub(super) fn remove(&mut self, key: &K) {
        if let Some(sent) = self.sent.remove(key) {
            self.queue.remove(&(sent, key.clone()));
        }
    }

    /// Passes keys to `send`, which returns whether it had room for the news. Gives up after a few that don't fit. News that
    /// were sent `most` times are dropped.
    pub(super) fn send(&mut self, most: u32, mut send: impl FnMut(&K) -> bool) {
        let mut refused = 0;
        let mut taken = Vec::new();
        for (sent, key) in &self.queue {
            if send(key) {
                taken.push((*sent, key.clone()));
            } else {
                refused += 1;
                if refused > 4 {
                    break;
                }
            }
        }
        for (sent, key) in taken {
            self.queue.remove(&(sent, key.clone()));
            if sent + 1 < most {
                self.queue.insert((sent + 1, key.clone()));
                self.sent.insert(key, sent + 1);
            } else {
                self.sent.remove(&key);
            }
        }
    }
}
