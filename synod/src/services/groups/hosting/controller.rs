//! Decides where replicas go, while this node leads the default group. It only changes the catalog: the groups' leaders move the replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::membership::placement::{self, Placement, PlacementError, State, Step};
use crate::membership::preference::Rank;
use crate::membership::redundancy::Condition;
use synod_membership::configuration::Configuration;
use synod_transport::ids::NodeId;
use tokio::sync::{mpsc, oneshot};

use super::host::GroupHost;
use crate::base::error::groups::GroupError;
use crate::base::message::health::DEFAULT_GROUP;
use crate::base::quorum::is_majority;
use crate::net::rpc::Response;
use crate::replica::health::reports::Depth;
use crate::services::groups::catalog::{self, Assignment, Catalog, CatalogEntry, Change, Definition, Key};
use crate::services::groups::info::ReplicaState;
use crate::services::redundancy::survey::Trouble;

/// How many groups are created in one log entry, and how many other changes are made.
const MAX_CHANGES: usize = 256;
/// How many leaders a node gains or loses in one round.
const LEADS_PER_NODE: usize = 64;
/// Leaders stay assigned to a node that is silent for less than this many election timeouts, as during a restart.
const DOWN_TIMEOUTS: u32 = 3;
/// A move that has made no progress for this many election timeouts counts as stalled, so that another move can start.
const STALL_TIMEOUTS: u32 = 30;

/// A request for a new group.
pub(super) struct Creation {
    pub(super) definition: Definition,
    /// How many replicas it may begin with.
    pub(super) founders: RangeInclusive<usize>,
    pub(super) done: oneshot::Sender<Result<Result<(), GroupError>, Response>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Availability {
    HasQuorum,
    /// The group has a quorum, but its move makes no progress.
    Stalled,
    NoQuorum,
}

/// Creates groups and rebalances replicas. One task makes all decisions, so that each sees the loads that the previous one has left.
pub(super) async fn run(host: Arc<GroupHost>, mut creations: mpsc::Receiver<Creation>) {
    let (mut ticks, mut batch, mut settled) =
        (host.default.ticks.every(host.election_timeout / 4), Vec::new(), None);
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => {
                let inputs = host.default.require_leader().is_ok().then(|| (host.catalog.version(), host.default.members(), host.catalog.read(|it| nodes(&host, it)), availabilities(&host)));
                // Planning takes time for each group, so an idle cluster must not repeat it.
                if inputs.is_some() && inputs != settled && !rebalance(&host).await {
                    settled = inputs;
                }
            }
            count = creations.recv_many(&mut batch, MAX_CHANGES) => match count {
                0 => return,
                _ => create(&host, std::mem::take(&mut batch)).await,
            }
        }
    }
}

pub(super) fn is_overdue(host: &GroupHost, trouble: &Trouble) -> bool {
    trouble.moved_at.is_some_and(|at| at.elapsed() > host.election_timeout * STALL_TIMEOUTS)
}

/// What the last survey says about the groups that are under-replicated or moving.
fn availabilities(host: &GroupHost) -> BTreeMap<u64, Availability> {
    let Some(survey) = host.surveyor.latest() else { return BTreeMap::new() };
    let availability = |it: &Trouble| match it.condition {
        Condition::Available if it.is_blocked || is_overdue(host, it) => Availability::Stalled,
        Condition::Available => Availability::HasQuorum,
        _ => Availability::NoQuorum,
    };
    survey.troubled.iter().map(|(id, it)| (*id, availability(it))).collect()
}

