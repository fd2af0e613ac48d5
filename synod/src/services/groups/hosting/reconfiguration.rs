//! Lets the groups that this node leads follow the catalog: they change their members, and hand over to their preferred leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use synod_transport::ids::NodeId;
use synod_transport::replication::News;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use super::host::Host;
use super::replica::Replica;
use crate::net::rpc::{Request, Response};
use crate::services::groups::catalog::{Assignment, Change, Key};
use crate::services::groups::info::ReplicaState;
use crate::services::groups::steps::{Goal, id};

/// How many groups a node reconfigures at a time.
const MAX_RUNNING: usize = 64;
/// Ticks per election timeout. Moving groups are tried at every tick, and misplaced leaders once per election timeout.
const TICKS: u32 = 8;
/// After how many election timeouts an attempt is given up, and a failed transfer is retried. A transfer blocks writes for up to one timeout.
const RETRY_TIMEOUTS: u32 = 8;

/// The groups that are moving, according to the catalog.
pub(super) type Moving = Arc<Mutex<BTreeSet<Key>>>;

pub(super) async fn run(host: Arc<Host>, moving: Moving) {
    let mut ticks = interval(host.election_timeout / TICKS);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let fitness = Fitness::default();
    // `waiting` says when each replica may be tried again whose attempt is running or has failed.
    let (mut running, mut waiting) = (FuturesUnordered::new(), BTreeMap::<Key, Instant>::new());
    let (mut due, mut tick, limit) = (BTreeSet::new(), 0, host.election_timeout * RETRY_TIMEOUTS);
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => {
                let now = Instant::now();
                waiting.retain(|_, until| *until > now);
                due.extend(moving.lock().unwrap_or_else(PoisonError::into_inner).iter().copied());
                tick = (tick + 1) % TICKS;
                if tick == 0 {
                    due.extend(host.misplaced.lock().unwrap_or_else(PoisonError::into_inner).iter().copied());
                }
            }
            Some((key, may_retry)) = running.next() => if may_retry {
                waiting.remove(&key);
            }
        }
        while running.len() < MAX_RUNNING {
            let Some(key) = due.pop_first() else { break };
            let replica =
                host.replicas().get(&key).filter(|it| it.leads() && !waiting.contains_key(&key)).cloned();
            let Some(replica) = replica else { continue };
            waiting.insert(key, Instant::now() + limit);
            let (host, fitness) = (&host, &fitness);
            running.push(async move {
                (key, timeout(limit, reconfigure(host, fitness, &replica)).await.unwrap_or(true))
            });
        }
    }
}

/// Takes all steps that are possible now, and tells the catalog what is done. Returns false after a transfer that has failed.
async fn reconfigure(host: &Host, fitness: &Fitness, replica: &Replica) -> bool {
    let group = replica.key.group();
    // A stalled replica leads only for a moment, and might remove the last replica that applies commands.
    while replica.handle.status().stalled.is_none() {
        let preferred = host.catalog.read(|catalog| {
            let record = catalog.groups.get(&group)?;
            record.replica(record.leader).and_then(|it| catalog.node_of(it)).filter(|node| host.is_up(*node))
        });
        // Check the priorities again: the catalog may be out of date, or come from a release that knows no priorities.
        let is_permitted = |node: &u64| host.default.changes.priorities.policy().permits(NodeId::new(*node));
        let can_lead = match preferred.filter(is_permitted) {
            Some(node) => fitness.can_lead(host, node).await,
            None => false,
        };
        let goal = host.catalog.read(|catalog| {
            let record = catalog.groups.get(&group)?;
            let leader = can_lead.then_some(record.leader);
            (leader.is_some() || record.is_moving())
                .then(|| Goal { replicas: record.replicas.clone(), leader })
        });
        let Some(goal) = goal else { return true };
        let begun = Instant::now();
        let members = match replica.control.step(goal.clone()).await {
            Ok(News::Changed) => continue,
            Ok(News::Members { configuration, .. }) => configuration,
            // A slow failure was a leadership transfer, which must not be retried at once. All other steps fail quickly.
            Err(_) => return begun.elapsed() < host.election_timeout,
            Ok(_) => return true,
        };
        let done = |it: &Assignment| match (it.state, Key::new(group, it.member)) {
            (ReplicaState::Joining, key) if members.votes(id(it.member)) => Some(Change::Promoted(key)),
            (ReplicaState::Leaving, key) if members.is_retired(id(it.member)) => Some(Change::Removed(key)),
            _ => None,
        };
        let changes: Vec<_> = goal.replicas.iter().filter_map(done).collect();
        if !changes.is_empty() {
            host.report(changes).await;
        }
        break;
    }
    true
}

/// Caches whether each node can take over a leadership, and when it was asked.
#[derive(Default)]
struct Fitness(tokio::sync::Mutex<BTreeMap<u64, (bool, Instant)>>);

impl Fitness {
    /// Whether a node can take over a leadership. One that is stopping, or has a stalled replica or a full disk, would hand it back at once.
    ///
    /// Asks a node at most once per election timeout. A node that answers too slowly counts as fit.
    async fn can_lead(&self, host: &Host, node: u64) -> bool {
        let target =
            host.default.changes.target(NodeId::new(node)).filter(|_| node != host.identity.id.get());
        let Some(target) = target else { return true };
        if !host.is_connected(node) {
            return false;
        }
        let mut known = self.0.lock().await;
        known.retain(|_, (_, at)| at.elapsed() < host.election_timeout);
        if let Some((is_fit, _)) = known.get(&node) {
            return *is_fit;
        }
        let asked = timeout(host.election_timeout / 4, host.router.request_to(&target, Request::DESCRIBE));
        let is_fit = match asked.await {
            Ok(Response::Description(peer)) => !peer.is_stalled && !peer.is_full,
            Ok(Response::NotDone(_)) => false,
            _ => true,
        };
        known.insert(node, (is_fit, Instant::now()));
        is_fit
    }
}
