//! How a node with empty stores becomes a member: see `spec/Enrolment.tla`.
//!
//! A cluster first asks the node for the id of its stores, then lists that id in its roster, and only then
//! invites the node. A node takes one invitation, and only for its own stores. So a log never mixes two
//! histories, and a node that has lost its log never votes as the member that it was.

use std::sync::Arc;

use synod_transport::ids::NodeId;

use super::message::{Invitation, Presence, Request};
use super::queue::lock;
use super::roster::{Contact, Contacts, FIRST, Roster};
use super::shared::Node;
use super::stamp::{Cluster, Identity};

impl Node {
    /// Creates the cluster if all founders are waiting, and this is the first. Otherwise says what is missing.
    pub(super) async fn bootstrap(self: &Arc<Self>, has_listened: bool) -> Result<(), String> {
        let (founders, store) = (self.options.founders(), self.identity().store);
        // A lone founder has nobody to ask, so it goes by the calls of a cluster in which it may have been a member.
        if founders.len() == 1 && (!has_listened || self.state().mistaken_for.is_some()) {
            return Err("this node listens for a cluster that has a member at its address".to_owned());
        }
        let mut contacts = Contacts::new();
        for (id, address) in (1..).map(NodeId::new).zip(&founders) {
            let store =
                if **address == self.options.address { store } else { self.founder_at(address).await? };
            contacts.insert(id, Contact { store, address: String::clone(address) });
        }
        let cluster = Cluster::new(self.random());
        let roster = Roster::of_voters(cluster, contacts).map_err(|error| error.to_string())?;
        if let Some(first) = founders.first().filter(|it| ***it != self.options.address) {
            return Err(format!("{first:?} hasn't reached all founders"));
        }
        let identity = Identity { cluster, store, id: NodeId::new(1) };
        self.accept(Invitation { identity, founders: Some(roster) }).await;
        Ok(())
    }

    async fn founder_at(&self, address: &str) -> Result<u64, String> {
        let presence = self.ask(address, &Request::Probe).await?;
        self.check_peer(address, &presence)?;
        if presence.identity.is_member() {
            return Err(format!(
                "{address:?} already belongs to {:?}, which has to invite or add this node",
                presence.identity.cluster.id()
            ));
        }
        if presence.founders_hash != self.founders_hash {
            return Err(format!("{address:?} has another list of founders"));
        }
        Ok(presence.identity.store)
    }

    /// Fails unless this node and the one at `address` could be in one cluster.
    pub(super) fn check_peer(&self, address: &str, presence: &Presence) -> Result<(), String> {
        if presence.address != address {
            return Err(format!(
                "the node at {address:?} has the address {:?} in its options",
                presence.address
            ));
        }
        if presence.protocol != self.protocol {
            return Err(format!("{address:?} runs {:?}, and not {:?}", presence.protocol, self.protocol));
        }
        Ok(())
    }

    /// Fails unless the node that has answered is this member. Invites it if it is still waiting.
    pub(super) async fn recognise(
        &self,
        member: Identity,
        address: &str,
        mut presence: Presence,
    ) -> Result<Presence, String> {
        if !presence.identity.is_member() && presence.identity.store == member.store {
            let invitation = self.invitation(member).ok_or("the members are changing")?;
            presence = self.ask(address, &Request::Invite(invitation)).await?;
        }
        let (id, found) = (member.id, presence.identity);
        if !found.is_member() {
            return Err(format!(
                "{address:?} has lost the stores of member {id}; remove it, and add the node"
            ));
        }
        if found != member {
            let cluster = found.cluster.id();
            return Err(format!(
                "{address:?} is member {} of {cluster:?}, and not our member {id}",
                found.id
            ));
        }
        self.check_peer(address, &presence).map(|()| presence)
    }

    /// `None` while another leader could still give the id to another node.
    fn invitation(&self, identity: Identity) -> Option<Invitation> {
        let state = self.state();
        let roster = state.peers.roster.as_ref()?;
        let is_listed = roster.contacts.get(&identity.id)?.store == identity.store;
        let founders = (state.peers.at == FIRST).then(|| roster.clone());
        let is_final = founders.is_some() || state.view.as_ref()?.standing.is_committed;
        (is_listed && is_final).then_some(Invitation { identity, founders })
    }

    /// Becomes a member, unless this node is one or the invitation is for other stores.
    pub(super) async fn accept(self: &Arc<Self>, invitation: Invitation) {
        if invitation.identity.store != self.identity().store || !invitation.identity.is_member() {
            return;
        }
        self.run_blocking(|node| {
            let mut launch = lock(&node.launch);
            launch.take().map_or(Ok(()), |launch| launch(node, Some(invitation)))
        })
        .await;
    }
}
