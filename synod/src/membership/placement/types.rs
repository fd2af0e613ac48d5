//! The inputs and results of placement.

use synod_transport::ids::NodeId;

use crate::membership::preference::Rank;

/// What a node can do for its groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// Takes replicas and leads groups.
    Up,
    /// Unreachable, but expected back. It keeps its replicas, is the target of no move, and leads nothing.
    Down,
    /// Alive, but all its replicas must leave.
    Draining,
    /// Dead for good. Its replicas are replaced first. A node that isn't listed counts as lost.
    Lost,
    /// Alive, but its disk is full. Its replicas stay and vote, but it is the target of no move, and leads nothing.
    Full,
}

/// A node and its load.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Node {
    /// Its id in the cluster.
    pub id: NodeId,
    /// Its failure domain. The empty name is a zone like any other.
    pub zone: String,
    /// What it can do.
    pub state: State,
    /// The most replicas that it may hold. [`plan`](super::Placement::plan) also counts those that are leaving.
    pub capacity: usize,
    /// How many groups have it in [`Group::replicas`]. Replicas that are leaving don't count.
    pub replicas: usize,
    /// How many groups have it as [`Group::leader`].
    pub leaders: usize,
    /// Whether every group must keep a majority without the nodes that have this flag.
    pub is_optional: bool,
    /// Its claim to leadership. It decides which replica of a group leads, but not where the replicas are.
    pub rank: Rank,
}

impl Node {
    /// A node that is up, in the zone `""`, without a limit and without load.
    pub fn new(id: NodeId) -> Self {
        Self {
            id,
            zone: String::new(),
            state: State::Up,
            capacity: usize::MAX,
            replicas: 0,
            leaders: 0,
            is_optional: false,
            rank: Rank::default(),
        }
    }
}

/// Where a group's replicas are.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Group {
    /// Names the group in a [`Step`].
    pub id: u64,
    /// The replication factor.
    pub wanted: usize,
    /// The replicas that should stay, including the target of a move in progress.
    pub replicas: Vec<NodeId>,
    /// The preferred leader, which need not be the elected one.
    pub leader: NodeId,
    /// The replicas that still exist, but are on their way out.
    pub leaving: Vec<NodeId>,
    /// Whether a membership change is in progress.
    pub is_moving: bool,
    /// Whether that change makes no progress. It then keeps no other move from starting.
    pub is_stalled: bool,
    /// Whether it is known to have a live majority even if most of its replicas are lost, as after a forced reconfiguration.
    pub has_majority: bool,
}

impl Group {
    /// A group at rest that wants as many replicas as it has. The first leads, or node 0 if there is none.
    pub fn new(id: u64, replicas: Vec<NodeId>) -> Self {
        let leader = replicas.first().copied().unwrap_or(NodeId::new(0));
        Self {
            id,
            wanted: replicas.len(),
            replicas,
            leader,
            leaving: Vec::new(),
            is_moving: false,
            is_stalled: false,
            has_majority: false,
        }
    }

    /// The nodes that hold a replica, leaving or not.
    pub(super) fn holders(&self) -> impl Iterator<Item = NodeId> {
        self.replicas.iter().chain(&self.leaving).copied()
    }
}

/// A change to one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Replace a replica. If `from` is the preferred leader, `to` becomes the preferred leader.
    Move {
        /// The group's id.
        group: u64,
        /// The node whose replica leaves.
        from: NodeId,
        /// A node that is up and holds no replica of the group.
        to: NodeId,
    },
    /// Add a missing replica.
    Add {
        /// The group's id.
        group: u64,
        /// A node that is up and holds no replica of the group.
        to: NodeId,
    },
    /// Change the preferred leader.
    Lead {
        /// The group's id.
        group: u64,
        /// One of the group's replicas, on a node that is up.
        node: NodeId,
    },
}

/// Why a new group can't be placed. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PlacementError {
    /// The caller asked for zero replicas.
    #[error("a group needs at least one replica")]
    NoReplicas,
    /// The cluster is too small, or the group would start without a live majority.
    #[error("too few nodes for {wanted} replicas: {up} up")]
    TooFewNodes {
        /// The replication factor.
        wanted: usize,
        /// How many nodes are up.
        up: usize,
    },
    /// There are enough nodes, but too many of them are at their capacity.
    #[error("too few nodes have room for {wanted} replicas: {available} available")]
    Full {
        /// The replication factor.
        wanted: usize,
        /// How many replicas could have been placed.
        available: usize,
    },
}
