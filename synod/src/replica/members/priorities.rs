//! Which nodes are preferred as leaders. All groups on a node share this knowledge, and [`super::preference`] keeps it up to date.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::membership::preference::{Health, Preference};
use synod_membership::configuration::Configuration;
use synod_transport::ids::{Incarnation, NodeId};
use synod_transport::time::Instant;
use tokio::sync::Notify;

use crate::base::message::program::Candidacy;
use crate::base::options::NodeOptions;
use crate::net::rpc::Response;

/// This node's priority, and what it knows about those of the others.
pub(crate) struct Priorities {
    pub(in crate::replica) own: u32,
    /// Whether the catalog of groups marks this node as draining.
    pub(crate) is_draining: AtomicBool,
    /// Notified when a member turns out to have a priority.
    pub(super) discovered: Notify,
    policy: Mutex<Preference>,
    origin: tokio::time::Instant,
}

impl Priorities {
    pub(in crate::replica) fn new(id: NodeId, own: u32, options: &NodeOptions) -> Self {
        Self {
            own,
            is_draining: false.into(),
            discovered: Notify::new(),
            policy: Mutex::new(Preference::new(id, options.consensus.election_timeout)),
            origin: tokio::time::Instant::now(),
        }
    }

    pub(crate) fn policy(&self) -> MutexGuard<'_, Preference> {
        self.policy.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins to poll a member whose description has a priority.
    pub(in crate::replica) fn discover(&self, id: NodeId, response: &Response) {
        let Response::Description(peer) = response else { return };
        if peer.candidacy.is_some() && !self.policy().candidates().any(|(known, _)| known == id) {
            self.note(id, peer.candidacy, 0);
            self.discovered.notify_one();
        }
    }

    /// Records a member's answer to a poll. The member counts as lagging unless it has applied the entry `expected`.
    pub(in crate::replica) fn note(&self, id: NodeId, candidacy: Option<Candidacy>, expected: u64) {
        let Candidacy { priority, incarnation, can_lead, applied } = candidacy.unwrap_or_default();
        let health = match (can_lead, applied >= expected) {
            (true, true) => Health::Healthy,
            (true, false) => Health::Lagging,
            (false, _) => Health::Unhealthy,
        };
        self.policy().answered(self.now(), id, Incarnation::new(incarnation), priority, health);
    }

    /// The voters with the highest priority, healthy or not.
    pub(in crate::replica) fn most_preferred(&self, members: &Configuration) -> Vec<u64> {
        let voters: Vec<_> = self.policy().candidates().filter(|(id, _)| members.votes(*id)).collect();
        let highest = voters.iter().map(|(_, priority)| *priority).max();
        voters.iter().filter(|(_, priority)| Some(*priority) == highest).map(|(id, _)| id.get()).collect()
    }

    pub(in crate::replica) fn is_draining(&self) -> bool {
        self.is_draining.load(Relaxed)
    }

    pub(in crate::replica) fn now(&self) -> Instant {
        Instant::ZERO.plus(self.origin.elapsed())
    }
}
