//! Tells the watchers of one node when there may be events for them.
//!
//! No event is queued here. The hub only notes from which revision on a watcher is *behind*, and wakes its stream, which reads the history at its
//! client's pace. So a slow watcher costs one number, and an idle one costs nothing when other keys change.
//!
//! Invariant: a watcher that isn't behind, and whose stream isn't reading for it, has got all its events up to `history.revision`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use synod::{Consistency, Status};
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

use super::index::Index;
use crate::replica::Backend;
use crate::store::Store;
use crate::store::history::History;
use crate::store::range::KeyRange;
use crate::store::view::{Subscription, View};
use crate::wire::log::Accounts;

/// With this many changes at once, the hub marks all watchers as behind instead of matching keys, so that its lock is never held for long.
const MAX_MATCHED_CHANGES: usize = 1 << 14;
const RETRY: Duration = Duration::from_millis(100);

/// A stream's number, and the id of a watcher on it.
pub(super) type WatcherId = (u64, i64);

#[derive(Default)]
pub(crate) struct Hub {
    watchers: Mutex<Watchers>,
    added: Notify,
    pub(crate) subscription: Arc<Subscription>,
}

#[derive(Default)]
pub(crate) struct Watchers {
    /// Empty while nobody watches, so that it keeps no old records alive.
    pub(super) history: History,
    pub(super) blocks: Arc<Index>,
    /// As of `history`.
    pub(super) accounts: Arc<Accounts>,
    /// Whether `history` lacks its records until the next view, so that no watcher may read it.
    is_released: bool,
    index: u64,
    of_keys: HashMap<Bytes, BTreeSet<WatcherId>>,
    of_ranges: BTreeMap<WatcherId, (Bytes, Bytes)>,
    /// Invariant: the number of ids in the two maps above.
    pub(crate) count: usize,
    inboxes: HashMap<u64, Inbox>,
    streams_opened: u64,
}

struct Inbox {
    /// For each watcher that is behind, a revision before which it has missed nothing.
    behind: BTreeMap<i64, i64>,
    /// Notified when the stream's first watcher falls behind. A stream that leaves some watchers behind notifies itself.
    wake: Arc<Notify>,
}

impl Hub {
    /// Follows the replica, as long as it runs.
    pub(crate) async fn run(&self, replica: &Backend) {
        let mut status = replica.status.clone();
        loop {
            let applied = status.borrow_and_update().applied_index.get();
            if self.lock().count == 0 {
                self.added.notified().await;
                continue;
            }
            let subscription = Arc::downgrade(&self.subscription);
            let subscribe = |store: &Store| {
                store.subscribe(subscription);
                store.view()
            };
            match replica.read(Consistency::Stale, subscribe).await {
                Ok(view) => self.lock().advance(view),
                Err(_) if status.borrow().stopped => return,
                // Too many reads wait, or the replica has stalled. Retry on a timer, because no further entry may arrive for a long time.
                Err(_) => {
                    sleep(RETRY).await;
                    continue;
                }
            }
            tokio::select! {
                () = self.added.notified() => {}
                is_running = self.follow(&mut status, applied) => if !is_running {
                    return;
                },
            }
        }
    }

    /// Takes views from the subscription, until the node has applied an entry that they don't cover. Returns whether the node still runs.
    async fn follow(&self, status: &mut watch::Receiver<Status>, mut covered: u64) -> bool {
        while self.lock().count > 0 {
            let view = tokio::select! {
                biased;
                Ok(view) = self.subscription.next_change() => view,
                is_running = has_applied(status, covered + 1) => return is_running,
            };
            covered = view.index;
            self.lock().advance(view);
            // The node may still be applying a batch, of which one view is enough.
            if !has_applied(status, covered).await {
                return false;
            }
        }
        true
    }

    /// Makes the hub read a fresh view. Call it after adding a watcher, whose view may be older than the last one that the hub has dropped.
    pub(super) fn refresh(&self) {
        self.added.notify_one();
    }

