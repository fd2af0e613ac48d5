//! The settings of a node.

use core::net::SocketAddr;
use core::time::Duration;

use bytes::Bytes;
use synod_traits::ids::{ClusterId, Incarnation, NodeId};

/// The settings of one node. All nodes of a cluster must use the same `cluster`, and should use the same `period`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Options {
    /// The id of this node. No other running node may have it.
    pub id: NodeId,
    /// A name that the others see in their lists, of at most [`MAX_NAME`](super::MAX_NAME) bytes. [`id_of`](super::id_of) makes an id from it.
    /// Default: none. Members of release 7 can't hear a group in which anybody has a name.
    pub name: String,
    /// The wall clock at the start, as the time since 1970. It orders concurrent writes, and tells this process's writes from earlier ones.
    pub started_at: Duration,
    /// Grows with each start of this node. If it doesn't, the others notice the restart a little later. Default: `started_at` in milliseconds.
    pub incarnation: Incarnation,
    /// Where the others can reach this node.
    pub address: SocketAddr,
    /// The cluster's id. A node ignores messages with another cluster id.
    pub cluster: ClusterId,
    /// Nodes that already belong to the cluster, or will soon. If you know their addresses but not their ids, choose ids that no
    /// member has, and let the network translate them.
    pub seeds: Vec<NodeId>,
    /// What this node says about itself. At most [`MAX_METADATA`](super::MAX_METADATA) bytes.
    pub metadata: Bytes,
    /// Each node tests one other member per period, which is between a millisecond and an hour. Default 1 s.
    ///
    /// Two small messages per node and period detect a crash in less than two periods on average. Among n
    /// members, a suspect then has log₂(n) + 1 periods, and at least 3, to refute the suspicion, because
    /// gossip makes a round trip in that time. If only one member suspects it, it has up to six times as
    /// long, as Lifeguard recommends.
    pub period: Duration,
    /// The longest message in bytes, of any kind. Values below 1200 count as 1200, so that all news fit, and values above 65,507 as 65,507.
    /// Default 1350, which fits into a packet of every common network.
    pub message_bytes: usize,
    /// The most live members. More are ignored. Default 10 000.
    /// That many take a few megabytes, so a faulty node can't fill the others' memory.
    pub max_members: usize,
    /// Whether a node that gets few answers lengthens its own timeouts (Lifeguard). Without it, this is plain SWIM, and slow nodes
    /// declare others dead much more often. Default true.
    pub lifeguard: bool,
    /// The seed of the random numbers. Use a different one for each node and each start.
    pub seed: u64,
}

impl Options {
    /// The default settings for this node.
    pub fn new(id: NodeId, started_at: Duration, address: SocketAddr) -> Self {
        let incarnation = Incarnation::new(u64::try_from(started_at.as_millis()).unwrap_or(u64::MAX));
        Self {
            id,
            name: String::new(),
            started_at,
            incarnation,
            address,
            cluster: ClusterId::default(),
            seeds: Vec::new(),
            metadata: Bytes::new(),
            period: Duration::from_secs(1),
            message_bytes: 1350,
            max_members: 10_000,
            lifeguard: true,
            seed: id.get() ^ incarnation.get().rotate_left(32),
        }
    }
}
