//! The safety check of a cluster: which groups can't do without a node? `Redundancy.tla` specifies it.
//!
//! Any node can answer that. It asks all members for their [inventories](inventory), combines them with its catalog into a [census], and passes
//! each group to [`crate::membership::redundancy`]. Removals, the operator's "may I stop this node?", readiness, placement and the metrics all
//! use this one source, so they can't disagree.
//!
//! The catalog alone shows only the planned placement, and not a crashed or half-moved replica. Asking also
//! needs no new log format. Each step of a removal runs the check, so no caller can skip it.
//!
//! For the autopilot, and for a node that rejoins after losing its data, other nodes that are down count as
//! lost. If a group then needs the node to be removed, that node loses its vote in the default group, but
//! stays a member.

pub(crate) mod census;
pub(crate) mod inventory;
mod need;
pub(crate) mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::join_all;
use synod_membership::configuration::Configuration;
use synod_transport::ids::{NodeId, Position};
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio::time::{Instant, sleep, timeout};

use super::groups::catalog::Catalog;
use super::groups::mirror::Mirror;
use crate::base::environment::Environment;
use crate::base::error::OperationError;
use crate::base::message::health::DEFAULT_GROUP;
use crate::base::metrics::{GROUPS_DIVERGED, UNDER_REPLICATED, WITHOUT_QUORUM};
use crate::net::rpc::{Request, Response, Router};
use crate::replica::group::DefaultReplica;
use crate::replica::group::launch::StartedReplica;
use crate::replica::health::reports::{Depth, Shortfall};
use crate::replica::members::changes::{Guard, Removal};
use census::{Assumption, Census};
use inventory::{Inventory, LocalInventory};
use need::{Need, Reason};
use survey::Survey;

/// How many election timeouts pass between two surveys while all groups are well.
const SURVEY_TIMEOUTS: u32 = 3;

/// The inventories of the nodes that have answered, by node id.
type Answers = BTreeMap<u64, Inventory>;

pub(crate) struct Surveyor {
    pub(crate) local: Arc<LocalInventory>,
    /// Held while replicas are placed or a node is removed, so that no replica goes to a node that has just passed the check.
    pub(crate) placing: Arc<Mutex<()>>,
    group: Arc<DefaultReplica>,
    catalog: Arc<Mirror>,
    router: Router,
    environment: Environment,
    /// What the latest survey was made from. The mutex is held during a survey.
    sources: Mutex<Sources>,
    latest: watch::Sender<Option<Arc<Survey>>>,
}

#[derive(Default)]
struct Sources {
    /// The versions of the catalog and of the default group's configuration.
    versions: Option<(u64, Position)>,
    answers: Answers,
    superseded: BTreeSet<u64>,
}

impl Surveyor {
    /// Creates the node's surveyor, which checks every removal of a member from then on. `former` are the node's ids before a repair.
    pub(crate) fn install(node: &StartedReplica, catalog: Arc<Mirror>, former: &[NodeId]) -> Arc<Self> {
        let group = Arc::clone(&node.group);
        let former = former.iter().map(|id| id.get()).collect();
        let surveyor = Arc::new(Self {
            local: Arc::new(LocalInventory::new(group.incarnation.get(), former)),
            placing: Arc::default(),
            router: node.router(Vec::new()),
            group,
            catalog,
            environment: node.environment.clone(),
            sources: Mutex::default(),
            latest: watch::Sender::new(None),
        });
        node.group.changes.guard.get_or_init(|| Arc::<Self>::downgrade(&surveyor));
        surveyor
    }

    /// Surveys the groups while this node leads, for the next plan and for the metrics. Any other node only keeps the gauges
    /// without a value, because a recorder may be installed after the start.
    pub(crate) async fn watch(self: Arc<Self>) {
        loop {
            let survey = match self.group.require_leader() {
                Ok(_) if self.local.get().host.is_some() => self.survey().await.ok(),
                _ => None,
            };
            self.set_gauges(survey.as_deref());
            let is_well = survey.is_some_and(|it| it.troubled.is_empty());
            self.group
                .ticks
                .next(self.group.election_timeout * if is_well { SURVEY_TIMEOUTS } else { 1 })
                .await;
        }
    }

