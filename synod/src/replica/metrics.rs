//! What a node reports through the `metrics` facade.
//!
//! Events are recorded when they happen, once per batch: see [`meter`]. Gauges are sampled here. No handle is kept, so a recorder can be installed
//! at any time. The facade can't remove a gauge, so one that has no value any more is NaN.

pub(crate) mod meter;
pub(crate) mod names;
mod slow_disk;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use metrics::{Label, counter, gauge};
use synod_transport::ids::{LogIndex, NodeId};
use tokio::time::sleep;

use super::group::Group;
use crate::base::environment::Environment;
use crate::base::os;
use crate::storage::record::SharedRecord;
use meter::Meter;
use names::{
    APPLIED_INDEX, COMMIT_INDEX, DISK_AVAILABLE, DISK_SIZE, FOLLOWER_LAG, HAS_LEADER, IS_LEADER,
    LEADER_CHANGES, SNAPSHOT_BYTES, SNAPSHOTS, TERM,
};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// For what costs more, and changes slowly.
const SLOW_INTERVAL: Duration = Duration::from_secs(5);

/// Sets the gauges until it is dropped.
pub(super) async fn sample(group: Arc<Group>, record: SharedRecord, environment: Environment) {
    let meter = Meter::new(group.place);
    let mut gauges = Gauges { meter: meter.clone(), followers: Vec::new() };
    let fast = async {
        loop {
            gauges.set(&group);
            sleep(SAMPLE_INTERVAL).await;
        }
    };
    let descriptions = async {
        loop {
            names::describe();
            sleep(SLOW_INTERVAL).await;
        }
    };
    // A disk that hangs doesn't delay the others.
    tokio::join!(fast, descriptions, sample_disk(&meter, &record, &environment));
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
    meter: Meter,
    /// Those whose lag has a value.
    followers: Vec<NodeId>,
}

impl Gauges {
    fn set(&mut self, group: &Group) {
        let status = group.status.borrow().clone();
        let is_leader = Group::leading_term(&status).is_some();
        for (name, value) in [
            (HAS_LEADER, f64::from(status.leader.is_some() && !status.stopped)),
            (IS_LEADER, f64::from(is_leader)),
            (TERM, status.term.get() as f64),
            (COMMIT_INDEX, status.commit_index.get() as f64),
            (APPLIED_INDEX, status.applied_index.get() as f64),
        ] {
            gauge!(name, self.meter.labels()).set(value);
        }
        // Without a first sample of zero, `increase` would miss the first event.
        for name in [LEADER_CHANGES, SNAPSHOTS, SNAPSHOT_BYTES] {
            counter!(name, self.meter.labels()).increment(0);
        }
        let mut lag = if is_leader { lag(&group.changes.progress()) } else { BTreeMap::new() };
        lag.remove(&status.id);
        self.set_lag(&lag);
    }

    fn set_lag(&mut self, lag: &BTreeMap<NodeId, u64>) {
        let gone = self.followers.iter().filter(|id| !lag.contains_key(id)).map(|id| (id, f64::NAN));
        for (id, value) in gone.chain(lag.iter().map(|(id, entries)| (id, *entries as f64))) {
            let mut labels = self.meter.labels();
            labels.push(Label::new("peer", id.get().to_string()));
            gauge!(FOLLOWER_LAG, labels).set(value);
        }
        self.followers = lag.keys().copied().collect();
    }
}

impl Drop for Gauges {
    fn drop(&mut self) {
        self.set_lag(&BTreeMap::new());
        for name in [HAS_LEADER, IS_LEADER] {
            gauge!(name, self.meter.labels()).set(0);
        }
        for name in [TERM, COMMIT_INDEX, APPLIED_INDEX, DISK_AVAILABLE, DISK_SIZE] {
            gauge!(name, self.meter.labels()).set(f64::NAN);
        }
    }
}

async fn sample_disk(meter: &Meter, record: &SharedRecord, environment: &Environment) {
    let data = match record.with(|record| Ok(record.sentinel.clone())).await {
        Ok(Some(data)) => data,
        Ok(None) => return,
        Err(error) => return tracing::warn!(%error, "cannot find the data directory"),
    };
    let mut has_failed = false;
    loop {
        let path = data.clone();
        let space = environment.blocking(move || os::space(&path)).await;
        if let Some(error) = space.as_ref().err().filter(|_| !has_failed) {
            tracing::warn!(%error, "cannot measure the disk space of {}", data.display());
        }
        has_failed = space.is_err();
        let bytes = space.map(|(available, size)| [available as f64, size as f64]);
        for (name, bytes) in [DISK_AVAILABLE, DISK_SIZE].into_iter().zip(bytes.unwrap_or([f64::NAN; 2])) {
            gauge!(name, meter.labels()).set(bytes);
        }
        sleep(SLOW_INTERVAL).await;
    }
}
