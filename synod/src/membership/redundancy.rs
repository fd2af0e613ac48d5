//! Says whether a consensus group can do without some nodes. `Redundancy.tla` specifies it.
//!
//! A group that has lost its quorum for good can't change its members, so nothing repairs it. Ask [`check`] before every step that takes a
//! node away, with the voters that the protocol really has. A group in a joint configuration, or about to get another one, has several sets
//! of voters, and each of them must pass.
//!
//! ```
//! use synod::membership::redundancy::{Condition, ReplicaHealth, check, condition};
//! use synod::transport::ids::NodeId;
//!
//! let [one, two, three] = [1, 2, 3].map(NodeId::new);
//! let voters = [(one, ReplicaHealth::Serving), (two, ReplicaHealth::Serving), (three, ReplicaHealth::Offline)];
//! assert_eq!(condition(&voters), Condition::Available);
//! assert_eq!(check(&voters, &[three]), Ok(()));
//! assert_eq!(check(&voters, &[one]), Err(Condition::Unavailable));
//! assert_eq!(check(&voters, &[one, three]), Err(Condition::QuorumLost));
//! ```

use synod_transport::ids::NodeId;
use synod_transport::quorum::{Majority, NodeSet, Phase, QuorumSystem as _, Verdict};

/// A configuration has room for this many voters.
const MAX_VOTERS: usize = 64;

/// What is known about a voter's replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ReplicaHealth {
    /// It runs.
    Serving,
    /// It doesn't run, but can return with its data.
    Offline,
    /// Its data is gone or damaged, or its node can't return.
    Lost,
}

/// The availability of a group. Worse conditions compare as smaller.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Condition {
    /// No good copy is left.
    Lost,
    /// Copies are left, but no quorum. They may lack acknowledged writes.
    QuorumLost,
    /// It has a quorum again once its offline replicas return.
    Unavailable,
    /// A quorum serves.
    Available,
}

/// The condition of a group with these voters, each with its node. A node may have several. More than 64 voters never have a quorum.
pub fn condition(voters: &[(NodeId, ReplicaHealth)]) -> Condition {
    condition_without(voters, &[])
}

/// Checks that a group with these voters is no worse off if the `leaving` nodes go away for good.
///
/// # Errors
/// The condition that the group would be in. A group that has already lost its quorum needs every copy, because any of them may be the
/// only one with the latest writes.
pub fn check(voters: &[(NodeId, ReplicaHealth)], leaving: &[NodeId]) -> Result<(), Condition> {
    let (before, after) = (condition(voters), condition_without(voters, leaving));
    let loses_copy =
        voters.iter().any(|(node, replica)| *replica != ReplicaHealth::Lost && leaving.contains(node));
    if after < before || (after == Condition::QuorumLost && loses_copy) { Err(after) } else { Ok(()) }
}

fn condition_without(voters: &[(NodeId, ReplicaHealth)], leaving: &[NodeId]) -> Condition {
    let (mut serving, mut intact) = (NodeSet::EMPTY, NodeSet::EMPTY);
    for (slot, (node, replica)) in voters.iter().enumerate().take(MAX_VOTERS) {
        if *replica != ReplicaHealth::Lost && !leaving.contains(node) {
            intact.insert(slot);
            if *replica == ReplicaHealth::Serving {
                serving.insert(slot);
            }
        }
    }
    let is_quorum = |nodes| {
        voters.len() <= MAX_VOTERS
            && Majority::new(NodeSet::first(voters.len())).verdict(Phase::Two, nodes, NodeSet::EMPTY)
                == Verdict::Won
    };
    if intact.is_empty() {
        Condition::Lost
    } else if !is_quorum(intact) {
        Condition::QuorumLost
    } else if !is_quorum(serving) {
        Condition::Unavailable
    } else {
        Condition::Available
    }
}
