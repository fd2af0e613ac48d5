//! Looks at all replicas from time to time: it reports metrics, frees the memory of idle ones, and limits the length of the shared log.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, PoisonError};

use metrics::gauge;
use tokio::task::JoinSet;

use super::host::Host;
use super::kind::WATCH_BYTES;
use super::replica::Factory;
use crate::base::metrics::{GROUP_LOG_BYTES, GROUP_REPLICAS, GROUPS, GROUPS_AWAKE};
use crate::replica::upkeep::ReplicaSet;
use crate::replica::upkeep::compaction::compact_all;
use crate::services::groups::catalog::Key;

/// Changes that nobody watches are trimmed at every so many ticks.
const SLOW_TICKS: u32 = 10;
/// By how much the limit of the log shrinks while the disk is full.
const FULL_DIVISOR: u64 = 16;

pub(super) struct Upkeep {
    host: Arc<Host>,
    compaction: JoinSet<()>,
    /// Whether the logs may have changed since they were measured.
    is_stale: bool,
    turn: u32,
    /// The version of the catalog and the number of replicas at the last tick.
    seen: (u64, usize),
}

impl Upkeep {
    pub(super) fn new(host: Arc<Host>) -> Self {
        Self { host, compaction: JoinSet::new(), is_stale: true, turn: 0, seen: (u64::MAX, 0) }
    }

    pub(super) fn tick(&mut self, factory: &Factory, failed: usize) {
        self.turn = (self.turn + 1) % SLOW_TICKS;
        // The shared log also finds damage on its own thread. It rewrites the segment from its next write on.
        let is_damaged = factory.stores.scrubber().is_some_and(|log| !log.damage().is_empty());
        if is_damaged {
            factory.alarm.notify_one();
        }
        let has_worked = factory.any_step.swap(false, Relaxed) || is_damaged;
        self.is_stale |= has_worked;
        self.host.has_worked.fetch_or(has_worked, Relaxed);
        let node = self.host.place.id.get().to_string();
        // Looking at thousands of idle replicas would cost more than they do.
        let seen = (self.host.catalog.version(), self.host.replicas().len());
        if std::mem::replace(&mut self.seen, seen) != seen
            || has_worked
            || self.turn == 0
            || self.host.default.other_stall.borrow().is_some()
        {
            self.look_at_replicas(&node);
        }
        gauge!(GROUP_REPLICAS, "node" => node.clone(), "state" => "failed").set(failed as f64);
        gauge!(GROUPS, "node" => node.clone()).set(self.host.catalog.read(|it| it.groups.len()) as f64);
        let is_full = self.host.default.is_full();
        self.host.is_disk_full.store(is_full, Relaxed);
        while self.compaction.try_join_next().is_some() {}
        if self.compaction.is_empty() && (std::mem::take(&mut self.is_stale) || is_full) {
            let sizes = factory.stores.sizes();
            gauge!(GROUP_LOG_BYTES, "node" => node)
                .set(sizes.iter().map(|(_, bytes)| *bytes as f64).sum::<f64>());
            let limit = self.host.options.max_log_bytes / if is_full { FULL_DIVISOR } else { 1 };
            self.compact(sizes, limit, factory.consensus.keep_bytes);
        }
    }

    fn look_at_replicas(&self, node: &str) {
        let (mut leading, mut following, mut leaderless, mut awake, mut misplaced) = (0, 0, 0, 0, Vec::new());
        let mut stalled = BTreeSet::new();
        for replica in self.host.replicas().values() {
            let shown = &replica.shown;
            stalled.extend(replica.handle.status().stalled.map(|_| replica.key.group()));
            match shown.leader.load(Relaxed) {
                0 => leaderless += 1,
                _ if replica.leads() => leading += 1,
                _ => following += 1,
            }
            awake += u32::from(!shown.is_asleep.load(Relaxed));
            if replica.leads() && !replica.is_preferred.load(Relaxed) {
                misplaced.push(replica.key);
            }
            if self.turn == 0 {
                replica.feed.trim(if shown.has_worked.swap(false, Relaxed) { WATCH_BYTES } else { 0 });
            }
        }
        self.host.default.other_stall.send_replace(stalled.first().and_then(|it| self.host.stall_of(*it)));
        self.host.surveyor.local.set_stalled(stalled);
        *self.host.misplaced.lock().unwrap_or_else(PoisonError::into_inner) = misplaced;
        for (state, count) in [("leading", leading), ("following", following), ("leaderless", leaderless)] {
            gauge!(GROUP_REPLICAS, "node" => node.to_owned(), "state" => state).set(f64::from(count));
        }
        gauge!(GROUPS_AWAKE, "node" => node.to_owned()).set(f64::from(awake));
    }

    pub(super) async fn close(&mut self) {
        self.compaction.shutdown().await;
    }

    /// Takes snapshots of the groups with the longest logs, until the others have half of the limit. `keep_bytes` of entries usually stay
    /// behind a snapshot.
    fn compact(&mut self, mut sizes: Vec<(u64, u64)>, limit: u64, keep_bytes: u64) {
        let mut total = sizes.iter().map(|(_, bytes)| bytes).sum::<u64>();
        if total <= limit {
            return;
        }
        sizes.sort_unstable_by_key(|(key, bytes)| (*bytes, *key));
        let mut longest = Vec::new();
        while let Some((key, bytes)) = sizes.pop().filter(|_| total > limit / 2) {
            total -= bytes;
            // Followers that are a little behind shouldn't need the snapshot, unless it would free too little then.
            let purges_all = limit == 0 || bytes <= keep_bytes.saturating_mul(2);
            longest.extend(
                self.host.replicas().get(&Key(key)).map(|replica| (replica.maintained(), purges_all)),
            );
        }
        self.compaction.spawn(compact_all(longest, self.host.election_timeout));
    }
}

/// What the node's scrub and its repair of damaged files look after.
pub(super) fn replica_set(host: &Arc<Host>, factory: &Factory) -> ReplicaSet {
    let host = Arc::clone(host);
    ReplicaSet {
        shared: factory.stores.scrubber(),
        replicas: Box::new(move || host.replicas().values().map(|replica| replica.maintained()).collect()),
        alarm: Arc::clone(&factory.alarm),
    }
}
