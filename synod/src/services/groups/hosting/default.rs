//! What the other groups need from the default group.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use synod_membership::configuration::Configuration;
use synod_mux::Multiplexer;
use synod_tcp::Peers;
use synod_transport::ids::NodeId;

use crate::net::rpc::Response;
use crate::replica::group::DefaultReplica;
use crate::services::builtin::Command;
use crate::services::groups::catalog::Change;
use crate::services::shared_log::SharedLog;

/// This node's replica of the default group. The errors of its methods are responses for the client.
#[derive(Clone)]
pub(super) struct DefaultGroup(pub(super) Arc<SharedLog>);

impl Deref for DefaultGroup {
    type Target = DefaultReplica;

    fn deref(&self) -> &DefaultReplica {
        &self.0.group
    }
}

impl DefaultGroup {
    /// Whether this node's disk is full.
    pub(super) fn is_full(&self) -> bool {
        self.space.is_full_here.load(Relaxed)
    }

    /// Returns once the node has finished joining.
    pub(super) async fn joined(&self) {
        // The wait can't fail, because the group owns the sender.
        drop(self.is_joined.subscribe().wait_for(|is_joined| *is_joined).await);
    }

    /// Commits changes to the catalog, and returns once this node has applied them.
    pub(super) async fn change(&self, changes: Vec<Change>) -> Result<(), Response> {
        self.0.propose(&Command::Catalog(changes)).await.map(drop)
    }

    /// Like `change`, but fails unless this node still leads in `term`. In a later term, another leader may have decided otherwise meanwhile.
    pub(super) async fn change_in(&self, term: u64, changes: Vec<Change>) -> Result<(), Response> {
        if self.require_leader()? != term {
            return Err(Response::NotDone("the leader has changed".to_owned()));
        }
        self.change(changes).await
    }

    /// Keeps the multiplexer and its transport connected to the members, until the node stops.
    pub(super) async fn connect(&self, peers: &Peers, mux: &Multiplexer) {
        let changed = |members: &Configuration| {
            let others = || members.iter().filter(|(id, _)| *id != self.identity.id);
            others().for_each(|(id, member)| peers.expect_store(id, member.store.0));
            // Remove no peers while there are no voters: a node that has just joined knows only itself.
            let is_gone = |id: &NodeId| members.is_retired(*id) && !members.incoming().is_empty();
            peers.list().into_keys().filter(is_gone).for_each(|id| peers.remove(id));
            mux.set_peers(Vec::from_iter(others().map(|(id, _)| id)));
        };
        self.changes.follow_members(peers, changed).await;
    }
}
