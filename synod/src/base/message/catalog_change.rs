//! The commands of the catalog of groups, as they are sent and logged.

use serde::{Deserialize, Serialize};

/// A command. One that no longer fits the catalog does nothing. Variants are only ever added at the end.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Change {
    /// An earlier host of the same node is lost.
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
    /// The first host leads.
    Create {
        definition: Definition,
        hosts: Vec<u64>,
    },
    Delete {
        group: u64,
    },
    /// Adds a replica, in the place of another one or because there are too few.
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
    /// These replicas on one host are all that is left, and each is the only member of its group.
    Recover {
        cluster: u128,
        host: u64,
        kept: Vec<Key>,
    },
    /// The shared log has this generation.
    Advance {
        host: u64,
        generation: u64,
    },
}

/// A replica's id within its group. A node that returns to a group gets a new one. Multi-Paxos has no room for more bits.
pub(crate) type MemberId = u16;

/// Names a replica and its stores. Zero names none.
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

/// What a node says about itself.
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
