//! What [`http`](crate::http) finds out about a node.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use synod_node::{Consistency, ReadError};
use synod_transport::ids::{LogIndex, NodeId};
use tokio::time::timeout;

use super::running::RunningNode;
use crate::base::retry::Retry;
use crate::net::rpc::{NodeStatus, Request, Response, Rpc};
use crate::replica::erased::AppType;
use crate::replica::group::Group;
use crate::replica::lifecycle::Gate;
use crate::replica::metrics::lag;
use crate::services::locks::LockPage;
use crate::services::shared_log::SharedLog;

/// How long a read or a request to the leader may take.
const TIMEOUT: Duration = Duration::from_secs(1);
/// How many holders of locks are listed.
const MAX_LOCKS: usize = 100;

/// Looks at a node without keeping it running. All errors are sentences for an operator.
pub(crate) struct Health {
    group: Weak<Group>,
    app: AppType,
    cluster: Weak<dyn Rpc>,
    gate: Arc<Gate>,
}

/// What the status page shows.
pub(crate) struct Report {
    pub(crate) status: NodeStatus,
    pub(crate) members: Vec<MemberReport>,
    /// From this node's own state, so they are there without a quorum.
    pub(crate) locks: Result<LockPage, String>,
}

pub(crate) struct MemberReport {
    pub(crate) id: u64,
    pub(crate) address: String,
    pub(crate) votes: bool,
    pub(crate) is_connected: bool,
    /// Only a leader knows it.
    pub(crate) lag: Option<u64>,
}

impl Health {
    pub(crate) fn new(node: &RunningNode, app: AppType) -> Self {
        let (group, cluster) = (Arc::downgrade(&node.group), Arc::downgrade(&node.link.rpc));
        Self { group, app, cluster, gate: Arc::clone(&node.lifecycle.gate) }
    }

    pub(crate) fn is_running(&self) -> Result<(), String> {
        self.running().map(drop)
    }

    /// Everything that readiness needs, except for a read.
    pub(crate) fn is_serving(&self) -> Result<(), String> {
        let group = self.running()?;
        self.gate.enter().map_err(|_| "the node is stopping")?;
        if !*group.is_joined.borrow() {
            return Err("the node is still joining the cluster".to_owned());
        }
        Ok(())
    }

    /// Makes a linearizable read. It needs a leader, a quorum, and a state that isn't far behind.
    pub(crate) async fn read(&self) -> Result<(), String> {
        let (group, mut retry) = (self.running()?, Retry::within(TIMEOUT));
        let failure = loop {
            match retry.attempt(group.handle.read(Consistency::Linearizable, |_| ())).await {
                Some(Ok(())) => return Ok(()),
                Some(Err(ReadError::NotLeader { .. } | ReadError::Unavailable)) if retry.pause().await => {}
                Some(Err(error)) => break format!("a linearizable read has failed: {error}"),
                None => break format!("a linearizable read takes longer than {TIMEOUT:?}"),
            }
        };
        let has_leader = group.status.borrow().leader.is_some();
        Err(if has_leader { failure } else { "there is no leader; a quorum may be unreachable".to_owned() })
    }

    pub(crate) async fn report(&self) -> Result<Report, String> {
        let group = self.running()?;
        let log = SharedLog::new(Arc::clone(&group), self.app);
        let locks = timeout(TIMEOUT, log.read_locks(Consistency::Stale, |locks| locks.first_page(MAX_LOCKS)));
        let (locks, lag) = tokio::join!(locks, self.lag());
        let locks = match locks {
            Ok(locks) => locks.map_err(|response| response.to_string()),
            Err(_) => Err("the application is busy".to_owned()),
        };
        let members = group.members();
        let members = members.iter().map(|(id, member)| MemberReport {
            id: id.get(),
            address: group.changes.names.of(member.store).unwrap_or_else(|| member.address.to_string()),
            votes: members.votes(id),
            is_connected: group.changes.peers.reached(id).is_some(),
            lag: lag.as_ref().and_then(|lag| lag.get(&id).copied()),
        });
        Ok(Report { status: group.node_status(), members: members.collect(), locks })
    }

    /// Asks the leader. `None` if none answers.
    async fn lag(&self) -> Option<BTreeMap<NodeId, u64>> {
        let cluster = self.cluster.upgrade()?;
        let Ok(Response::Overview(overview)) = timeout(TIMEOUT, cluster.request(Request::Overview)).await
        else {
            return None;
        };
        Some(lag(&overview
            .members
            .iter()
            .map(|it| (NodeId::new(it.id), LogIndex::new(it.matched)))
            .collect()))
    }

    fn running(&self) -> Result<Arc<Group>, String> {
        let group = self.group.upgrade().ok_or("the node has stopped")?;
        let is_stopped = group.status.borrow().stopped;
        match group.failure() {
            Some(why) => Err(format!("the node has failed: {why}")),
            None if is_stopped => Err("the node has stopped".to_owned()),
            None => Ok(group),
        }
    }
}
