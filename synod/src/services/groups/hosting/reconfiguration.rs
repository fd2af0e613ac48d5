//! Lets the groups that this node leads follow the catalog: they change their members, and hand over to their preferred leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use synod_membership::configuration::{ChangeError, Configuration};
use synod_replica::internal::steps::Step;
use synod_replica::internal::view::Plan;
use synod_transport::ids::NodeId;
use tokio::time::{Instant, timeout};

use super::host::GroupHost;
use super::replica::GroupReplica;
use super::topology::topology;
use crate::base::error::OperationError;
use crate::base::message::health::Health;
use crate::replica::health::reports::Depth;
use crate::services::groups::catalog::{Assignment, CatalogEntry, Change, Key};
use crate::services::groups::info::ReplicaState;
use crate::services::groups::members::{goal, id};

/// How many groups a node reconfigures at a time.
const MAX_RUNNING: usize = 64;
/// Ticks per election timeout. Moving groups are tried at every tick, and misplaced leaders once per election timeout.
const TICKS: u32 = 8;
/// After how many election timeouts an attempt is given up, and a failed transfer is retried. A transfer blocks writes for up to one timeout.
const RETRY_TIMEOUTS: u32 = 8;
/// For how many election timeouts a new leader stays. Its predecessor may have left because of a slow disk. That
/// takes up to one timeout to reach its node's health, and a report may take half of one to arrive.
const TENURE_TIMEOUTS: u32 = 3;

/// The groups that are moving, according to the catalog.
pub(super) type Moving = Arc<Mutex<BTreeSet<Key>>>;

pub(super) async fn run(host: Arc<GroupHost>, moving: Moving) {
    let mut ticks = host.default.ticks.every(host.election_timeout / TICKS);
    // `waiting` says when each replica may be tried again whose attempt is running or has failed.
    let (mut running, mut waiting) = (FuturesUnordered::new(), BTreeMap::<Key, Instant>::new());
    let (mut due, mut tick, limit) = (BTreeSet::new(), 0, host.election_timeout * RETRY_TIMEOUTS);
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => {
                let now = Instant::now();
                waiting.retain(|_, until| *until > now);
                tick = (tick + 1) % TICKS;
                // A round must end before the next one begins. Otherwise the lowest keys could take all turns.
                if tick == 0 && due.is_empty() {
                    due.extend(host.misplaced.lock().unwrap_or_else(PoisonError::into_inner).iter().copied());
                }
                due.extend(moving.lock().unwrap_or_else(PoisonError::into_inner).iter().copied());
            }
            Some((key, may_retry)) = running.next() => if may_retry {
                waiting.remove(&key);
            }
        }
        while running.len() < MAX_RUNNING {
            let Some(key) = due.pop_first() else { break };
            let replica = host
                .replicas()
                .get(&key)
                .filter(|it| it.local.leads() && !waiting.contains_key(&key))
                .cloned();
            let Some(replica) = replica else { continue };
            waiting.insert(key, Instant::now() + limit);
            let host = &host;
            running.push(
                async move { (key, timeout(limit, reconfigure(host, &replica)).await.unwrap_or(true)) },
            );
        }
    }
}

/// Takes all steps that are possible now, and tells the catalog what is done. Returns false after a transfer that has failed.
async fn reconfigure(host: &GroupHost, replica: &GroupReplica) -> bool {
    let (group, changes) = (replica.key.group(), &host.default.changes);
    loop {
        let (record, topology) =
            host.catalog.read(|it| (it.groups.get(&group).cloned(), topology(host, it, group)));
        let Some(record) = record else { break };
        if replica.local.handle.status().stalled.is_some() {
            let leaving =
                Vec::from_iter(record.replicas.iter().filter(|it| !it.stays()).map(|it| id(it.member)));
            if !may_move_stalled(host, group, topology.nodes_of(&leaving)).await {
                break;
            }
        }
        let preferred = topology.nodes.get(&id(record.leader)).copied();
        let (steering, begun) = (changes.steer(&replica.local, topology), Instant::now());
        let outcome = match steering.plan(|_| Ok(goal(&record.replicas))) {
            Ok(Plan { based_on, step: Some(step), .. }) => match steering.take(based_on, step).await {
                Ok(()) => continue,
                // A node can't send to itself, so a new replica next to this one needs another leader.
                Err(OperationError::Refused(ChangeError::NotCaughtUp(new)))
                    if steering.topology.nodes.get(&new) == Some(&host.identity.id) =>
                {
                    steering.take(based_on, Step::Resign).await
                }
                failure => failure,
            },
            Ok(Plan { members, .. }) => {
                report(host, group, &record, &members).await;
                match should_lead(host, replica, &record, preferred).await {
                    true => steering.transfer(Some(id(record.leader))).await,
                    false => Ok(()),
                }
            }
            Err(error) => Err(error),
        };
        if let Err(error) = &outcome {
            tracing::debug!(group, "a move waits: {error}");
        }
        // A transfer that has timed out must not be retried at once. All other steps are refused quickly.
        return outcome != Err(OperationError::Busy) || begun.elapsed() < host.election_timeout;
    }
    true
}

/// A stalled leader must not remove the last replica that applies commands. But a group that is stalled by
/// full disks must be able to move to a node with room.
async fn may_move_stalled(host: &GroupHost, group: u64, mut leaving: BTreeSet<NodeId>) -> bool {
    if !host.default.space.is_full(host.default.store.0) {
        return false;
    }
    leaving.retain(|node| host.is_connected(node.get()));
    let reports = host.default.changes.reports(leaving.clone(), Depth::Recent).await;
    leaving.iter().all(|node| reports.of(*node, group).is_some_and(|it| it.apply.is_some()))
}

async fn report(host: &GroupHost, group: u64, record: &CatalogEntry, members: &Configuration) {
    let done = |it: &Assignment| match (it.state, Key::new(group, it.member)) {
        (ReplicaState::Joining, key) if members.votes(id(it.member)) => Some(Change::Promoted(key)),
        (ReplicaState::Leaving, key) if members.is_retired(id(it.member)) => Some(Change::Removed(key)),
        _ => None,
    };
    let changes: Vec<_> = record.replicas.iter().filter_map(done).collect();
    if !changes.is_empty() {
        host.report(changes).await;
    }
}

/// Whether the preferred leader, which is on `node`, should take over from `replica` now.
async fn should_lead(
    host: &GroupHost,
    replica: &GroupReplica,
    record: &CatalogEntry,
    node: Option<NodeId>,
) -> bool {
    let changes = &host.default.changes;
    // Check the priorities again: the catalog may be out of date, or come from a release that knows no priorities.
    let node = node.filter(|it| host.is_connected(it.get()) && changes.priorities.policy().permits(*it));
    let is_ready = record.replicas.iter().all(Assignment::stays)
        && replica.elected_at.borrow().elapsed() >= host.election_timeout * TENURE_TIMEOUTS
        && replica.local.view.borrow().caught_up().contains(&id(record.leader));
    let Some(node) = node.filter(|_| is_ready) else { return false };
    // All groups share a recent report, so that they don't each ask a node that can't lead.
    let group = replica.key.group();
    if !changes.reports([node].into(), Depth::Recent).await.of(node, group).is_some_and(Health::leads_well) {
        return false;
    }
    let health = changes.reports_on([group].into(), [node].into(), Depth::Quick).await.of(node, group);
    health.is_some_and(|it| {
        it.leads_well() && replica.local.view.borrow().is_ready(id(record.leader), it.fitness())
    })
}
