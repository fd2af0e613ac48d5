//! Combines the catalog with the nodes' inventories: who votes in each group, and the status of these replicas. All functions are pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::membership::redundancy::{Condition, ReplicaHealth, check, condition};
use synod_membership::configuration::Configuration;
use synod_transport::ids::NodeId;
use synod_transport::quorum::NodeSet;

use super::inventory::{Inventory, Item, Membership};
use crate::base::message::health::DEFAULT_GROUP;
use crate::base::quorum::is_majority;
use crate::replica::health::reports::{Reports, Shortfall};
use crate::services::groups::catalog::{Assignment, Catalog, CatalogEntry, Key, MemberId};
use crate::services::groups::info::ReplicaState;

pub(crate) struct Census {
    pub(crate) catalog: Catalog,
    members: Configuration,
    /// The nodes that have answered.
    answers: BTreeMap<u64, Inventory>,
    /// The node of each shared log that can still run.
    homes: BTreeMap<u64, u64>,
    /// Silent members whose name another member has taken. Their disks are probably gone, but nobody knows.
    superseded: BTreeSet<u64>,
}

/// The status of a replica, as far as its node and the catalog tell.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReplicaStatus {
    Serving,
    /// Its node answers, and hasn't started it yet.
    Starting,
    /// Its node doesn't answer.
    Silent,
    /// The replica has stopped. It runs again when its node restarts with a corrected program.
    Failed,
    Lost,
}

/// The voters that need a majority together, each with its node.
pub(crate) type Voters = Vec<(NodeId, ReplicaStatus)>;

/// Whether a replica that hasn't shown its data still counts as a copy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Assumption {
    /// The replica counts. An operator decides, and can know that a silent node will return, unless another node has taken its name.
    Optimistic,
    /// The replica doesn't count, because nobody knows whether a silent node still has its disk.
    Pessimistic,
}

impl Census {
    pub(super) fn new(
        catalog: Catalog,
        members: Configuration,
        answers: BTreeMap<u64, Inventory>,
        superseded: BTreeSet<u64>,
    ) -> Self {
        let inventories = || answers.iter().map(|(node, it)| (*node, it));
        let home = |host: u64, node: u64| {
            let claims = |(_, it): &(u64, &Inventory)| it.host == Some(host);
            let claimed = inventories().filter(claims).map(|(other, _)| other).max_by_key(|it| *it == node);
            let is_gone = members.is_retired(NodeId::new(node))
                || inventories()
                    .any(|(other, it)| it.former.contains(&node) || (other == node && it.host.is_some()));
            claimed.or((!is_gone).then_some(node))
        };
        let homes =
            catalog.hosts.iter().filter_map(|(id, it)| Some((*id, home(*id, it.offer.node)?))).collect();
        Self { catalog, members, answers, homes, superseded }
    }

    /// Whether the replicas in this shared log should be replaced without waiting for its node.
    pub(crate) fn is_abandoned(&self, host: u64) -> bool {
        match self.homes.get(&host) {
            Some(node) => self.superseded.contains(node),
            None => self.catalog.hosts.contains_key(&host),
        }
    }

    pub(crate) fn is_superseded(&self, node: NodeId) -> bool {
        self.superseded.contains(&node.get())
    }

    /// The sets of voters that a group really has. The catalog differs from them only during a move, and after a recovery.
    pub(crate) fn voters(&self, group: u64, record: &CatalogEntry) -> Vec<Voters> {
        let may_differ =
            record.is_moving() || record.replicas.iter().any(|it| it.state == ReplicaState::Damaged);
        let reported = may_differ.then(|| self.newest_membership(group, record)).flatten();
        let voter = |member: &MemberId| {
            record
                .replica(*member)
                .map_or((NodeId::ZERO, ReplicaStatus::Lost), |replica| self.status(group, replica))
        };
        match reported {
            Some(membership) => membership.voters.iter().map(|set| set.iter().map(voter).collect()).collect(),
            None => vec![self.statuses(group, record, |it| it.state != ReplicaState::Joining)],
        }
    }

    pub(crate) fn statuses(
        &self,
        group: u64,
        record: &CatalogEntry,
        is_wanted: fn(&Assignment) -> bool,
    ) -> Voters {
        record.replicas.iter().filter(|it| is_wanted(it)).map(|it| self.status(group, it)).collect()
    }

