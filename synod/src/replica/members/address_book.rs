//! What only the default group does with its members: it tells the network where they are, and shows them to the autopilot.

use std::net::SocketAddr;

use crate::membership::autopilot::Action;
use synod_tcp::Peers;
use synod_transport::ids::NodeId;
use tokio::sync::watch;

use super::autopilot::Autopilot;
use crate::replica::assembly::observed::{Observation, Observer, Trigger};

pub(in crate::replica) struct AddressBook {
    own: NodeId,
    peers: Peers,
    /// The members that the network knows. Some may have left.
    known: Vec<NodeId>,
    autopilot: Option<Autopilot>,
    advice: watch::Sender<Vec<Action>>,
}

impl AddressBook {
    pub(in crate::replica) fn new(
        own: NodeId,
        peers: Peers,
        autopilot: Option<Autopilot>,
        advice: watch::Sender<Vec<Action>>,
    ) -> Self {
        Self { own, peers, known: Vec::new(), autopilot, advice }
    }
}

impl Observer for AddressBook {
    fn observe(&mut self, seen: &Observation<'_>) {
        let (_, members) = seen.history.latest();
        if seen.has_new_members {
            for (id, member) in members.iter().filter(|(id, _)| *id != self.own) {
                point_to(&self.peers, id, member.address);
                self.peers.expect_store(id, member.store.0);
            }
            self.known.retain(|id| members.get(*id).is_none());
            self.known.extend(members.ids().ids());
        }
        // Disconnect removed members only once the removal is committed. Until then, a removed member may still be the leader.
        if seen.standing.is_committed && self.known.len() > members.ids().len() {
            let known = std::mem::replace(&mut self.known, members.ids().ids().to_vec());
            known.into_iter().filter(|id| members.get(*id).is_none()).for_each(|id| self.peers.remove(id));
        }
        if let (Some(autopilot), Trigger::Timer(now)) = (&mut self.autopilot, seen.trigger) {
            let advice = autopilot.advise(now, seen.history, seen.standing.situation);
            self.advice.send_if_modified(|known| std::mem::replace(known, advice) != *known);
        }
    }
}

/// Tells the network where a member is.
pub(crate) fn point_to(peers: &Peers, id: NodeId, address: SocketAddr) {
    // A restored snapshot has port 0 as a placeholder for its node. Keep the address that the node's connection has announced.
    if address.port() == 0 {
        return;
    }
    if let Err(error) = peers.set(id, address) {
        tracing::warn!("member {id} can't be reached: {error}");
    }
}