    /// Lets go of the history while a snapshot replaces it.
    pub(crate) fn release(&self) {
        let mut all = self.lock();
        all.is_released = true;
        let old = (std::mem::take(&mut all.history.records), std::mem::take(&mut all.blocks));
        drop(all);
        self.refresh();
        // Freeing a whole state takes too long for a task.
        tokio::task::spawn_blocking(move || drop(old));
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Watchers> {
        self.watchers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Watchers {
    pub(super) fn open(&mut self, wake: Arc<Notify>) -> u64 {
        self.streams_opened += 1;
        self.inboxes.insert(self.streams_opened, Inbox { behind: BTreeMap::new(), wake });
        self.streams_opened
    }

    pub(super) fn close(&mut self, stream: u64) {
        self.inboxes.remove(&stream);
    }

    /// The new watcher isn't behind, so it gets the changes after `history.revision`.
    pub(super) fn add(&mut self, id: WatcherId, key: &Bytes, end: &Bytes, view: View) {
        if self.count == 0 {
            self.adopt(view);
        } else {
            self.advance(view);
        }
        self.count += 1;
        metrics::gauge!("synod_etcd_watchers").increment(1);
        if end.is_empty() {
            self.of_keys.entry(key.clone()).or_default().insert(id);
        } else {
            self.of_ranges.insert(id, (key.clone(), end.clone()));
        }
    }

    pub(super) fn remove(&mut self, id: WatcherId, key: &Bytes) {
        if self.of_ranges.remove(&id).is_none()
            && self.of_keys.get_mut(key).is_some_and(|ids| ids.remove(&id) && ids.is_empty())
        {
            self.of_keys.remove(key);
        }
        self.inboxes.get_mut(&id.0).map(|inbox| inbox.behind.remove(&id.1));
        self.count -= 1;
        metrics::gauge!("synod_etcd_watchers").decrement(1);
        if self.count == 0 {
            (self.history, self.blocks) = Default::default();
        }
    }

    pub(super) fn is_behind(&self, (stream, watcher): WatcherId) -> bool {
        self.inboxes.get(&stream).is_some_and(|it| it.behind.contains_key(&watcher))
    }

    pub(super) fn is_any_behind(&self, stream: u64) -> bool {
        self.inboxes.get(&stream).is_some_and(|it| !it.behind.is_empty())
    }

    pub(super) fn set_behind(&mut self, id: WatcherId, revision: i64) {
        mark(&mut self.inboxes, id, revision);
    }

    /// Takes the stream's next watcher that is behind, and its revision. It continues after `last`, so that all get their turn.
    pub(super) fn take_behind(&mut self, (stream, last): WatcherId) -> Option<(i64, i64)> {
        let behind = &mut self.inboxes.get_mut(&stream).filter(|_| !self.is_released)?.behind;
        let next =
            *behind.range(last..).map(|(id, _)| id).find(|id| **id != last).or(behind.keys().next())?;
        behind.remove_entry(&next)
    }

    fn adopt(&mut self, View { index, history, accounts }: View) {
        if history.swept != self.history.swept {
            self.blocks = Arc::default();
        }
        (self.index, self.history, self.accounts) = (index, history, accounts);
        if std::mem::take(&mut self.is_released) {
            self.inboxes.values().for_each(|it| it.wake.notify_one());
        }
    }

    fn advance(&mut self, view: View) {
        if self.count == 0 || view.index < self.index || (view.index == self.index && !self.is_released) {
            return;
        }
        let first = self.history.revision + 1;
        self.adopt(view);
        let mut keys: Vec<_> =
            self.history.since(first).take(MAX_MATCHED_CHANGES).map(|it| &it.kv.key).collect();
        let mut mark = |id: &WatcherId| mark(&mut self.inboxes, *id, first);
        // A snapshot from the leader may lack changes that are compacted, and any watcher may have missed one.
        if keys.len() == MAX_MATCHED_CHANGES || first < self.history.swept {
            return self.of_keys.values().flatten().chain(self.of_ranges.keys()).for_each(mark);
        }
        keys.sort_unstable();
        keys.dedup();
        keys.iter().filter_map(|key| self.of_keys.get(*key)).flatten().for_each(&mut mark);
        for (id, (start, end)) in &self.of_ranges {
            let candidate = keys.get(keys.partition_point(|key| *key < start));
            if candidate.is_some_and(|key| KeyRange::new(start, end).contains(key)) {
                mark(id);
            }
        }
    }
}

/// Waits for a log index. False if the node has ended first.
async fn has_applied(status: &mut watch::Receiver<Status>, index: u64) -> bool {
    status.wait_for(|it| it.applied_index.get() >= index).await.is_ok()
}

fn mark(inboxes: &mut HashMap<u64, Inbox>, (stream, watcher): WatcherId, revision: i64) {
    if let Some(inbox) = inboxes.get_mut(&stream) {
        if inbox.behind.is_empty() {
            inbox.wake.notify_one();
        }
        inbox.behind.entry(watcher).and_modify(|it| *it = revision.min(*it)).or_insert(revision);
    }
}
