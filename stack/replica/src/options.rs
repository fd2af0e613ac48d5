use std::time::Duration;

use synod_transport::ids::{ClusterId, NodeId};
use synod_transport::replication::Config;

use crate::authentication::Authentication;

/// How a node becomes a member. Once it is one, its stores decide, so every restart can pass the same value, except for [`Create`](Self::Create).
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Start {
    /// Creates a cluster of the nodes at these addresses, which include this node's. They wait until all of
    /// them run with empty stores and the same list, in any order.
    ///
    /// A node that lists only itself would create a second cluster after losing its stores, so it refuses to add
    /// a member until you restart it with [`Join`](Self::Join). With empty stores, it first listens for an
    /// election timeout, and creates no cluster if another one expects a member at its address.
    Bootstrap(Vec<String>),
    /// Creates a cluster with this node as its only member, which can add others. This fails if the stores
    /// belong to a member, so use it in a command that an operator runs once, and restart with [`Join`](Self::Join).
    /// It listens first, like a node that lists only itself.
    Create,
    /// Waits until a member adds this node's address.
    Join,
    /// Continues this cluster, whose majority is lost for good, as a new cluster with only this node. Writes
    /// that this node lacks are lost, and its uncommitted entries take effect. The members of the two
    /// clusters refuse each other.
    ///
    /// At a member's address, the node first asks the other voters in its stores, each for up to two election
    /// timeouts. It refuses to open if they are a majority. A replica with another secret counts as such a voter.
    /// Until it has other members, it also serves no call while a leader of another cluster expects a member at its address.
    ///
    /// [`Status::cluster`](crate::Status::cluster) has the id, and so has the error for a wrong one. It is
    /// zero if only a state is left. A node that has already recovered from this cluster only restarts.
    Recover(ClusterId),
    /// Takes over stores that a program has written without this crate. Stop all nodes while no change of the
    /// members is in progress, and give each the same list of all members' ids and addresses. If the stores
    /// contain no configuration, as with `Static`, all of these members vote, and a quorum is a majority. If
    /// the cluster had other quorums, all its logs must be equal when it stops.
    ///
    /// First stop the writes, let all nodes catch up, and back up their stores: the earlier program can't
    /// open them afterwards. The snapshot store must be durable from then on.
    ///
    /// The earlier program hasn't stored its identity. So no node notices a snapshot from another cluster of
    /// that program, or a wrong list if the stores contain no configuration.
    Adopt(Vec<(NodeId, String)>),
}

/// The settings of a replica. Start with [`Options::new`], and change fields.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Where the others reach this node: 1 to 255 bytes that your network understands, such as a URL.
    ///
    /// All addresses of a cluster, plus 64 bytes for each member, may take 4000 bytes.
    pub address: String,
    /// How this node becomes a member.
    pub start: Start,
    /// How this node recognises its peers.
    pub authentication: Authentication,
    /// The protocol's timeouts and limits. The replica chooses `id` and `seed`, and needs `auto_campaign`.
    pub consensus: Config,
    /// How long a call may take, including its retries. Default: 10 s, which is enough for several elections.
    pub timeout: Duration,
    /// Take a snapshot after this many commands. Default: 100 000.
    pub snapshot_after_commands: u64,
    /// Also take one after this many bytes of commands, or after as many as the last snapshot has, if that is
    /// more. Default: 64 MiB.
    pub snapshot_after_bytes: u64,
    /// Whether a replica on tokio applies commands and runs reads on the runtime's threads, which saves two
    /// thread switches. Heartbeats wait meanwhile, so each command and read must take microseconds. An
    /// `AsyncAdapter` can't run there, and ends the replica at its first command.
    ///
    /// While calls take less than 4 ms, new ones also wait for those in flight, and then share one request and
    /// one transaction. Default: false.
    pub fast_service: bool,
    /// Makes a replica on tokio deterministic: it uses no thread, no wall clock and no other randomness.
    #[doc(hidden)]
    pub simulation_seed: Option<u64>,
}

impl Options {
    /// The default settings for the node at this address.
    pub fn new(address: impl Into<String>, start: Start, authentication: Authentication) -> Self {
        Self {
            address: address.into(),
            start,
            authentication,
            consensus: Config::new(NodeId::ZERO),
            timeout: Duration::from_secs(10),
            snapshot_after_commands: 100_000,
            snapshot_after_bytes: 64 << 20,
            fast_service: false,
            simulation_seed: None,
        }
    }
}
