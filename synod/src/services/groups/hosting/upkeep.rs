//! Looks at all replicas from time to time: it reports metrics, frees the memory of idle ones, and limits the length of the shared log.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, PoisonError};

use metrics::gauge;
use tokio::task::JoinSet;

use super::host::Host;
use super::kind::WATCH_BYTES;
use super::replica::{Factory, Replica};
use crate::replica::metrics::names::{GROUP_LOG_BYTES, GROUP_REPLICAS, GROUPS, GROUPS_AWAKE};
use crate::services::groups::catalog::Key;
use crate::storage::GroupStores;

/// How many snapshots the limit of the log may have in progress. Each can hold a copy of a state.
const MAX_SNAPSHOTS: usize = 4;
/// Changes that nobody watches are trimmed at every so many ticks, and damage causes snapshots.
const SLOW_TICKS: u32 = 10;
/// By how much the limit of the log shrinks while the disk is full.
const FULL_DIVISOR: u64 = 16;

pub(super) struct Upkeep {
    host: Arc<Host>,
    /// How many bytes of entries usually stay behind a snapshot.
    keep_bytes: u64,
    compaction: JoinSet<()>,
    /// Whether the logs may have changed since they were measured.
    is_stale: bool,
    turn: u32,
    any_step: Arc<AtomicBool>,
    /// The version of the catalog and the number of replicas at the last tick.
    seen: (u64, usize),
}

impl Upkeep {
    pub(super) fn new(host: Arc<Host>, factory: &Factory) -> Self {
        Self {
            host,
            keep_bytes: factory.consensus.keep_bytes,
            compaction: JoinSet::new(),
            is_stale: true,
            turn: 0,
            any_step: Arc::clone(&factory.any_step),
            seen: (u64::MAX, 0),
        }
    }

    pub(super) fn tick(&mut self, stores: &GroupStores, failed: usize, is_damaged: bool) {
        self.turn = (self.turn + 1) % SLOW_TICKS;
        // The next write also lets the log rewrite a damaged segment.
        let has_worked = self.any_step.swap(false, Relaxed) || is_damaged;
        self.is_stale |= has_worked;
        self.host.has_worked.fetch_or(has_worked, Relaxed);
        let node = self.host.place.id.get().to_string();
        // Looking at thousands of idle replicas would cost more than they do.
        let seen = (self.host.catalog.version(), self.host.replicas().len());
        if std::mem::replace(&mut self.seen, seen) != seen || has_worked || self.turn == 0 {
            self.look_at_replicas(&node);
        }
        gauge!(GROUP_REPLICAS, "node" => node.clone(), "state" => "failed").set(failed as f64);
        gauge!(GROUPS, "node" => node.clone()).set(self.host.catalog.read(|it| it.groups.len()) as f64);
        let is_full = self.host.default.is_full();
        self.host.is_disk_full.store(is_full, Relaxed);
        while self.compaction.try_join_next().is_some() {}
        if self.compaction.is_empty() && (std::mem::take(&mut self.is_stale) || is_full) {
            let sizes = stores.sizes();
            gauge!(GROUP_LOG_BYTES, "node" => node)
                .set(sizes.iter().map(|(_, bytes)| *bytes as f64).sum::<f64>());
            let limit = self.host.options.max_log_bytes / if is_full { FULL_DIVISOR } else { 1 };
            self.compact(sizes, if is_damaged && self.turn == 0 { 0 } else { limit });
        }
    }

    fn look_at_replicas(&self, node: &str) {
        let (mut leading, mut following, mut leaderless, mut awake, mut misplaced) = (0, 0, 0, 0, Vec::new());
        for replica in self.host.replicas().values() {
            let shown = &replica.shown;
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
        *self.host.misplaced.lock().unwrap_or_else(PoisonError::into_inner) = misplaced;
        for (state, count) in [("leading", leading), ("following", following), ("leaderless", leaderless)] {
            gauge!(GROUP_REPLICAS, "node" => node.to_owned(), "state" => state).set(f64::from(count));
        }
        gauge!(GROUPS_AWAKE, "node" => node.to_owned()).set(f64::from(awake));
    }

    pub(super) async fn close(&mut self) {
        self.compaction.shutdown().await;
    }

    /// Takes snapshots of the groups with the longest logs, until the others have half of the limit.
    fn compact(&mut self, mut sizes: Vec<(u64, u64)>, limit: u64) {
        let mut total = sizes.iter().map(|(_, bytes)| bytes).sum::<u64>();
        if total <= limit {
            return;
        }
        sizes.sort_unstable_by_key(|(key, bytes)| (*bytes, *key));
        let mut longest = Vec::new();
        while let Some((key, bytes)) = sizes.pop().filter(|_| total > limit / 2) {
            total -= bytes;
            // Followers that are a little behind shouldn't need the snapshot, unless it would free too little then.
            let purges_all = limit == 0 || bytes <= self.keep_bytes.saturating_mul(2);
            longest
                .extend(self.host.replicas().get(&Key(key)).map(|replica| (Arc::clone(replica), purges_all)));
        }
        let timeout = self.host.election_timeout;
        self.compaction.spawn(async move {
            use futures_util::StreamExt as _;
            // A group whose application hangs must not keep the others from their turn.
            let each = async |(replica, purges_all)| {
                drop(tokio::time::timeout(timeout * 30, snapshot(replica, purges_all)).await);
            };
            futures_util::stream::iter(longest).for_each_concurrent(MAX_SNAPSHOTS, each).await;
        });
    }
}

async fn snapshot(replica: Arc<Replica>, purges_all: bool) {
    replica.shown.purges_all.store(purges_all, Relaxed);
    if let Err(error) = replica.handle.snapshot().await {
        tracing::warn!(group = replica.key.group(), %error, "cannot shorten the log of a group");
    }
}
