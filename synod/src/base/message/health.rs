//! What a replica can do, and why not. It travels in CBOR, so later versions can add causes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use synod_replica::internal::fitness::{Ability, Fitness};

/// The number of the default group.
pub(crate) const DEFAULT_GROUP: u64 = 0;

/// Something that is wrong with a node or a replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Cause {
    #[error("the disk is full")]
    DiskFull,
    #[error("a sync is overdue")]
    SyncOverdue,
    /// Only a checkup finds this cause and the next three.
    #[error("a write to the data directory has failed")]
    WriteFailed,
    #[error("a file in the data directory is missing, damaged or unreadable; the node's log names it")]
    Damaged,
    #[error("the log of the default group is far behind")]
    Behind,
    #[error("new TLS connections fail, so a restart would too; check the certificates")]
    NoHandshake,
    #[error("a replica is stalled")]
    Stalled,
    #[error(
        "the TLS certificate or secret on the disk is expired or was refused, or is missing, so a restart \
         with these paths would fail; correct the files, or if they have moved, link the old paths to them"
    )]
    Certificate,
    #[error(
        "a start without data could create a second cluster; list all voters in `bootstrap`, or set `join_only`, or use `Start::Existing`"
    )]
    MayCreateCluster,
    #[error("grants of locks are suspended since a restore; run `synodctl resume-locks`")]
    LocksSuspended,
    #[error(
        "clients can reach the peer port, which takes plaintext, and pose as a member there; move the peers to https://"
    )]
    OpenPeerPort,
    #[error("a later version reports a problem")]
    #[serde(other)]
    Unknown,
}

impl Cause {
    pub(crate) const CANNOT_STORE: &[Self] = &[
        Self::DiskFull,
        Self::SyncOverdue,
        Self::WriteFailed,
        Self::NoHandshake,
        Self::Damaged,
        Self::Behind,
    ];

    /// The causes that have a series in the gauge `synod_problem`, each with its label.
    pub(crate) const LABELS: [(Self, &str); 5] = [
        (Self::SyncOverdue, "sync_overdue"),
        (Self::Certificate, "certificate"),
        (Self::MayCreateCluster, "may_create_cluster"),
        (Self::LocksSuspended, "locks_suspended"),
        (Self::OpenPeerPort, "open_peer_port"),
    ];
}

/// The health of all replicas on a node. They share most causes, so its size doesn't grow with the number of healthy, idle ones.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NodeHealth {
    pub(crate) causes: BTreeSet<Cause>,
    /// The groups whose replica votes, but is stalled, hangs, or differs from the majority.
    pub(crate) stalled: BTreeSet<u64>,
    /// The groups whose replica has given up the leadership because of a slow disk, which hasn't recovered.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) slow: BTreeSet<u64>,
    /// The last applied entry of each replica that may have more to apply. Only the answer to a `Poll` has these, and only for the groups that it names.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) replaying: BTreeMap<u64, u64>,
}

/// The health of one replica. Each cause says why it can't do that.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Health {
    pub(crate) store: Option<Cause>,
    pub(crate) apply: Option<Cause>,
    pub(crate) restart: Option<Cause>,
    pub(crate) is_slow: bool,
    /// The last applied entry, unless that is all that the replica knows to be committed.
    pub(crate) applied: Option<u64>,
}

impl NodeHealth {
    pub(crate) fn of(&self, group: u64) -> Health {
        let find = |causes| self.find(group, causes);
        Health {
            store: find(Cause::CANNOT_STORE),
            apply: self.stalled.contains(&group).then_some(Cause::Stalled).or(find(&[Cause::Stalled])),
            restart: find(&[Cause::Certificate, Cause::NoHandshake]),
            is_slow: self.slow.contains(&group),
            applied: self.replaying.get(&group).copied(),
        }
    }

    /// The first of these causes that holds for the replica of a group.
    pub(crate) fn find(&self, group: u64, causes: &[Cause]) -> Option<Cause> {
        let holds = |it: &Cause| self.causes.contains(it) && (*it != Cause::Behind || group == DEFAULT_GROUP);
        causes.iter().copied().find(holds)
    }
}

impl Health {
    /// A node that is stopping can't lead either, and reports no health at all.
    pub(crate) fn can_lead(self) -> bool {
        self.store.is_none() && self.apply.is_none()
    }

    /// Whether it would also keep the leadership. Only such a replica takes over from a healthy leader.
    pub(crate) fn leads_well(self) -> bool {
        self.can_lead() && !self.is_slow
    }

    pub(crate) fn fitness(self) -> Fitness {
        let ability = match (self.apply, self.store) {
            (Some(_), _) => Ability::Nothing,
            (None, Some(_)) => Ability::Reads,
            (None, None) => Ability::Writes,
        };
        Fitness { ability, applied: self.applied.unwrap_or(u64::MAX).into(), has_fast_disk: !self.is_slow }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_of_a_later_version_hides_no_other() {
        let later = minicbor_serde::to_vec(serde_json::json!({ "causes": ["Flooded", "DiskFull"] })).unwrap();
        assert_eq!(
            minicbor_serde::from_slice::<NodeHealth>(&later).unwrap().of(7).store,
            Some(Cause::DiskFull)
        );
    }
}
