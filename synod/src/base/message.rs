//! What clients and nodes send each other. Postcard encodes variants by position, so they are only ever added at the end.

pub(crate) mod backup;
pub(crate) mod catalog;
pub(crate) mod catalog_change;
pub(crate) mod health;
pub(crate) mod program;
pub(crate) mod rivalry;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::message::backup::BackupRequest;
use super::message::catalog::CatalogRequest;
use super::message::catalog_change::Key;
use super::message::health::NodeHealth;
use super::message::program::{Candidacy, Program};
use super::message::rivalry::{Restoration, Side};
use crate::address::{includes, is_same};

/// What a node says first, in CBOR. Later versions may add fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Greeting {
    /// The version that both sides use from here on.
    pub(crate) version: u16,
    /// The cluster's id, big-endian.
    pub(crate) cluster: [u8; 16],
    /// The addresses of the current members. A client needs them because all its seeds may have been replaced.
    pub(crate) members: Vec<SocketAddr>,
    /// The node closes the connection after a longer frame.
    pub(crate) max_frame_bytes: usize,
    /// The host name of each member, if it has one.
    pub(crate) names: Vec<Option<String>>,
    /// If set, the node answers only [`Request::Describe`], and `cluster` is meaningless.
    pub(crate) is_starting: bool,
    /// If set, the node closes the connection, and the other fields are meaningless.
    pub(crate) refusal: Option<Refusal>,
    /// Whether the node relays connections to the other members.
    pub(crate) relays: bool,
    /// The id of the node's data directory, by which a node notices that a seed has led to itself.
    pub(crate) store: Option<u64>,
}

/// Why a connection isn't served.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Refusal {
    /// The connection lacks the required credentials.
    Denied(String),
    /// The node has reached its limit of connections.
    Busy(String),
}

/// A request to a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Propose this, and return the service's reply.
    Call(Bytes),
    /// Answer this query with a linearizable read.
    Query(Bytes),
    /// Add the node with this data directory as a learner.
    Join {
        store: u64,
        address: SocketAddr,
    },
    /// Member `id` has this address now.
    Move {
        id: u64,
        store: u64,
        address: SocketAddr,
    },
    /// Promote this learner.
    Promote {
        id: u64,
    },
    /// Promote one member and remove another.
    Replace {
        old: u64,
        new: u64,
    },
    /// Remove this member.
    Remove {
        id: u64,
    },
    /// Make this member the leader, or any other than the current one.
    Transfer {
        to: Option<u64>,
    },
    /// Describe the cluster.
    Overview,
    /// Answer this query from what this node has applied.
    Stale(Bytes),
    /// Describe this node.
    Status,
    /// For the lock server.
    Locks(Bytes),
    /// Confirm that this node's state works with CBOR.
    CanMigrate,
    /// Switch the application to format version 3.
    Migrate,
    /// Return the changes after this index, once there are any or after a second.
    Watch {
        after: u64,
    },
    /// Read or change a register.
    Register(Bytes),
    /// Like `Call`, in a session that belongs to `owner`. A node converts the `Call` of an authenticated client to this.
    CallAs {
        owner: String,
        request: Bytes,
    },
    /// Describe this node. `store` and `name` are the caller's data directory id and host name. `is_confirming` is set if the caller is about to
    /// bootstrap a cluster.
    Describe {
        store: u64,
        name: Option<String>,
        is_confirming: bool,
    },
    /// For the backup server.
    Backup(BackupRequest),
    /// For the catalog of groups.
    Catalog(Box<CatalogRequest>),
    /// Return the inventory of the replicas on this node, if its id is `node`. Leave the inventory out if its version is still `known`.
    Inventory {
        node: u64,
        known: Option<u64>,
    },
    /// Say which groups lack replicas.
    Redundancy,
    /// Confirm that no group needs these nodes.
    CanStop {
        nodes: Vec<u64>,
    },
    /// Like `Remove` or `Replace`, even if groups need the node.
    ForceRemove {
        id: u64,
        successor: Option<u64>,
    },
    /// Return the term and index at which a replica's log ends, unless the replica is damaged. If the log ends at `recover_at`, also make the replica
    /// the only voter of its group.
    Examine {
        key: Key,
        recover_at: Option<(u64, u64)>,
    },
    /// The caller's cluster can't reach a member at the receiver's address.
    Beacon(Box<Beacon>),
    /// Say what the members run, as far as this node knows, and whether its snapshots fail.
    Details,
    /// If this is `node`, take a snapshot of each of its replicas, and purge their logs.
    Snapshot {
        node: u64,
    },
    /// For this node's replica of a group, from another replica.
    Replica(ReplicaRequest),
    /// Set the time in a group's log back to the leader's clock, if it is ahead. Returns whether it was.
    ResetTime,
    /// How release 7 sends a `Poll` without groups.
    Checkup {
        committed: u64,
    },
    /// Keeps the positions of the later variants, like the next three.
    Unused30,
    Unused31,
    Unused32,
    Unused33,
    /// Like `Describe`. The answer also says how far the replicas of these groups have applied their logs. With `checkup`, it comes after a
    /// durable write, a look at the TLS files, and once the default group's log has that entry.
    Poll {
        groups: BTreeSet<u64>,
        checkup: Option<u64>,
    },
    /// An operator states that the cluster for which this starting node waits is lost.
    DeclareLost,
    /// A request for the group with this id. It isn't serialized, because the frame carries the id, so it must stay the last variant.
    #[serde(skip)]
    InGroup(u64, Box<Request>),
}