    /// A number that changes whenever the group's move makes progress.
    pub(super) fn progress(&self, group: u64, record: &CatalogEntry) -> u64 {
        let own = u64::from(record.last_member);
        self.memberships(group, record)
            .fold(own, |sum, it| sum.wrapping_add(it.index).wrapping_add(it.progress))
    }

    /// The names of the groups that can't do without these nodes.
    pub(super) fn groups_that_need(&self, nodes: &[NodeId], assumption: Assumption) -> Vec<&str> {
        let needs_them = |(id, record): &(&u64, &CatalogEntry)| {
            // Also check the voters after the move, because a move that has begun may finish at any moment.
            let next = self.statuses(**id, record, Assignment::stays);
            self.voters(**id, record).iter().chain([&next]).any(|voters| {
                self.needs(voters, nodes, assumption)
                    || self.stalls_without(voters, nodes, |it| it.stalled.contains(id))
            })
        };
        self.catalog.groups.iter().filter(needs_them).map(|(_, it)| it.definition.name.as_str()).collect()
    }

    /// The name of a group whose other voters are stalled.
    pub(super) fn group_that_stalls_without(&self, nodes: &[NodeId]) -> Option<&str> {
        let stalls = |(id, record): &(&u64, &CatalogEntry)| {
            let sets = self.voters(**id, record);
            sets.iter().any(|voters| self.stalls_without(voters, nodes, |it| it.stalled.contains(id)))
        };
        self.catalog.groups.iter().find(stalls).map(|(_, it)| it.definition.name.as_str())
    }

    pub(super) fn default_group_needs(&self, nodes: &[NodeId]) -> bool {
        self.default_voters().iter().any(|voters| self.needs(voters, nodes, Assumption::Pessimistic))
    }

    pub(super) fn default_group_stalls_without(&self, nodes: &[NodeId]) -> bool {
        self.default_voters().iter().any(|it| self.stalls_without(it, nodes, |it| it.is_default_stalled))
    }

    /// A group that votes on these nodes, and would do worse without them. The default group has no name.
    pub(super) fn shortfall(&self, nodes: &[NodeId], reports: &Reports) -> Option<(Option<&str>, Shortfall)> {
        let serving = |set: &Voters| {
            Vec::from_iter(
                set.iter().filter(|(_, status)| *status == ReplicaStatus::Serving).map(|(node, _)| *node),
            )
        };
        // A group whose application has panicked has no quorum anyway, and must not hold up the restarts that repair it.
        let is_affected = |set: &&Voters| {
            is_majority(serving(set).len(), set.len())
                && set.iter().any(|(node, status)| {
                    nodes.contains(node) && matches!(status, ReplicaStatus::Serving | ReplicaStatus::Starting)
                })
        };
        let find = |group, sets: &[Voters]| {
            sets.iter().filter(is_affected).find_map(|set| {
                let rest = Vec::from_iter(serving(set).into_iter().filter(|it| !nodes.contains(it)));
                reports.check(group, (&serving(set), set.len()), (&rest, set.len())).err()
            })
        };
        let in_group = |(id, record): (&u64, &CatalogEntry)| find(*id, &self.voters(*id, record));
        let others = || {
            self.catalog
                .groups
                .iter()
                .find_map(|it| Some((Some(it.1.definition.name.as_str()), in_group(it)?)))
        };
        find(DEFAULT_GROUP, &self.default_voters()).map(|it| (None, it)).or_else(others)
    }

    /// Whether a group has a voter on a node without any stalled replica.
    pub(crate) fn can_apply(&self, group: u64) -> bool {
        let sets = self.catalog.groups.get(&group).map(|record| self.voters(group, record));
        let applies = |voter: &(NodeId, ReplicaStatus)| {
            self.applies(*voter, |it| it.is_default_stalled || !it.stalled.is_empty())
        };
        sets.iter().flatten().flatten().any(applies)
    }

    fn default_voters(&self) -> [Voters; 2] {
        let status = |id: NodeId| {
            (
                id,
                if self.answers.contains_key(&id.get()) {
                    ReplicaStatus::Serving
                } else {
                    ReplicaStatus::Silent
                },
            )
        };
        [self.members.incoming(), self.members.outgoing()].map(|set: NodeSet| {
            set.slots().filter_map(|slot| self.members.ids().id(slot)).map(status).collect()
        })
    }

