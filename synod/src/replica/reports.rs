//! What nodes have said about their health, and whether a set of voters can take writes.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use synod_transport::ids::NodeId;
use tokio::time::Instant;

use crate::base::message::health::{Cause, Health, NodeHealth};
use crate::base::quorum::is_majority;
use crate::net::rpc::Router;

/// How a node is asked.
#[derive(Clone, Copy)]
pub(crate) enum Depth {
    /// An answer from the last election timeout is enough.
    Recent,
    /// It must answer within half an election timeout.
    Quick,
    /// It may take as long as a checkup, as on a slow link.
    Patient,
    /// It must probe its files, make a durable write, and have this entry of the default group.
    Checkup { committed: u64 },
}

#[derive(Clone, Default)]
pub(super) struct Report {
    pub(super) health: NodeHealth,
    /// The members to which it has no connection.
    pub(super) unreached: Vec<NodeId>,
}

/// The reports of the nodes that have answered.
pub(crate) struct Reports(pub(super) BTreeMap<NodeId, Report>);

/// Why a set of voters can't take writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Shortfall {
    #[error("too few of the others answer")]
    Silent,
    #[error("on node {0}, {1}")]
    Unhealthy(NodeId, Cause),
    #[error("the others can't reach each other")]
    Split,
}

impl Reports {
    /// `None` if the node is down or stopping.
    pub(crate) fn of(&self, node: NodeId, group: u64) -> Option<Health> {
        self.0.get(&node).map(|it| it.health.of(group))
    }

    /// The same reports, as if no node had this problem.
    pub(super) fn without(&self, cause: Cause) -> Self {
        let mut reports = self.0.clone();
        for report in reports.values_mut() {
            report.health.causes.remove(&cause);
        }
        Self(reports)
    }

    /// Checks that the replicas on these nodes include a majority of all `voters` that can store entries. Returns their nodes.
    pub(super) fn storing(
        &self,
        group: u64,
        nodes: &[NodeId],
        voters: usize,
    ) -> Result<Vec<NodeId>, Shortfall> {
        let answers = || nodes.iter().filter_map(|node| Some((*node, self.of(*node, group)?.store)));
        if !is_majority(answers().count(), voters) {
            return Err(Shortfall::Silent);
        }
        let able = Vec::from_iter(answers().filter(|(_, cause)| cause.is_none()).map(|(node, _)| node));
        let unable = answers().find_map(|(node, cause)| Some(Shortfall::Unhealthy(node, cause?)));
        unable.filter(|_| !is_majority(able.len(), voters)).map_or(Ok(able), Err)
    }

    /// A node among these that a majority would need, although it commits nothing. One with a full disk still commits changes of the members.
    pub(super) fn blocking(&self, nodes: &[NodeId], voters: usize) -> Option<Shortfall> {
        let answers = || nodes.iter().filter_map(|node| Some((*node, &self.0.get(node)?.health.causes)));
        let blocked = Vec::from_iter(answers().filter_map(|(node, causes)| {
            let cause =
                [Cause::SyncOverdue, Cause::WriteFailed].into_iter().find(|it| causes.contains(it))?;
            Some(Shortfall::Unhealthy(node, cause))
        }));
        blocked.first().copied().filter(|_| !is_majority(answers().count() - blocked.len(), voters))
    }

    /// Also checks that one of them could lead that majority.
    pub(crate) fn can_elect(&self, group: u64, nodes: &[NodeId], voters: usize) -> Result<(), Shortfall> {
        let able = self.storing(group, nodes, voters)?;
        let misses = |from: &NodeId, to: &NodeId| self.0.get(from).is_none_or(|it| it.unreached.contains(to));
        let followers =
            |leader: &NodeId| able.iter().filter(|it| !misses(leader, it) && !misses(it, leader)).count();
        if able.iter().any(|it| is_majority(followers(it), voters)) { Ok(()) } else { Err(Shortfall::Split) }
    }
}

/// When each member was last asked, and what it has said.
type Latest = BTreeMap<NodeId, (Instant, Option<Report>)>;

/// The connections over which a node asks for reports, and the latest ones.
pub(crate) struct Poller {
    pub(super) router: Router,
    pub(super) election_timeout: Duration,
    latest: Mutex<Latest>,
}

impl Poller {
    pub(crate) fn new(router: Router, election_timeout: Duration) -> Self {
        Self { router, election_timeout, latest: Mutex::default() }
    }

    pub(super) fn recent(&self) -> MutexGuard<'_, Latest> {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        latest.retain(|_, (at, _)| at.elapsed() < self.election_timeout);
        latest
    }
}