/// What the replicas of a group ask each other outside the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum ReplicaRequest {
    /// Return the checksum of the state after this entry, in CBOR.
    Checksum { index: u64 },
    /// Return the newest checksum that is ready.
    NewestChecksum,
    /// Propose a comparison.
    Compare,
    /// If this entry is applied, propose a verdict that accepts its command.
    Accept { index: u64 },
    /// Return the member from which the state is an unconfirmed copy, if any, in CBOR.
    Source,
}

impl Request {
    /// Asks a node about itself, and tells it nothing about the caller.
    pub(crate) const DESCRIBE: Self = Self::Describe { store: 0, name: None, is_confirming: false };

    /// Whether it concerns the node that receives it, so that it isn't routed to the leader.
    pub(crate) fn is_for_one_node(&self) -> bool {
        matches!(
            self,
            Self::Stale(_)
                | Self::Status
                | Self::Details
                | Self::CanMigrate
                | Self::Describe { .. }
                | Self::Snapshot { .. }
                | Self::Replica(_)
        )
    }
}

/// A node's response.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    /// The service's reply, if there is one.
    Done(Bytes),
    /// The new node is a member.
    Joined { cluster: u128, id: u64 },
    /// The leader is at this address.
    Redirect(SocketAddr),
    /// The request had no effect. A retry may succeed.
    NotDone(String),
    /// The request had no effect, and a retry would fail too.
    Refused(String),
    /// The outcome is unknown: the request may have taken effect, or may still do so.
    InDoubt(String),
    /// The node in question isn't a member any more.
    Removed(String),
    /// The members, the leader, and what it knows about the others.
    Overview(Overview),
    /// This node's state.
    Status(NodeStatus),
    /// This node no longer has the changes, or the checksums, up to this index.
    Missed(u64),
    /// This node doesn't know the request. Nothing happened.
    Unsupported(String),
    /// The caller's credentials don't allow it. Nothing happened.
    Denied(String),
    /// This node has reached a limit. Nothing happened.
    Busy(String),
    /// The leader is at this address, and has this host name.
    RedirectByName(SocketAddr, String),
    /// How an `Overview` travels if members have host names.
    NamedOverview(Overview, Vec<Option<String>>),
    /// The response to [`Request::Describe`].
    Description(Box<Description>),
}

/// What peers tell each other outside the log.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Description {
    pub(crate) store: u64,
    /// The node's id, once it is a member.
    pub(crate) id: Option<u64>,
    /// The data directory ids of the members to which the node is connected.
    pub(crate) connected: Vec<u64>,
    /// The host names of this node and the members, by data directory id. `None` for a node that is known to have no name.
    pub(crate) names: BTreeMap<u64, Option<String>>,
    /// The node's wall clock, in microseconds since 1970.
    pub(crate) time: u64,
    pub(crate) stage: Stage,
    /// Whether the node's disk is full.
    #[serde(default)]
    pub(crate) is_full: bool,
    /// Set while the node is about to start as the only member of its cluster.
    #[serde(default)]
    pub(crate) contender: Option<Contender>,
    /// The versions that the node runs, once it is a member.
    #[serde(default)]
    pub(crate) program: Option<Program>,
    /// Set if it is preferred as a leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) candidacy: Option<Candidacy>,
    /// Whether it reads the commands of earlier clients like d5204a4, because its cluster was upgraded from that release.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) reads_like_d5204a4: bool,
    /// `None` while the node starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) health: Option<NodeHealth>,
    /// Set if the node's cluster was restored or recovered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) restoration: Option<Restoration>,
    /// The cluster that an operator has declared lost, so that this one could start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) declared_lost: Option<[u8; 16]>,
    /// Only in a running node's answer to [`Request::DESCRIBE`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) side: Option<Side>,
    /// Whether the node is connected to a leader or to a quorum. `None` while it starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) has_quorum: Option<bool>,
    /// While the node starts: whether it hasn't run since it was restored or recovered.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_restored: bool,
    /// While the node starts: the cluster in its data directory, big-endian, or zero if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stored_cluster: Option<[u8; 16]>,
    /// Where the node reaches the caller, if the caller's advertised IP address no longer leads there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) caller_moved_to: Option<SocketAddr>,
    /// Empty if the cluster has no name. `None` if the node doesn't know, as after an upgrade or a restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cluster_name: Option<String>,
}

