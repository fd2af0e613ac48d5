//! Transfers the leadership of this node's groups: before a clean stop, while the node can't store entries, and when
//! a leader is stalled or has a slow disk. Each goes to the best voter that would lead better, if there is one.
//!
//! The catalog isn't changed, so this needs no quorum of the default group. It may still name this node as a group's preferred leader, but no
//! leadership returns to a node that can't lead.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::join_all;
use synod_replica::internal::fitness::{Ability, Fitness};
use tokio::time::{Instant, sleep, timeout};

use super::compaction::LocalReplica;
use super::{DiskUpkeep, ReplicaSet, TICK};
use crate::base::message::health::{Cause, DEFAULT_GROUP};
use crate::replica::health::reports::Depth;

/// A stalled leader asks for a successor at least once a second.
const REPEATED_WITHIN: Duration = Duration::from_secs(2);

pub(super) async fn before_stop(upkeep: &DiskUpkeep, set: &ReplicaSet) {
    hand_over(upkeep, set, None, Depth::Quick, &|_| Some(Fitness::of(Ability::Nothing))).await;
}

pub(super) async fn while_unable(upkeep: &DiskUpkeep, set: &ReplicaSet) {
    let (mut was_unable, mut asked_at) = (false, None::<Instant>);
    loop {
        let has_resigned = tokio::select! {
            biased;
            () = set.resigned.notified() => true,
            () = upkeep.tick() => false,
        };
        // All replicas of a node share its disk.
        let cause = upkeep.group.changes.health.get().of(DEFAULT_GROUP).store;
        if cause.is_some() || has_resigned {
            // The first attempt doesn't wait for a node that hangs, and those that follow allow for a slow link.
            let is_repeated = has_resigned && asked_at.is_some_and(|at| at.elapsed() < REPEATED_WITHIN);
            let depth = if is_repeated { Depth::Patient } else { Depth::Quick };
            hand_over(upkeep, set, cause, depth, &|it| reason_to_leave(it, cause)).await;
            asked_at = Some(Instant::now());
            sleep(TICK).await;
        }
        if was_unable && cause.is_none() {
            (set.replicas)().iter().for_each(|it| it.stored.has_no_successor.store(false, Relaxed));
        }
        was_unable = cause.is_some();
    }
}

/// How well this replica leads, if it wants a successor.
fn reason_to_leave(replica: &LocalReplica, cause: Option<Cause>) -> Option<Fitness> {
    let has_resigned = replica.stored.wants_successor.swap(false, Relaxed);
    if has_resigned && replica.handle.status().stalled.is_some() {
        // A voter that doesn't answer may be stalled too, and would pass the leadership on.
        return Some(Fitness::of(Ability::Unknown));
    }
    let is_slow = has_resigned && replica.view.borrow().standing.has_slow_disk;
    let slow = is_slow.then_some(Fitness { has_fast_disk: false, ..Fitness::of(Ability::Writes) });
    cause.map(|_| Fitness::of(Ability::Reads)).or(slow)
}

/// `cause` says why the node can't store entries. A group that has no successor keeps its leader, and causes no delay.
///
/// All transfers begin at once, because this node refuses the writes of a group until its transfer is done. The failure of a node causes as many
/// elections at once.
async fn hand_over(
    upkeep: &DiskUpkeep,
    set: &ReplicaSet,
    cause: Option<Cause>,
    depth: Depth,
    own_fitness: &(dyn Fn(&LocalReplica) -> Option<Fitness> + Sync),
) {
    let (changes, node) = (&upkeep.group.changes, upkeep.group.identity.id);
    let replicas = (set.replicas)().into_iter().filter_map(|it| Some((own_fitness(&it)?, it)));
    let led = Vec::from_iter(replicas.filter(|(_, it)| it.leads()));
    let leaders = Vec::from_iter(
        led.iter().map(|(own, it)| (*own, changes.steer(it, (set.topology)(it.stored.group)))),
    );
    let nodes = leaders.iter().flat_map(|(_, it)| it.successor_nodes()).collect();
    // If all disks are slow, the others seem healthy between two of their syncs. And if every quorum has a slow disk, an election only adds syncs.
    let is_slow = cause == Some(Cause::SyncOverdue);
    let depth = if is_slow { Depth::Checkup { committed: 0 } } else { depth };
    let reports = changes.reports_on(led.iter().map(|(_, it)| it.stored.group).collect(), nodes, depth).await;
    let leaving = leaders.iter().filter(|(_, it)| !is_slow || it.have_quorum(&reports));
    let transfers = Vec::from_iter(
        leaving.filter_map(|(own, it)| Some(it.transfer(Some(it.successor(&reports, *own)?)))),
    );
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
    led.iter().for_each(|(_, it)| it.stored.has_no_successor.store(cause.is_some() && it.leads(), Relaxed));
}