    /// Whether only stalled voters would be left serving without these nodes. Stalled voters can keep a quorum, but apply no commands.
    fn stalls_without(
        &self,
        voters: &Voters,
        nodes: &[NodeId],
        is_stalled: impl Fn(&Inventory) -> bool,
    ) -> bool {
        let serving = voters.iter().filter(|(_, status)| *status == ReplicaStatus::Serving);
        let (applying, stalled): (Voters, Voters) = serving.partition(|it| self.applies(**it, &is_stalled));
        !applying.is_empty() && !stalled.is_empty() && applying.iter().all(|(node, _)| nodes.contains(node))
    }

    fn applies(
        &self,
        (node, status): (NodeId, ReplicaStatus),
        is_stalled: impl Fn(&Inventory) -> bool,
    ) -> bool {
        status == ReplicaStatus::Serving && !self.answers.get(&node.get()).is_some_and(is_stalled)
    }

    fn needs(&self, voters: &Voters, nodes: &[NodeId], assumption: Assumption) -> bool {
        let is_presumed_lost = |node| {
            !nodes.contains(&node) && (assumption == Assumption::Pessimistic || self.is_superseded(node))
        };
        let judge = |&(node, status): &(NodeId, ReplicaStatus)| match status {
            ReplicaStatus::Starting | ReplicaStatus::Silent if is_presumed_lost(node) => {
                (node, ReplicaHealth::Lost)
            }
            status => (node, status.replica()),
        };
        check(&Vec::from_iter(voters.iter().map(judge)), nodes).is_err()
    }

    pub(crate) fn status(&self, group: u64, replica: &Assignment) -> (NodeId, ReplicaStatus) {
        match replica.state {
            ReplicaState::Damaged => (NodeId::ZERO, ReplicaStatus::Lost),
            _ => self.reported_status(group, replica),
        }
    }

    /// The status that the replica's node reports, even if the catalog marks the replica as damaged. A recovery marks intact replicas in that way.
    pub(crate) fn reported_status(&self, group: u64, replica: &Assignment) -> (NodeId, ReplicaStatus) {
        let Some(node) = self.homes.get(&replica.host) else { return (NodeId::ZERO, ReplicaStatus::Lost) };
        let status = match (self.answers.get(node), self.item(group, replica)) {
            (None, _) => ReplicaStatus::Silent,
            (_, Some(Item::Running(_))) => ReplicaStatus::Serving,
            (_, None) => ReplicaStatus::Starting,
            (_, Some(Item::Failed)) => ReplicaStatus::Failed,
            (_, Some(Item::Damaged)) => ReplicaStatus::Lost,
        };
        (NodeId::new(*node), status)
    }

    fn item(&self, group: u64, replica: &Assignment) -> Option<&Item> {
        let inventory = self.answers.get(self.homes.get(&replica.host)?)?;
        inventory.replicas.get(&Key::new(group, replica.member))
    }

    fn memberships(&self, group: u64, record: &CatalogEntry) -> impl Iterator<Item = &Membership> {
        record.replicas.iter().filter_map(move |replica| match self.item(group, replica)? {
            Item::Running(membership) => Some(membership),
            _ => None,
        })
    }

    /// The newest membership that a replica reports. At the same index, fewer sets of voters win: that replica knows that the entry is committed.
    fn newest_membership(&self, group: u64, record: &CatalogEntry) -> Option<&Membership> {
        let known = self.memberships(group, record).filter(|it| !it.voters.is_empty());
        known.max_by_key(|it| (it.index, Reverse(it.voters.len())))
    }
}

impl ReplicaStatus {
    pub(crate) fn replica(self) -> ReplicaHealth {
        match self {
            Self::Serving => ReplicaHealth::Serving,
            Self::Starting | Self::Silent | Self::Failed => ReplicaHealth::Offline,
            Self::Lost => ReplicaHealth::Lost,
        }
    }
}

/// The worst condition of these sets of voters, if `judge` is right about each replica.
pub(crate) fn worst_condition(
    sets: &[Voters],
    judge: impl Fn(NodeId, ReplicaStatus) -> ReplicaHealth,
) -> Condition {
    let each = |voters: &Voters| {
        condition(&Vec::from_iter(voters.iter().map(|&(node, status)| (node, judge(node, status)))))
    };
    sets.iter().map(each).min().unwrap_or(Condition::Lost)
}