impl Description {
    /// Why a new node with this `cluster_name` must stay apart from the described one. Founders must agree even if one has no name.
    pub(crate) fn name_conflict(&self, own: Option<&str>) -> Option<String> {
        let own = own.or(matches!(self.stage, Stage::Empty { .. }).then_some(""))?;
        let other = self.cluster_name.as_deref().filter(|it| *it != own)?;
        Some(format!(
            "has the cluster name {other:?}, and this node has {own:?}; correct the name, or the addresses of the peers"
        ))
    }

    /// Why this version can't work with the described node, if that is a member of too old a release.
    pub(crate) fn release_conflict(&self) -> Option<String> {
        let id = self.id.filter(|_| !self.program.as_ref().is_some_and(Program::is_supported))?;
        Some(format!(
            "node {id} runs release 6 of Synod or an earlier one, from which no rolling upgrade works; stop all \
             nodes of that release, and then start them with this version"
        ))
    }
}

/// A node that is about to start as the only member of its cluster. If several see each other, the lowest in this order starts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) enum Contender {
    /// The node has run before, and may have accepted writes.
    Restarting,
    /// It hasn't run since it was restored or recovered.
    Restored,
}

/// Tells whoever has the name of an unreachable member that a cluster exists.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Beacon {
    pub(crate) cluster: u128,
    /// The `host:port` that the member has advertised.
    pub(crate) member: String,
    /// The `host:port` of each other member, the sender's first.
    pub(crate) others: Vec<String>,
    /// Whether the sender is connected to a leader or to a quorum.
    pub(crate) works: bool,
}

impl Beacon {
    /// Whether the beacon is meant for the node with this name or address. A stale DNS record can deliver it to any node.
    pub(crate) fn is_for(&self, name: Option<&str>, address: SocketAddr) -> bool {
        name.is_some_and(|it| is_same(it, &self.member)) || is_same(&address.to_string(), &self.member)
    }

    /// Whether the sender's cluster includes all these peers. If not, they may be a new deployment that only reuses an address. A list of one peer
    /// always counts as included.
    pub(crate) fn covers(&self, peers: &[String]) -> bool {
        peers.len() == 1
            || peers.iter().all(|peer| is_same(peer, &self.member) || includes(&self.others, peer))
    }
}

/// How far a node has come in bootstrapping; see `synod/spec/Bootstrap.tla`.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// The node confirms neither that it is empty nor that it is a member.
    #[default]
    Starting,
    /// The node has no data, and waits for a cluster of these peers. Others reach it at this address.
    Empty { peers: Vec<String>, address: SocketAddr },
    /// It belongs to a cluster, which may not have had a leader yet.
    Member {
        // Descriptions travel as CBOR, so the released name of this field is part of the wire format.
        #[serde(rename = "charter")]
        initial_cluster: Option<InitialCluster>,
        has_led: bool,
    },
}

/// How a cluster was created from a list of peers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct InitialCluster {
    /// The cluster's id, big-endian.
    pub(crate) cluster: [u8; 16],
    /// The data directory id, address and host name of each initial member (founder). Their node ids count from 1, in this order.
    pub(crate) founders: Vec<(u64, SocketAddr, Option<String>)>,
    /// Whether it switches to format version 3 before its first command.
    pub(crate) uses_cbor: bool,
}

impl InitialCluster {
    /// The `host:port` of the founder, if the list had no other peer.
    pub(crate) fn lone_founder(&self) -> Option<String> {
        let [(_, address, name)] = self.founders.as_slice() else { return None };
        Some(name.clone().unwrap_or_else(|| address.to_string()))
    }
}

