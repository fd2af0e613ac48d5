//! What clusters store and say about themselves, so that [`rivalry`](crate::replica::rivalry) can tell which of two may serve.

use serde::{Deserialize, Serialize};
use synod_membership::configuration::{Configuration, Member, Seat};
use synod_transport::ids::ClusterId;

use crate::address::includes;
use crate::base::quorum::is_majority;

const MAX_MEMBERS: usize = 64;
/// A backup, a list for `bootstrap` and a running node can each name a whole configuration.
pub(crate) const MAX_HOSTS: usize = 3 * MAX_MEMBERS;
const MAX_VOTER_SETS: usize = 8;

/// Where a cluster runs. Each host is a `host:port`.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Hosts {
    /// The cluster's id, big-endian.
    pub(crate) cluster: [u8; 16],
    /// `None` if the name is unknown, and empty if the cluster has none.
    pub(crate) cluster_name: Option<String>,
    pub(crate) members: Vec<String>,
    /// A majority of any of these sets may be a quorum. There are several if the configuration is joint, or if the sources disagree.
    pub(crate) voter_sets: Vec<Vec<String>>,
}

impl Hosts {
    pub(crate) fn of(
        (cluster, cluster_name): (ClusterId, Option<String>),
        configuration: &Configuration,
        advertised: impl Fn(&Member) -> String,
    ) -> Self {
        let hosts = |is_wanted: &dyn Fn(Seat) -> bool| {
            Vec::from_iter(configuration.iter().filter(|it| is_wanted(it.1.seat)).map(|it| advertised(it.1)))
        };
        let half = |seat| hosts(&|it| it == seat || it == Seat::Voter);
        let mut voter_sets = vec![half(Seat::Incoming), half(Seat::Outgoing)];
        voter_sets.dedup();
        Self { cluster: cluster.0.to_be_bytes(), cluster_name, members: hosts(&|_| true), voter_sets }
    }

    /// For a source that doesn't say who votes.
    pub(crate) fn of_voters(cluster: ClusterId, cluster_name: Option<String>, members: Vec<String>) -> Self {
        Self { cluster: cluster.0.to_be_bytes(), cluster_name, voter_sets: vec![members.clone()], members }
    }

    /// Reads the hosts in a backup. `None` if they are damaged, or too many.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let hosts: Self = postcard::from_bytes(bytes).ok()?;
        let is_bounded = hosts.voter_sets.iter().chain([&hosts.members]).all(|it| it.len() <= MAX_MEMBERS);
        (is_bounded && hosts.voter_sets.len() <= MAX_VOTER_SETS).then_some(hosts)
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        ClusterId(u128::from_be_bytes(self.cluster))
    }

    pub(crate) fn has(&self, host: &str) -> bool {
        includes(&self.members, host)
    }

    /// Whether the voters that aren't gone are too few for a quorum.
    pub(crate) fn is_lost(&self, is_gone: impl Fn(&str) -> bool) -> bool {
        self.voter_sets.iter().all(|it| !is_majority(it.iter().filter(|it| !is_gone(it)).count(), it.len()))
    }

    /// Adds what a later source says, and takes its cluster.
    pub(crate) fn merge(&mut self, later: Self) {
        (self.cluster, self.cluster_name) = (later.cluster, later.cluster_name.or(self.cluster_name.take()));
        for host in later.members {
            if !self.has(&host) && self.members.len() < MAX_HOSTS {
                self.members.push(host);
            }
        }
        for voters in later.voter_sets {
            let is_same =
                |it: &Vec<String>| it.len() == voters.len() && it.iter().all(|it| includes(&voters, it));
            if !self.voter_sets.iter().any(is_same) && self.voter_sets.len() < MAX_VOTER_SETS {
                self.voter_sets.push(voters);
            }
        }
    }
}

/// When a cluster was restored or recovered. All its members store this.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Restoration {
    /// The new cluster's id, big-endian.
    pub(crate) cluster: [u8; 16],
    /// The time in microseconds, which is above the logs of all earlier clusters. The log begins there, unless several hosts were restored.
    pub(crate) index: u64,
    /// Unused, but part of the wire format and of stored records.
    host: String,
}

impl Restoration {
    pub(crate) fn new(cluster: ClusterId, index: u64) -> Self {
        Self { cluster: cluster.0.to_be_bytes(), index, host: String::new() }
    }
}

/// A cluster, as one of its running nodes sees it.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Side {
    pub(crate) hosts: Hosts,
    /// This node, and the members to which it is connected.
    pub(crate) running: Vec<String>,
    /// Whether the node is connected to a leader or to a quorum.
    pub(crate) works: bool,
    /// The [time](Restoration::index) of the cluster's restore or recovery, or zero.
    pub(crate) restored_at: u64,
    /// The log index of the latest configuration.
    pub(crate) configured_at: u64,
    /// The cluster that an operator has declared lost, so that this one could start.
    pub(crate) declared_lost: Option<[u8; 16]>,
    /// The cluster for which this node had stopped, and which the operator has discarded since.
    pub(crate) discarded: Option<[u8; 16]>,
}
