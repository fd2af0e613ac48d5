//! The rules that Raft and Multi-Paxos have in common: how entries and snapshots reach a log, and when entries are committed.
//!
//! The protocols differ in how a node becomes the leader, in how they read, and in their messages. So nothing here builds a message or
//! knows a role. A [`Replica`] is the log of any node, and [`Followers`] is what a leader knows about the other logs. Sections and figures are
//! those of the Raft paper.
//!
//! This module is public only for `synod-raft` and `synod-paxos`, and may change in any release.

mod followers;
mod log;
mod questions;
mod snapshots;

use crate::ids::NodeId;
use crate::quorum::{ConfigurationHistory, QuorumSystem, Situation};

pub use followers::{Followers, Part};
pub use log::{Merged, Replica};
pub use questions::Questions;
pub use snapshots::Received;

/// The candidate with the next id after `own`, or else the lowest. If several nodes resign in turn, this
/// rotation reaches every candidate.
pub fn next_leader(own: NodeId, candidates: impl IntoIterator<Item = NodeId>) -> Option<NodeId> {
    candidates.into_iter().filter(|id| *id != own).min_by_key(|id| (*id < own, *id))
}

impl<H: ConfigurationHistory> Replica<H> {
    /// The live, caught-up voter to which a resigning leader transfers its leadership.
    pub fn next_leader(&self, now: &Situation) -> Option<NodeId> {
        let ready = now.live.and(now.caught_up).and(self.history.quorum().voters());
        next_leader(now.leader, ready.slots().filter_map(|slot| self.history.members().id(slot)))
    }

    /// Whether this node has no vote in the latest configuration.
    pub fn is_learner(&self, id: NodeId) -> bool {
        self.history.members().slot(id).is_none_or(|slot| !self.history.quorum().voters().contains(slot))
    }
}
