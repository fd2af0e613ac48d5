//! Transfers the leadership of every group that this node leads, before a clean stop and while the node can't store entries.
//!
//! The catalog isn't changed, so this needs no quorum of the default group. It may still name this node as a group's preferred leader, but no
//! leadership returns to a node that can't lead.

use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::join_all;
use synod_transport::ids::NodeId;
use tokio::time::{sleep, timeout};

use super::compaction::LocalReplica;
use super::{DiskUpkeep, ReplicaSet, TICK};
use crate::base::message::health::{Cause, DEFAULT_GROUP, Health};
use crate::replica::reports::Depth;
use crate::replica::steering::Steering;

pub(super) async fn while_unable(upkeep: &DiskUpkeep, set: &ReplicaSet) {
    let mut was_unable = false;
    loop {
        upkeep.tick().await;
        // All replicas of a node share its disk.
        let cause = upkeep.group.changes.health.get().of(DEFAULT_GROUP).store;
        if cause.is_some() {
            hand_over(upkeep, set, cause).await;
            sleep(TICK).await;
        } else if was_unable {
            (set.replicas)().iter().for_each(|it| it.stored.has_no_successor.store(false, Relaxed));
        }
        was_unable = cause.is_some();
    }
}

/// Without a `cause`, the node is stopping. A group that has no successor keeps its leader, and causes no delay.
///
/// All transfers begin at once, because this node refuses the writes of a group until its transfer is done. The failure of a node causes as many
/// elections at once.
pub(super) async fn hand_over(upkeep: &DiskUpkeep, set: &ReplicaSet, cause: Option<Cause>) {
    let (changes, node) = (&upkeep.group.changes, upkeep.group.identity.id);
    let mut led = (set.replicas)();
    led.retain(LocalReplica::leads);
    let leaders = Vec::from_iter(led.iter().map(|it| changes.steer(it, (set.seats)(it.stored.group))));
    let nodes = leaders.iter().flat_map(|it| it.seats.nodes_of::<Vec<_>>(&it.seats.successors)).collect();
    // If all disks are slow, the others seem healthy between two of their syncs. And if every quorum has a slow disk, an election only adds syncs.
    let is_slow = cause == Some(Cause::SyncOverdue);
    let reports =
        changes.reports(nodes, if is_slow { Depth::Checkup { committed: 0 } } else { Depth::Quick }).await;
    let leaving = leaders.iter().filter(|it| !is_slow || it.have_quorum(&reports));
    // All requests about members and groups wait for the default group, so a stopping leader also tries a voter that lags or answers late.
    let last_resort = |it: &Steering<'_>| {
        let may_lead = |id: &NodeId| {
            changes.peers.reached(*id).is_some()
                && reports.of(*id, DEFAULT_GROUP).is_none_or(Health::can_lead)
        };
        it.seats
            .successors
            .iter()
            .copied()
            .find(may_lead)
            .filter(|_| cause.is_none() && it.replica.stored.group == DEFAULT_GROUP)
    };
    let successor = |it: &Steering<'_>| it.successor(&reports, cause.is_none()).or_else(|| last_resort(it));
    let transfers = Vec::from_iter(leaving.filter_map(|it| Some(it.transfer(Some(successor(it)?)))));
    if let Some(cause) = cause.filter(|_| !transfers.is_empty()) {
        tracing::warn!(%node, groups = transfers.len(), "handing over the leadership, because {cause}");
    }
    match timeout(upkeep.group.election_timeout, join_all(transfers)).await {
        Ok(outcomes) => {
            for error in outcomes.into_iter().filter_map(Result::err) {
                tracing::debug!("nobody has taken over the leadership: {error}");
            }
        }
        Err(_) => tracing::warn!(%node, "some groups haven't transferred their leadership in time"),
    }
    led.iter().for_each(|it| it.stored.has_no_successor.store(it.leads(), Relaxed));
}