async fn create(host: &GroupHost, batch: Vec<Creation>) {
    let _placing = host.surveyor.placing.lock().await;
    let catalog = host.catalog.read(Catalog::clone);
    let nodes = with_health(host, &catalog).await;
    let (mut placement, mut changes, mut waiting) = (Placement::new(nodes), Vec::new(), Vec::new());
    for Creation { definition, founders, done } in batch {
        let (least, founders) = founders.into_inner();
        let placed = match placement.place(founders) {
            Err(PlacementError::TooFewNodes { up, .. }) if up >= least => placement.place(up),
            placed => placed,
        };
        let refusal = match placed {
            Ok(hosts) => {
                changes
                    .push(Change::Create { definition, hosts: hosts.into_iter().map(NodeId::get).collect() });
                waiting.push(done);
                continue;
            }
            // A node that has just joined may not have offered its disk yet.
            Err(error) if catalog.hosts.len() < host.default.members().ids().len().min(founders) => {
                Err(Response::NotDone(format!("{error}; not all nodes host groups yet")))
            }
            Err(PlacementError::TooFewNodes { wanted, up }) => {
                Ok(Err(GroupError::TooFewNodes { wanted, available: up }))
            }
            Err(_) => Ok(Err(GroupError::Full)),
        };
        // The caller may have gone.
        drop(done.send(refusal));
    }
    if !changes.is_empty() {
        let outcome = host.default.change(changes).await;
        waiting.into_iter().for_each(|done| drop(done.send(outcome.clone().map(Ok))));
    }
}

/// Like [`nodes`], but a minority that can't store entries counts as full. A move needs no such check, because its new replica must catch up first.
async fn with_health(host: &GroupHost, catalog: &Catalog) -> Vec<placement::Node> {
    let (mut nodes, ids) = (nodes(host, catalog), || catalog.hosts.values().map(|it| it.offer.node));
    let asked = ids().filter(|id| *id == host.identity.id.get() || host.is_connected(*id));
    let reports = host.default.changes.reports(asked.map(NodeId::new).collect(), Depth::Recent).await;
    let can_store = |id| reports.of(NodeId::new(id), DEFAULT_GROUP).is_none_or(|it| it.store.is_none());
    let up = nodes.iter_mut().zip(ids()).filter(|(node, _)| node.state == State::Up);
    let (able, unable): (Vec<_>, Vec<_>) = up.partition(|(_, id)| can_store(*id));
    if is_majority(able.len(), catalog.hosts.len()) {
        unable.into_iter().for_each(|(node, _)| node.state = State::Full);
    }
    nodes
}

/// Plans moves of replicas and leaders, and commits them to the catalog. Returns whether there was anything to do.
async fn rebalance(host: &GroupHost) -> bool {
    let _placing = host.surveyor.placing.lock().await;
    let (catalog, availabilities) = (host.catalog.read(Catalog::clone), availabilities(host));
    let (nodes, records, max_moves) = (nodes(host, &catalog), catalog.groups.clone(), host.options.max_moves);
    let plan = move || {
        let groups = records.iter().map(|(id, record)| (*id, record, availabilities.get(id).copied()));
        let groups = describe_all(groups, &nodes);
        Placement::new(nodes).plan(&groups, max_moves, LEADS_PER_NODE)
    };
    let steps = host.environment.blocking(plan).await;
    let members = host.default.members();
    let gone =
        catalog.hosts.iter().filter(|(_, it)| it.all == 0 && members.is_retired(NodeId::new(it.offer.node)));
    let changes = steps.iter().filter_map(|step| change_for(&catalog, step));
    let changes: Vec<_> = changes.chain(gone.map(|(id, _)| Change::Forget { host: *id })).collect();
    for changes in changes.chunks(MAX_CHANGES) {
        if let Err(response) = host.default.change(changes.to_vec()).await {
            tracing::debug!("the replicas aren't rebalanced: {response}");
            break;
        }
    }
    !changes.is_empty()
}

fn rank(host: &GroupHost, known: &catalog::HostRecord) -> Rank {
    host.default.changes.priorities.policy().rank(NodeId::new(known.offer.node))
}

fn state(host: &GroupHost, members: &Configuration, id: u64, known: &catalog::HostRecord) -> State {
    let (node, is_draining) = (known.offer.node, known.is_draining);
    // Check this first: a node measures a peer's silence from its own start, so a repaired node's former id would seem to be up.
    if host.surveyor.latest().is_some_and(|it| it.census.is_abandoned(id)) {
        return State::Lost;
    }
    match host.silence(node).filter(|_| !members.is_retired(NodeId::new(node))) {
        Some(silence) if silence < host.election_timeout * DOWN_TIMEOUTS => match is_draining {
            true => State::Draining,
            false if known.offer.is_full => State::Full,
            false => State::Up,
        },
        Some(silence) if silence < host.options.replace_after && !is_draining => State::Down,
        _ => State::Lost,
    }
}

