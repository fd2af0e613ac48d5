//! The commands of the catalog of groups, as they are sent and logged.

use serde::{Deserialize, Serialize};

/// A command to the catalog. An outdated command has no effect. Variants are only ever added at the end.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Adds or updates a host, which is a node's shared log. It replaces any earlier host of the same node, which counts as lost.
    Register {
        cluster: u128,
        host: u64,
        offer: Offer,
    },
    Drain {
        node: u64,
        is_draining: bool,
    },
    /// Drops a host that has no replicas.
    Forget {
        host: u64,
    },
    /// Creates a group with a replica on each host. The first host should lead.
    Create {
        definition: Definition,
        hosts: Vec<u64>,
    },
    Delete {
        group: u64,
    },
    /// Adds a replica, to replace another one or because the group has too few.
    Add {
        group: u64,
        host: u64,
        replaces: Option<MemberId>,
    },
    Lead(Key),
    /// A committed configuration has this voter.
    Promoted(Key),
    /// A committed configuration no longer has this member, and no later one will.
    Removed(Key),
    /// This replica's data is damaged.
    Damaged(Key),
    /// After a recovery of the cluster, only the `kept` replicas on this host are left. Each is the only member of its group.
    Recover {
        cluster: u128,
        host: u64,
        kept: Vec<Key>,
    },
    /// Records the generation of a host's shared log. A log with a lower generation is a stale copy.
    Advance {
        host: u64,
        generation: u64,
    },
}

/// A replica's id within its group. A node that returns to a group gets a new one. Multi-Paxos has no room for more bits.
pub(crate) type MemberId = u16;

/// Identifies a replica and its stores: the group's id in the high bits, and the member id in the low 16. Zero is no replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Key(pub(crate) u64);

impl Key {
    pub(crate) fn new(group: u64, member: MemberId) -> Self {
        Self(group << MemberId::BITS | u64::from(member))
    }

    /// The keys of all replicas of a group.
    pub(crate) fn all_of(group: u64) -> std::ops::RangeInclusive<Self> {
        Self::new(group, 0)..=Self::new(group, MemberId::MAX)
    }

    pub(crate) fn group(self) -> u64 {
        self.0 >> MemberId::BITS
    }

    pub(crate) fn member(self) -> MemberId {
        let [low, high, ..] = self.0.to_le_bytes();
        MemberId::from_le_bytes([low, high])
    }
}

/// What a node registers in the catalog, for the placement of replicas.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Offer {
    pub(crate) node: u64,
    pub(crate) zone: String,
    pub(crate) capacity: u64,
    pub(crate) kinds: Vec<String>,
    /// Whether its disk is full.
    pub(crate) is_full: bool,
}

/// What the creator of a group has chosen.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Definition {
    pub(crate) name: String,
    pub(crate) kind: String,
    pub(crate) protocol: String,
    pub(crate) replicas: u8,
}
