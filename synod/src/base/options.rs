//! The settings of a node.

pub(crate) mod groups;
pub(crate) mod leader;

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::membership::autopilot::Goal;
use synod_service::Format;
use synod_tcp::Plaintext;
use synod_transport::ids::NodeId;
use synod_transport::replication::Config;

use super::limits::Limits;
use super::options::groups::GroupOptions;
use super::protocol::Protocol;

/// Options of a [`Node`](crate::Node). Start with [`NodeOptions::new`] and change fields.
#[non_exhaustive]
pub struct NodeOptions {
    /// The address to listen on for clients and other nodes.
    pub address: SocketAddr,
    /// The address where others can reach this node, if it isn't `address`. For a host name, see [`NodeBuilder::advertise`](crate::NodeBuilder::advertise).
    pub advertise: Option<SocketAddr>,
    /// The consensus protocol. Use the same on all nodes, and never change it for an existing data directory. Default Raft.
    /// New groups run it too if you set [`GroupOptions::use_node_protocol`].
    pub protocol: Protocol,
    /// Settings of the protocol, such as the election timeout. Leave `id`, `seed` and `auto_campaign` alone: the data directory determines the
    /// first two, and a node always starts its own elections.
    ///
    /// If a message gets lost while more than 2 MiB of entries may be in flight to a follower, the leader
    /// caps that window at half its size, until the follower returns from an outage.
    ///
    /// If a high-latency link suddenly loses most of its bandwidth, the leader keeps its leadership, because
    /// entries count as heartbeats for up to ten election timeouts. But clients may reconnect, and an idle
    /// group, which sends no entries over that link, may replace a leader on the same node.
    ///
    /// A node checks a connection that has been silent for half an election timeout (at least 250 ms, at most
    /// a minute), and reconnects unless the link or the peer is only slow.
    ///
    /// After a leader's crash, followers normally start an election at once. With `lease_drift_ppm`, they
    /// wait until the leader's lease has expired. Without `pre_vote` or `check_quorum`, or with an
    /// `election_delay`, they wait for the election timeout.
    pub consensus: Config,
    /// Settings of the driver, such as its limits, and when to take a snapshot. On a small file system, the node lowers the settings that are left at
    /// their default: see `docs/defaults.md`.
    ///
    /// After deletions, a replica takes an extra snapshot to free disk space, unless you have raised
    /// `snapshot_after_bytes` or `snapshot_after_commands`, or its log and snapshots take less than 4 MiB. It
    /// also waits until all members are known to run the same versions, because the snapshot could prevent a
    /// rollback. If you have set `keep_entries` or raised `keep_bytes`, it takes the snapshot but keeps those
    /// entries.
    pub driver: synod_node::Options,
    /// Whether unencrypted messages may leave this host.
    pub plaintext: Plaintext,
    /// Mutual TLS for peers and clients: see `docs/security.md`. Default none.
    #[cfg(feature = "tls")]
    pub tls: Option<synod_tcp::Tls>,
    /// How many connections, watchers and bytes the node takes from clients.
    pub limits: Limits,
    /// The longest snapshot that this node accepts. By default, only the disk limits it.
    pub max_snapshot_bytes: u64,
    /// Whether a node that [joins](crate::Start::Join) asks to become a voter once it has caught up. Otherwise it stays a learner, which has all data
    /// but doesn't count towards a quorum. Default true.
    pub votes: bool,
    /// Whether a node without data only ever joins a cluster, and never takes part in creating one. Set it once the cluster exists, so that lost
    /// or unmounted disks can't lead to a second, empty cluster. Default false.
    pub join_only: bool,
    /// A name of up to 255 bytes that keeps deployments apart. A node without data then creates or joins only a cluster of this name, whatever
    /// addresses it was given. The empty name stands for a cluster that has none. Default none: the node joins any cluster, and inherits its name.
    pub cluster_name: Option<String>,
    /// The longest TTL plus lock delay that the cluster grants. A restored or recovered cluster then grants locks again after this time. Use the
    /// same on all nodes. Default none: then it waits for [`Admin::resume_locks`](crate::Admin::resume_locks).
    pub max_lock_ttl: Option<Duration>,
    /// Lets the leader decide who votes. The leader keeps the number of voters at the goal: it replaces dead voters by spare nodes, and removes the
    /// dead ones from the cluster. Start more nodes than the goal has voters, and use the same options on all of them. Default none: then every node
    /// that joins becomes a voter, and you replace dead ones with [`Admin::replace`](crate::Admin::replace).
    pub autopilot: Option<Goal>,
    /// How often the leader lets all nodes compare their states. This finds applications that aren't deterministic, and costs as much as a
    /// snapshot. Default: an hour.
    pub compare_every: Duration,
    /// The format of the application's data if this node bootstraps a cluster; see `docs/types.md`. Default CBOR. Choose postcard if nodes
    /// of release 9fda05c will join.
    pub format: Format,
    /// Records every step of the node in this file, as lines of JSON. `docs/trace.md` describes them. The node waits for these
    /// writes, so use it for debugging only.
    ///
    /// If the path is `node.ndjson`, member 2 of the group with the id 7 writes
    /// `node.groups/group-7-2.ndjson`. Each start replaces the previous traces. The trace of a killed process
    /// may lack its last 100 ms.
    pub trace: Option<PathBuf>,
    /// The scrub, and when the disk counts as full: see `docs/recovery.md`.
    pub disk: DiskOptions,
    /// The zone and the limits of a node with [groups](crate::groups).
    pub groups: GroupOptions,
    /// Every group is led by one of its healthy voters with the highest priority: see `docs/configuration.md`. Default 0.
    ///
    /// A preferred node takes over once it has been healthy for 5 election timeouts, and the current leader
    /// has led for as long. The node's wait doubles after each restart, failure or failed transfer, up to 640
    /// election timeouts.
    ///
    /// It doesn't take over while it is a learner, is joining, catching up or draining, or has a slow disk.
    /// In the default group, it must also be connected to every member that the leader reaches.
    pub leader_priority: u8,
    /// The preferred leaders among nodes of the same priority, best first. Each entry is the `host:port` that a node advertises, its host, or
    /// the first labels of that host name. A node looks only for itself here, so use the same list on all nodes. Default empty.
    ///
    /// If this list and `leader_zones` match no reachable member, the nodes log a warning after 60 election
    /// timeouts.
    pub leader_nodes: Vec<String>,
    /// The [zones](GroupOptions::zone) of the preferred leaders, best first. They break ties after `leader_priority` and `leader_nodes`. Default empty.
    pub leader_zones: Vec<String>,
}

