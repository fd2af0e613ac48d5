//! Reaches the other replicas of a group.

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::future::join_all;
use synod_transport::ids::NodeId;
use tokio::time::timeout;

use crate::base::message::ReplicaRequest;
use crate::net::rpc::{Request, Response, Router, Rpc, Target};
use crate::replica::group::DefaultReplica;

/// Lists the voters of a group: the id of each, and the node that it is on, if any.
pub(crate) type Voters = Box<dyn Fn() -> Vec<(NodeId, Option<NodeId>)> + Send + Sync>;

pub(super) struct Siblings {
    pub(super) node: Arc<DefaultReplica>,
    pub(super) router: Arc<Router>,
    /// `None` for the default group.
    pub(super) group: Option<u64>,
    /// This replica's id in its group.
    pub(super) own: NodeId,
    pub(super) voters: Voters,
}

/// The replica on one other node. Redirects aren't followed.
pub(super) struct Sibling {
    router: Arc<Router>,
    target: Target,
    group: Option<u64>,
}

impl Siblings {
    /// The ids of all voters, which may include this replica.
    pub(super) fn voters(&self) -> Vec<NodeId> {
        (self.voters)().into_iter().map(|(id, _)| id).collect()
    }

    /// The voter with this id, unless it is on this node or shares its node with another one. A node answers for only one of its replicas.
    pub(super) fn get(&self, id: NodeId) -> Option<Sibling> {
        let voters = (self.voters)();
        let node = voters.iter().find(|(voter, _)| *voter == id)?.1?;
        let is_alone = voters.iter().filter(|(_, it)| *it == Some(node)).count() == 1;
        let target = self.node.changes.target(node).filter(|_| is_alone && node != self.node.identity.id)?;
        Some(Sibling { router: Arc::clone(&self.router), target, group: self.group })
    }

    /// Asks these voters at once, and returns the responses that arrive in time.
    pub(super) async fn ask(&self, ids: Vec<NodeId>, request: ReplicaRequest) -> Vec<(NodeId, Response)> {
        let ask = async |id| {
            let response =
                timeout(self.node.election_timeout, self.get(id)?.request(Request::Replica(request))).await;
            Some((id, response.ok()?))
        };
        join_all(ids.into_iter().map(ask)).await.into_iter().flatten().collect()
    }
}

#[async_trait]
impl Rpc for Sibling {
    async fn request(&self, request: Request) -> Response {
        let request = match self.group {
            Some(group) => Request::InGroup(group, Box::new(request)),
            None => request,
        };
        self.router.request_to(&self.target, request).await
    }
}