impl Response {
    /// A reply in CBOR, so that later versions can add fields.
    pub(crate) fn cbor(reply: impl Serialize) -> Self {
        match minicbor_serde::to_vec(reply) {
            Ok(reply) => Self::Done(reply.into()),
            Err(error) => Self::InDoubt(format!("the reply can't be encoded: {error}")),
        }
    }

    /// A reply in postcard.
    pub(crate) fn postcard(reply: &impl Serialize) -> Self {
        postcard::to_stdvec(reply)
            .map_or_else(|error| Self::InDoubt(error.to_string()), |it| Self::Done(it.into()))
    }

    /// Whether this response is encoded in CBOR instead of postcard.
    pub(crate) fn is_report(&self) -> bool {
        matches!(self, Self::Overview(_) | Self::Status(_) | Self::Description(_))
    }

    /// Converts to the wire form, in which an `Overview` with host names becomes a `NamedOverview`. `fold` reverses this.
    pub(crate) fn unfold(self) -> Self {
        match self {
            Self::Overview(overview) if overview.members.iter().any(|it| it.name.is_some()) => {
                let names = overview.members.iter().map(|it| it.name.clone()).collect();
                Self::NamedOverview(overview, names)
            }
            other => other,
        }
    }

    pub(crate) fn fold(self) -> Self {
        let Self::NamedOverview(mut overview, names) = self else { return self };
        overview.members.iter_mut().zip(names).for_each(|(member, name)| member.name = name);
        Self::Overview(overview)
    }

    /// Whether another attempt can have a better result.
    pub(crate) fn is_temporary(&self) -> bool {
        matches!(
            self,
            Self::NotDone(_)
                | Self::InDoubt(_)
                | Self::Busy(_)
                | Self::Redirect(_)
                | Self::RedirectByName(..)
        )
    }
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotDone(why)
            | Self::Refused(why)
            | Self::InDoubt(why)
            | Self::Removed(why)
            | Self::Unsupported(why)
            | Self::Denied(why)
            | Self::Busy(why) => f.write_str(why),
            Self::Redirect(leader) | Self::RedirectByName(leader, _) => {
                write!(f, "the leader is at {leader}")
            }
            Self::Missed(through) => write!(f, "changes up to entry {through} are no longer kept"),
            Self::Done(_)
            | Self::Joined { .. }
            | Self::Overview(_)
            | Self::NamedOverview(..)
            | Self::Status(_)
            | Self::Description(_) => f.write_str("done"),
        }
    }
}

/// What a node knows about itself.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeStatus {
    /// The node's id.
    pub id: u64,
    /// The cluster's id, in hexadecimal digits. A recovery gives the cluster a new id.
    pub cluster: String,
    /// How many times the node has been started.
    pub incarnation: u64,
    /// The term, which grows with every election.
    pub term: u64,
    /// The id of the leader, if there is one.
    pub leader: Option<u64>,
    /// Everything up to this index is committed, as far as this node knows.
    pub committed: u64,
    /// The last index that this node has applied.
    pub applied: u64,
}

/// The snapshots that a node has after [`Admin::snapshot`](crate::Admin::snapshot).
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SnapshotReport {
    /// The last index in the default group's snapshot.
    pub index: u64,
    /// The length of that snapshot. A marker has none.
    pub bytes: u64,
    /// How many other groups have a replica on the node.
    pub groups: u64,
    /// The length of their snapshots together.
    pub group_bytes: u64,
}

/// What a leader knows about its cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Overview {
    /// The id of the leader.
    pub leader: u64,
    /// Everything up to this index is committed.
    pub committed: u64,
    /// All members, by id.
    pub members: Vec<MemberStatus>,
}

/// A member, as the leader sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberStatus {
    /// The member's node id.
    pub id: u64,
    /// Where others reach it.
    pub address: SocketAddr,
    /// Whether it votes.
    pub votes: bool,
    /// The highest log index that the member is known to have.
    pub matched: u64,
    #[serde(skip)]
    pub(crate) name: Option<String>,
}

impl MemberStatus {
    /// The `host:port` that it advertises, if that isn't an IP address.
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Whether it advertises this `host:port`, in any spelling. Nothing is looked up.
    pub fn advertises(&self, address: &str) -> bool {
        is_same(&self.name.clone().unwrap_or_else(|| self.address.to_string()), address)
    }
}