/// Describes the catalog's hosts for placement, which identifies a node by the id of its shared log.
pub(super) fn nodes(host: &GroupHost, catalog: &Catalog) -> Vec<placement::Node> {
    let members = host.default.members();
    let size = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
    let node = |(id, known): (&u64, &catalog::HostRecord)| {
        let mut node = placement::Node::new(NodeId::new(*id));
        (node.zone, node.capacity) = (known.offer.zone.clone(), size(known.offer.capacity));
        (node.replicas, node.leaders) = (size(known.staying), size(known.leaders));
        (node.state, node.rank) = (state(host, &members, *id, known), rank(host, known));
        let member = NodeId::new(known.offer.node);
        node.is_optional =
            host.is_optional(&members, member) || awaits_volume(host, catalog, &members, member);
        node
    };
    catalog.hosts.iter().map(node).collect()
}

/// Whether a group has lost its majority with this node's former data. The operator will mount that volume again if it exists, which hides
/// whatever the node has stored meanwhile.
fn awaits_volume(host: &GroupHost, catalog: &Catalog, members: &Configuration, node: NodeId) -> bool {
    let is_needed = |old: NodeId| {
        catalog.groups.values().any(|group| {
            let others = group.replicas.iter().filter(|it| catalog.node_of(it) != Some(old.get())).count();
            others < group.replicas.len() && !is_majority(others, group.replicas.len())
        })
    };
    host.default.changes.predecessors(members, node).into_iter().any(is_needed)
}

/// The node of a replica, as placement sees it. A damaged replica gets an unknown id, so it counts as lost, and its own node may replace it.
fn place_of(replica: &Assignment) -> NodeId {
    NodeId::new(if replica.state == ReplicaState::Damaged { replica.member.into() } else { replica.host })
}

/// Describes groups for placement. Those without a quorum are left out: they can't change their members, and would only block other moves.
pub(super) fn describe_all<'a>(
    groups: impl IntoIterator<Item = (u64, &'a CatalogEntry, Option<Availability>)>,
    nodes: &[placement::Node],
) -> Vec<placement::Group> {
    let alive: BTreeSet<_> = nodes.iter().filter(|it| it.state != State::Lost).map(|it| it.id).collect();
    let each = |(id, record, availability): (u64, &CatalogEntry, Option<Availability>)| {
        let mut group = describe(id, record, &alive);
        (group.has_majority, group.is_stalled) =
            (availability.is_some(), availability == Some(Availability::Stalled));
        (!record.replicas.is_empty() && availability != Some(Availability::NoQuorum)).then_some(group)
    };
    groups.into_iter().filter_map(each).collect()
}

fn describe(id: u64, record: &CatalogEntry, alive: &BTreeSet<NodeId>) -> placement::Group {
    let with = |stays: bool| record.replicas.iter().filter(|it| it.stays() == stays).map(place_of).collect();
    let mut group = placement::Group::new(id, with(true));
    (group.wanted, group.leaving, group.is_moving) =
        (record.definition.replicas.into(), with(false), record.is_moving());
    group.leader = record.replica(record.leader).map_or(group.leader, place_of);
    // If the target of a move is lost, its source may be the only node that can take a new replica.
    let survivors = group.replicas.iter().filter(|node| alive.contains(node)).count();
    if survivors < group.replicas.len() && is_majority(survivors, group.replicas.len()) {
        group.leaving.clear();
    }
    group
}

fn change_for(catalog: &Catalog, step: &Step) -> Option<Change> {
    let member = |group: u64, node: NodeId| {
        let replicas = &catalog.groups.get(&group)?.replicas;
        replicas.iter().find(|it| it.stays() && place_of(it) == node).map(|it| it.member)
    };
    Some(match *step {
        Step::Move { group, from, to } => {
            Change::Add { group, host: to.get(), replaces: Some(member(group, from)?) }
        }
        Step::Add { group, to } => Change::Add { group, host: to.get(), replaces: None },
        Step::Lead { group, node } => Change::Lead(Key::new(group, member(group, node)?)),
    })
}
