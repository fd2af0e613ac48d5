//! What the other groups need from the default group, whatever its application.

use std::net::SocketAddr;

use async_trait::async_trait;
use synod_membership::configuration::Configuration;
use synod_node::Consistency;
use synod_tcp::Peers;
use synod_transport::ids::NodeId;

use crate::builtin::Command;
use crate::groups::catalog::Change;
use crate::node::connected::point_to;
use crate::node::shared_log::SharedLog;
use crate::rpc::Response;

/// Each error is the response for the caller.
#[async_trait]
pub(super) trait DefaultGroup: Send + Sync {
    fn members(&self) -> Configuration;

    /// Where a node is, and its name.
    fn locate(&self, node: u64) -> Option<(SocketAddr, Option<String>)>;

    fn require_leader(&self) -> Result<u64, Response>;

    /// Whether this node's disk is full.
    fn is_full(&self) -> bool;

    /// Returns once this node's catalog has every change that was committed before the call.
    async fn catch_up(&self) -> Result<(), Response>;

    /// Returns once this node's catalog has the changes.
    async fn change(&self, changes: Vec<Change>) -> Result<(), Response>;

    /// Stops the node.
    async fn end(&self, reason: String);

    /// Keeps a transport connected to the members, and tells `connected` the others, until the node stops.
    async fn connect(&self, peers: &Peers, connected: &(dyn Fn(Vec<NodeId>) + Sync));
}

#[async_trait]
impl DefaultGroup for SharedLog {
    fn members(&self) -> Configuration {
        self.group.members()
    }

    fn locate(&self, node: u64) -> Option<(SocketAddr, Option<String>)> {
        self.group.changes.locate(NodeId::new(node))
    }

    fn require_leader(&self) -> Result<u64, Response> {
        self.group.require_leader()
    }

    fn is_full(&self) -> bool {
        self.group.space.is_full(self.group.store.0)
    }

    async fn catch_up(&self) -> Result<(), Response> {
        self.group
            .handle
            .read(Consistency::Linearizable, |_| ())
            .await
            .map_err(|error| self.group.unread(error))
    }

    async fn change(&self, changes: Vec<Change>) -> Result<(), Response> {
        self.propose(&Command::Catalog(changes)).await.map(drop)
    }

    async fn end(&self, reason: String) {
        self.group.end(reason).await;
    }

    async fn connect(&self, peers: &Peers, connected: &(dyn Fn(Vec<NodeId>) + Sync)) {
        let (changes, own) = (&self.group.changes, self.group.place.id);
        let follow_members = async {
            loop {
                let (version, members) = (changes.version(), changes.members());
                let others = || members.iter().filter(|(id, _)| *id != own);
                for (id, member) in others() {
                    point_to(peers, id, member.address);
                    peers.expect_store(id, member.store.0);
                }
                // A node that has just joined knows only itself.
                let is_gone = |id: &NodeId| members.is_retired(*id) && !members.incoming().is_empty();
                peers.list().into_keys().filter(is_gone).for_each(|id| peers.remove(id));
                connected(others().map(|(id, _)| id).collect());
                let Some(()) = changes.changed(version).await else { return };
            }
        };
        tokio::join!(biased; follow_members, changes.follow_names(peers));
    }
}