    pub(crate) fn set_gauges(&self, survey: Option<&Survey>) {
        let counts = survey.map(Survey::report).map(|it| [it.under_replicated, it.without_quorum]);
        let values = counts.map_or([f64::NAN; 2], |counts| counts.map(|count| count as f64));
        for (name, value) in [UNDER_REPLICATED, WITHOUT_QUORUM].into_iter().zip(values) {
            metrics::gauge!(name, "node" => self.group.identity.id.get().to_string()).set(value);
        }
        // This gives the gauge a value before the first comparison of states, and keeps a later one.
        metrics::gauge!(GROUPS_DIVERGED, "node" => self.group.identity.id.get().to_string()).increment(0);
    }

    /// The last survey that anybody has asked for.
    pub(crate) fn latest(&self) -> Option<Arc<Survey>> {
        self.latest.borrow().clone()
    }

    /// Surveys all groups, with every change of the catalog that was committed before the call. The error is the response for the client.
    pub(crate) async fn survey(&self) -> Result<Arc<Survey>, Response> {
        self.group.catch_up().await?;
        let mut known = self.sources.lock().await;
        let (changes, versions) =
            (&self.group.changes, Some((self.catalog.version(), self.group.changes.version())));
        let (catalog, members) = (self.catalog.read(Catalog::clone), changes.members());
        let answers = self.ask_all(&members, &known.answers).await;
        let is_running = |id: NodeId| answers.contains_key(&id.get());
        let stand_ins = |id| {
            Vec::from_iter(
                changes
                    .stand_ins(&members, id)
                    .into_iter()
                    .filter(|it| is_running(id) && !members.votes(*it)),
            )
        };
        let superseded = members
            .iter()
            .flat_map(|(id, _)| [changes.predecessors(&members, id), stand_ins(id)].concat())
            .map(NodeId::get);
        let sources = Sources { superseded: superseded.collect(), versions, answers };
        let before = self.latest();
        // Reuse the last survey if its sources are unchanged, so that an idle cluster doesn't examine each group again.
        if let Some(before) = before.clone().filter(|_| sources.is_same_as(&known)) {
            return Ok(before);
        }
        let census = Census::new(catalog, members, sources.answers.clone(), sources.superseded.clone());
        let now = Instant::now();
        let survey =
            Arc::new(self.environment.blocking(move || Survey::new(census, before.as_deref(), now)).await);
        *known = sources;
        self.latest.send_replace(Some(Arc::clone(&survey)));
        Ok(survey)
    }

    /// Answers [`Request::Inventory`].
    pub(super) fn inventory(&self, node: u64, known: Option<u64>) -> Response {
        if node != self.group.identity.id.get() {
            return Response::NotDone(format!("this is node {}", self.group.identity.id));
        }
        Response::cbor(
            Some(self.local.with_health(self.group.changes.health.get()))
                .filter(|it| Some(it.version) != known),
        )
    }

    /// Answers [`Request::CanStop`]. The nodes may be wiped next, so this assumes that they never return.
    pub(super) async fn can_stop(&self, nodes: Vec<u64>) -> Result<Response, Response> {
        // Only the leader knows of a removal that has passed the check.
        self.group.require_leader()?;
        let _placing = self.placing.lock().await;
        let (survey, members) = (self.survey().await?, self.group.members());
        let nodes: Vec<_> = nodes.into_iter().map(NodeId::new).collect();
        if let Some(unknown) = nodes.iter().find(|id| members.get(**id).is_none()) {
            return Err(Response::Refused(format!("node {unknown} is not a member")));
        }
        if survey.census.default_group_needs(&nodes) {
            return Err(Need::new(None, &nodes, Reason::Quorum).into());
        }
        require_applying_voter(&survey.census, &nodes)?;
        require_unneeded(&survey.census, &nodes, Assumption::Pessimistic)?;
        self.require_health(&survey.census, &nodes).await.map(|()| Response::Done(Bytes::new()))
    }

    /// Gives all members a checkup. No group may do worse without the nodes, and they must be able to return.
    async fn require_health(&self, census: &Census, nodes: &[NodeId]) -> Result<(), Response> {
        let depth = Depth::Checkup { committed: self.group.handle.status().commit_index.get() };
        let ask =
            || self.group.changes.reports(self.group.members().iter().map(|(id, _)| id).collect(), depth);
        let mut reports = ask().await;
        if let Some((_, Shortfall::Split)) = census.shortfall(nodes, &reports) {
            // A node that has just started may not be connected to all others yet.
            sleep(self.group.election_timeout).await;
            reports = ask().await;
        }
        if let Some((group, shortfall)) = census.shortfall(nodes, &reports) {
            return Err(Need::new(group, nodes, Reason::Writes(shortfall)).into());
        }
        // This comes last, because only the operator knows which files the next start will read.
        match nodes.iter().find_map(|it| Some((it, reports.of(*it, DEFAULT_GROUP)?.restart?))) {
            Some((node, cause)) => Err(Response::Refused(format!(
                "on node {node}, {cause}. All groups can do without it, so if its configuration now names \
                 other, working files, restart the node anyway"
            ))),
            None => Ok(()),
        }
    }

