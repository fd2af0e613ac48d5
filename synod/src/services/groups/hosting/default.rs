//! What the other groups need from the default group.

use std::net::SocketAddr;
use std::sync::Arc;

use synod_membership::configuration::Configuration;
use synod_tcp::Peers;
use synod_transport::ids::NodeId;

use crate::net::rpc::Response;
use crate::replica::connected::point_to;
use crate::services::builtin::Command;
use crate::services::groups::catalog::Change;
use crate::services::shared_log::SharedLog;

/// Each error is the response for the caller.
#[derive(Clone)]
pub(super) struct DefaultGroup(pub(super) Arc<SharedLog>);

impl DefaultGroup {
    pub(super) fn members(&self) -> Configuration {
        self.0.group.members()
    }

    /// Where a node is, and its name.
    pub(super) fn locate(&self, node: u64) -> Option<(SocketAddr, Option<String>)> {
        self.0.group.changes.locate(NodeId::new(node))
    }

    pub(super) fn require_leader(&self) -> Result<u64, Response> {
        self.0.group.require_leader()
    }

    /// Whether this node's disk is full.
    pub(super) fn is_full(&self) -> bool {
        self.0.group.space.is_full(self.0.group.store.0)
    }

    /// Returns once this node's catalog has every change that was committed before the call.
    pub(super) async fn catch_up(&self) -> Result<(), Response> {
        self.0.group.catch_up().await
    }

    /// Returns once the node has finished joining.
    pub(super) async fn joined(&self) {
        // The group owns the sender.
        drop(self.0.group.is_joined.subscribe().wait_for(|is_joined| *is_joined).await);
    }

    /// Says why the node isn't ready, if it isn't.
    pub(super) fn set_unready(&self, why: Option<String>) {
        self.0.group.unready.send_replace(why);
    }

    /// Returns once this node's catalog has the changes.
    pub(super) async fn change(&self, changes: Vec<Change>) -> Result<(), Response> {
        self.0.propose(&Command::Catalog(changes)).await.map(drop)
    }

    /// For changes that were decided in this term. In a later one, another leader may have decided otherwise meanwhile.
    pub(super) async fn change_in(&self, term: u64, changes: Vec<Change>) -> Result<(), Response> {
        if self.require_leader()? != term {
            return Err(Response::NotDone("the leader has changed".to_owned()));
        }
        self.change(changes).await
    }

    /// Stops the node.
    pub(super) async fn end(&self, reason: String) {
        self.0.group.end(reason).await;
    }

    /// Keeps a transport connected to the members, and tells `connected` the others, until the node stops.
    pub(super) async fn connect(&self, peers: &Peers, connected: &(dyn Fn(Vec<NodeId>) + Sync)) {
        let (changes, own) = (&self.0.group.changes, self.0.group.place.id);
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
