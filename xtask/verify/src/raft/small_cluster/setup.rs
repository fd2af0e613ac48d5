//! The size of the cluster to explore.

use synod_sim::explorer::cluster::Bounds;
use synod_transport::quorum::NodeSet;

use crate::raft::fault::Fault;

/// What to explore.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Setup {
    /// The limits of the cluster.
    pub bounds: Bounds,
    /// Whether elections start with a pre-vote.
    pub pre_vote: bool,
    /// The most entries in a message.
    pub max_batch: u32,
    /// The most unanswered append messages per follower. The specification allows one.
    pub window: u32,
    /// The planted fault, if any.
    pub fault: Option<Fault>,
    /// Whether states that differ only in the names of the nodes count once.
    pub symmetric: bool,
    /// Stop after this many states.
    pub max_states: u64,
}

impl Setup {
    /// No fault, with pre-votes, and with whole logs in a message.
    pub const fn new(bounds: Bounds) -> Self {
        Self {
            bounds,
            pre_vote: true,
            max_batch: 4096,
            window: 1,
            fault: None,
            symmetric: false,
            max_states: u64::MAX,
        }
    }

    /// The same setup with this fault, or without one.
    #[must_use]
    pub const fn with(self, fault: Option<Fault>) -> Self {
        Self { fault, ..self }
    }

    /// A setup for tests, with 6 879 states.
    pub const fn tiny() -> Self {
        let bounds = Bounds { campaigners: NodeSet::first(2), proposals: 0, crashes: 0, ..SMALL };
        Self::new(bounds)
    }

    /// The same bounds as the specification, with 151 541 states.
    pub const fn spec() -> Self {
        Self::new(Bounds { crashes: 0, ..SMALL })
    }

    /// The setup for every change of the code: 1 398 865 states, about ten seconds of processor time.
    pub const fn ci() -> Self {
        Self { symmetric: true, ..Self::new(Bounds { max_log: 4, proposals: 2, duplicates: 1, ..SMALL }) }
    }

    /// A setup for nightly runs: 12 745 856 states, half a GiB of memory, a minute or two. With two messages in flight, one
    /// proposal, no duplicates and no heartbeat intervals, there are 20 116 021 states.
    pub const fn full() -> Self {
        let bounds = Bounds { max_log: 4, proposals: 2, duplicates: 1, intervals: 1, ..SMALL };
        Self { symmetric: true, ..Self::new(bounds) }
    }
}

/// Two terms, one proposal, one crash, and one message at a time.
pub(super) const SMALL: Bounds = Bounds {
    nodes: 3,
    max_term: 2,
    max_log: 3,
    in_flight: 1,
    loss: true,
    unsynced: 1,
    sealed: 2,
    campaigners: NodeSet::first(3),
    proposals: 1,
    crashes: 1,
    duplicates: 0,
    intervals: 0,
    reads: 0,
    operations: 0,
};