    /// Refuses a drain if only stalled voters of a group would remain. They would pass the leadership around instead of serving.
    pub(crate) async fn can_drain(&self, node: u64, is_removed_next: bool) -> Result<(), Response> {
        let (survey, nodes) = (self.survey().await?, [NodeId::new(node)]);
        if is_removed_next {
            require_applying_voter(&survey.census, &nodes)?;
        }
        match survey.census.group_that_stalls_without(&nodes) {
            Some(name) => Err(Need::new([name], &nodes, Reason::OthersStalled).into()),
            None => Ok(()),
        }
    }

    async fn ask_all(&self, members: &Configuration, known: &Answers) -> Answers {
        let asked = members.iter().map(async |(id, _)| Some((id.get(), self.ask(id, known).await?)));
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Asks a node for its inventory. `None` if it doesn't answer.
    async fn ask(&self, id: NodeId, known: &Answers) -> Option<Inventory> {
        if id == self.group.identity.id {
            return Some(self.local.with_health(self.group.changes.health.get()));
        }
        self.group.changes.peers.reached(id)?;
        let (known, target) = (known.get(&id.get()).cloned(), self.group.changes.target(id)?);
        let request = Request::Inventory { node: id.get(), known: known.as_ref().map(|it| it.version) };
        match timeout(self.group.election_timeout, self.router.request_to(&target, request)).await.ok()? {
            Response::Done(reply) => minicbor_serde::from_slice::<Option<Inventory>>(&reply)
                .inspect_err(|error| tracing::warn!(%error, "cannot read the inventory of node {id}"))
                .ok()?
                .or(known),
            _ => None,
        }
    }
}

#[async_trait]
impl Guard for Surveyor {
    async fn permit(&self, node: NodeId, removal: Removal) -> Result<OwnedMutexGuard<()>, OperationError> {
        let permit = Arc::clone(&self.placing).lock_owned().await;
        if removal == Removal::Forced {
            return Ok(permit);
        }
        // Check that a voter remains that applies commands. This leader is one, unless it is stalled or removes itself.
        if node == self.group.identity.id || self.group.own_stall().is_some() {
            let members = self.group.members();
            let answers = self.ask_all(&members, &Answers::new()).await;
            let census = Census::new(Catalog::default(), members, answers, BTreeSet::new());
            require_applying_voter(&census, &[node])?;
        }
        // Skip the survey in a cluster without groups, because a survey waits for the default group's application.
        if self.local.get().host.is_none() && self.catalog.read(|it| it.groups.is_empty()) {
            return Ok(permit);
        }
        let survey = self.survey().await.map_err(|_| OperationError::Busy)?;
        // Removing a superseded member counts as automatic, although its successor sends the same request as an operator.
        let is_automatic = removal == Removal::Automatic || survey.census.is_superseded(node);
        let assumption = if is_automatic { Assumption::Pessimistic } else { Assumption::Optimistic };
        require_unneeded(&survey.census, &[node], assumption)?;
        Ok(permit)
    }
}

impl Sources {
    fn is_same_as(&self, other: &Self) -> bool {
        let versions = |it: &Self| Vec::from_iter(it.answers.iter().map(|(node, it)| (*node, it.version)));
        (self.versions, &self.superseded, versions(self))
            == (other.versions, &other.superseded, versions(other))
    }
}

fn require_applying_voter(census: &Census, nodes: &[NodeId]) -> Result<(), Need> {
    if census.default_group_stalls_without(nodes) {
        Err(Need::new(None, nodes, Reason::OthersStalled))
    } else {
        Ok(())
    }
}

fn require_unneeded(census: &Census, nodes: &[NodeId], assumption: Assumption) -> Result<(), Need> {
    let groups = census.groups_that_need(nodes, assumption);
    if groups.is_empty() { Ok(()) } else { Err(Need::new(groups, nodes, Reason::QuorumOrCopy)) }
}
