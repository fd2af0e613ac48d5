//! What a node reports through the `metrics` facade.
//!
//! Events are recorded when they happen, once per batch: see [`meter`]. Gauges are sampled here. No handle is kept, so a recorder can be installed
//! at any time. The facade can't remove a gauge, so one that has no value any more is NaN.

pub(crate) mod meter;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use metrics::{Label, counter, gauge};
use synod_transport::ids::{LogIndex, NodeId};

use super::group::DefaultReplica;
use crate::base::message::health::Cause;
use crate::base::metrics::{
    APPLIED_INDEX, COMMIT_INDEX, DIVERGED, FOLLOWER_LAG, HAS_LEADER, IS_LEADER, LEADER_CHANGES, PROBLEM,
    REBUILDS, SNAPSHOT_BYTES, SNAPSHOTS, SNAPSHOTS_FAILING, STALLED, TERM, describe,
};
use crate::storage::record::NodeIdentity;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// How often the descriptions of the metrics are registered again. They cost more than a sample, and don't change.
const SLOW_INTERVAL: Duration = Duration::from_secs(5);

/// The labels of one node.
pub(crate) fn labels(identity: NodeIdentity) -> Vec<Label> {
    let label = |key, value: String| Label::new(key, Arc::<str>::from(value));
    vec![
        label("cluster_id", format!("{:x}", identity.cluster.0)),
        label("node", identity.id.get().to_string()),
    ]
}

/// Samples the gauges until this future is dropped.
pub(super) async fn sample(group: Arc<DefaultReplica>) {
    let mut gauges = Gauges { labels: labels(group.identity), followers: Vec::new() };
    let fast = async {
        loop {
            gauges.set(&group);
            group.ticks.next(SAMPLE_INTERVAL).await;
        }
    };
    let descriptions = async {
        loop {
            describe();
            group.ticks.next(SLOW_INTERVAL).await;
        }
    };
    tokio::join!(fast, descriptions);
}

/// By how many entries each member trails the longest log.
///
/// The commit index would be a worse reference: it is newer than `matched`, so under load, every follower would seem to lag.
pub(crate) fn lag(matched: &BTreeMap<NodeId, LogIndex>) -> BTreeMap<NodeId, u64> {
    let longest = matched.values().max().map_or(0, |index| index.get());
    matched.iter().map(|(id, index)| (*id, longest - index.get())).collect()
}

/// Resets all gauges when it is dropped.
struct Gauges {
    labels: Vec<Label>,
    /// The followers whose lag gauge has a value.
    followers: Vec<NodeId>,
}

impl Gauges {
    fn set(&mut self, group: &DefaultReplica) {
        let health = group.changes.health.get();
        self.set_problems(|cause| f64::from(health.causes.contains(cause)));
        let status = group.status.borrow().clone();
        let is_leader = DefaultReplica::leading_term(&status).is_some();
        for (name, value) in [
            (HAS_LEADER, f64::from(status.leader.is_some() && !status.stopped)),
            (IS_LEADER, f64::from(is_leader)),
            (STALLED, f64::from(!health.stalled.is_empty())),
            (TERM, status.term.get() as f64),
            (COMMIT_INDEX, status.commit_index.get() as f64),
            (APPLIED_INDEX, status.applied_index.get() as f64),
        ] {
            gauge!(name, self.labels.clone()).set(value);
        }
        // Without a first sample of zero, `increase` would miss the first event.
        for name in [LEADER_CHANGES, REBUILDS, SNAPSHOTS, SNAPSHOT_BYTES] {
            counter!(name, self.labels.clone()).increment(0);
        }
        let mut lag = if is_leader { lag(&group.changes.progress()) } else { BTreeMap::new() };
        lag.remove(&status.id);
        self.set_lag(&lag);
    }

    fn set_problems(&self, value: impl Fn(&Cause) -> f64) {
        for (cause, label) in &Cause::LABELS {
            gauge!(PROBLEM, [self.labels.as_slice(), &[Label::new("cause", *label)]].concat())
                .set(value(cause));
        }
    }

    fn set_lag(&mut self, lag: &BTreeMap<NodeId, u64>) {
        let gone = self.followers.iter().filter(|id| !lag.contains_key(id)).map(|id| (id, f64::NAN));
        for (id, value) in gone.chain(lag.iter().map(|(id, entries)| (id, *entries as f64))) {
            let mut labels = self.labels.clone();
            labels.push(Label::new("peer", id.get().to_string()));
            gauge!(FOLLOWER_LAG, labels).set(value);
        }
        self.followers = lag.keys().copied().collect();
    }
}

impl Drop for Gauges {
    fn drop(&mut self) {
        self.set_lag(&BTreeMap::new());
        self.set_problems(|_| f64::NAN);
        for name in [HAS_LEADER, IS_LEADER] {
            gauge!(name, self.labels.clone()).set(0);
        }
        for name in [TERM, COMMIT_INDEX, APPLIED_INDEX, STALLED, DIVERGED, SNAPSHOTS_FAILING] {
            gauge!(name, self.labels.clone()).set(f64::NAN);
        }
    }
}