/// How a node looks after its disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DiskOptions {
    /// The disk counts as full once the available space is less than this reserve, plus room for one more snapshot of the default group and one
    /// of the largest other group. The reserve is for elections, locks, deletions and administration. Default `None`, which means 128 MiB. On a
    /// file system below 576 MiB, it means less, down to an eighth of the file system.
    ///
    /// An SQL application refuses even deletions once its leader has less than 384 KiB free.
    pub reserve_bytes: Option<u64>,
    /// How fast the scrub verifies the log and the snapshot. Zero turns it off. Default 4 MiB, which takes 68 minutes for 16 GiB.
    pub scrub_bytes_per_second: u64,
    /// The pause before each pass of the scrub. Default: a minute.
    pub scrub_interval: Duration,
}

impl Default for DiskOptions {
    fn default() -> Self {
        Self { reserve_bytes: None, scrub_bytes_per_second: 4 << 20, scrub_interval: Duration::from_secs(60) }
    }
}

impl NodeOptions {
    /// Default options for a node that listens on this address.
    pub fn new(address: SocketAddr) -> Self {
        Self {
            address,
            advertise: None,
            protocol: Protocol::default(),
            consensus: Config::new(NodeId::ZERO),
            driver: synod_node::Options::default(),
            plaintext: Plaintext::default(),
            #[cfg(feature = "tls")]
            tls: None,
            limits: Limits::default(),
            max_snapshot_bytes: u64::MAX,
            votes: true,
            join_only: false,
            cluster_name: None,
            max_lock_ttl: None,
            autopilot: None,
            compare_every: Duration::from_secs(3600),
            format: Format::Cbor,
            trace: None,
            disk: DiskOptions::default(),
            groups: GroupOptions::default(),
            leader_priority: 0,
            leader_nodes: Vec::new(),
            leader_zones: Vec::new(),
        }
    }

    pub(crate) fn asks_for_vote(&self) -> bool {
        self.votes && self.autopilot.is_none()
    }

    /// The settings that can have no effect, each with the reason. `is_bare` is for a node from [`Node::start`](crate::Node::start).
    pub(crate) fn ineffective(&self, is_bare: bool) -> Vec<&'static str> {
        let (own, default) = (&self.consensus, Self::new(self.address));
        let all = [
            (own.id != default.consensus.id, "`consensus.id` has no effect: the cluster assigns the id"),
            (
                own.seed != default.consensus.seed,
                "`consensus.seed` has no effect: each start has another seed",
            ),
            (
                !own.auto_campaign,
                "`consensus.auto_campaign` has no effect: a node always starts its own elections",
            ),
            (
                !self.votes && self.autopilot.is_some(),
                "`votes` has no effect: the autopilot decides who votes",
            ),
            (
                is_bare && !self.votes,
                "`votes` has no effect: a node from `Node::start` never asks for a promotion",
            ),
            (
                is_bare && self.compare_every != default.compare_every,
                "`compare_every` has no effect on a bare `Service`",
            ),
            (is_bare && self.format != default.format, "`format` has no effect on a bare `Service`"),
        ];
        all.into_iter().filter_map(|(applies, why)| applies.then_some(why)).collect()
    }
}

impl fmt::Debug for NodeOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeOptions").field("address", &self.address).finish_non_exhaustive()
    }
}
