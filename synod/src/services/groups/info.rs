//! What clients learn from the catalog. It travels in CBOR, so later versions can add fields.

use serde::{Deserialize, Serialize};

/// A group, and where its replicas are.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupInfo {
    /// Its id. A later group with the same name has another one.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// The [kind](crate::NodeBuilder::group_kind) of its application.
    pub kind: String,
    /// `raft` or `paxos`.
    pub protocol: String,
    /// How many replicas it should have.
    pub wanted_replicas: u8,
    /// Its replicas. There are none if a recovery of the cluster has found none.
    pub replicas: Vec<ReplicaInfo>,
}

/// One replica of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReplicaInfo {
    /// The id of the replica's node. `None` if that node has lost its disk.
    pub node: Option<u64>,
    /// Whether the replica is joining, active, damaged or leaving.
    pub state: ReplicaState,
    /// Whether it takes over the leadership whenever it can. [`Groups::leader`](crate::groups::Groups::leader) says who leads now.
    pub is_preferred_leader: bool,
}

/// The stage of a replica's life cycle.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ReplicaState {
    /// It is catching up, and doesn't vote yet.
    Joining,
    /// It votes.
    Active,
    /// Its data is damaged, and it waits for a replacement.
    Damaged,
    /// It is removed once its replacement votes.
    Leaving,
}

/// A node that takes replicas.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeInfo {
    /// Its id in the cluster.
    pub id: u64,
    /// See [`GroupOptions::zone`](crate::groups::GroupOptions::zone).
    pub zone: String,
    /// Whether the leader of the default group hears from it.
    pub is_up: bool,
    /// Whether the node is being drained: its replicas move to other nodes, and it gets no new ones.
    pub is_draining: bool,
    /// How many replicas it has, including those that are joining or leaving.
    pub replicas: u64,
    /// How many of its replicas are preferred leaders.
    pub leaders: u64,
}
