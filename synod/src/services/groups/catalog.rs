//! Which groups exist, and where their replicas belong. It is a built-in service of the default group; `synod/spec/Groups.tla` specifies it.
//!
//! Facts in it never come back once they have changed: ids aren't reused, and a replica that leaves does so for good. So a node can act on a
//! catalog that is out of date.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use synod_service::CowMap;

use super::info::ReplicaState;
pub(crate) use crate::base::message::catalog_change::{Change, Definition, Key, MemberId, Offer};

/// What `Catalog::apply` returns for a change that affects no group and no placement. It is the default group's id.
pub(crate) const NO_GROUP: u64 = 0;

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Catalog {
    /// The id of the cluster that wrote this catalog. After a recovery or a restore, that is an earlier cluster until [`Change::Recover`].
    pub(crate) cluster: u128,
    pub(crate) last_id: u64,
    pub(crate) groups: CowMap<u64, CatalogEntry>,
    pub(crate) names: CowMap<String, u64>,
    /// The nodes that take replicas, by the id of their shared log. A node that loses its disk also loses that id.
    pub(crate) hosts: BTreeMap<u64, HostRecord>,
}

/// A node that takes replicas.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct HostRecord {
    pub(crate) offer: Offer,
    pub(crate) is_draining: bool,
    /// The latest generation that the node has reported. A shared log with a lower generation is an old copy.
    pub(crate) generation: u64,
    /// How many replicas it has, how many of those stay, and how many should lead.
    pub(crate) all: u64,
    pub(crate) staying: u64,
    pub(crate) leaders: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct CatalogEntry {
    pub(crate) definition: Definition,
    /// The members with ids up to this one are the voters of the group's first configuration.
    pub(crate) founders: MemberId,
    pub(crate) last_member: MemberId,
    /// The member that should lead.
    pub(crate) leader: MemberId,
    /// The replicas, sorted by member id.
    pub(crate) replicas: Vec<Assignment>,
}

/// A replica, and where it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Assignment {
    pub(crate) member: MemberId,
    pub(crate) host: u64,
    pub(crate) state: ReplicaState,
}

impl Assignment {
    pub(crate) fn stays(&self) -> bool {
        self.state != ReplicaState::Leaving
    }
}

impl CatalogEntry {
    pub(crate) fn replica(&self, member: MemberId) -> Option<&Assignment> {
        self.replicas.iter().find(|it| it.member == member)
    }

    /// Whether a restore has created the group, and hasn't given it its first replica yet.
    pub(crate) fn awaits_restore(&self) -> bool {
        self.last_member == 0
    }

    pub(crate) fn is_moving(&self) -> bool {
        self.replicas.iter().any(|it| matches!(it.state, ReplicaState::Joining | ReplicaState::Leaving))
    }

    fn set_state(&mut self, member: MemberId, from: &[ReplicaState], to: ReplicaState) {
        let found = self.replicas.iter_mut().find(|it| it.member == member && from.contains(&it.state));
        found.into_iter().for_each(|it| it.state = to);
    }

    fn add(&mut self, host: u64, replaces: Option<MemberId>) {
        let is_needed = match replaces {
            Some(old) => self.replica(old).is_some_and(Assignment::stays),
            None => self.replicas.iter().filter(|it| it.stays()).count() < self.definition.replicas.into(),
        };
        let is_taken =
            self.replicas.iter().any(|it| it.host == host && it.stays() && it.state != ReplicaState::Damaged);
        let Some(member) = self.last_member.checked_add(1).filter(|_| is_needed && !is_taken) else { return };
        for old in self.replicas.iter_mut().filter(|it| Some(it.member) == replaces) {
            old.state = ReplicaState::Leaving;
        }
        if replaces == Some(self.leader) {
            self.leader = member;
        }
        self.last_member = member;
        self.replicas.push(Assignment { member, host, state: ReplicaState::Joining });
    }
}

impl Catalog {
    pub(crate) fn by_name(&self, name: &str) -> Option<(u64, &CatalogEntry)> {
        let id = *self.names.get(name)?;
        Some((id, self.groups.get(&id)?))
    }

    /// The node that has this replica, unless its disk was replaced.
    pub(crate) fn node_of(&self, replica: &Assignment) -> Option<u64> {
        self.hosts.get(&replica.host).map(|host| host.offer.node)
    }

    pub(crate) fn host_of(&self, node: u64) -> Option<(u64, &HostRecord)> {
        self.hosts.iter().find(|(_, host)| host.offer.node == node).map(|(id, host)| (*id, host))
    }

    /// Applies a change. Returns the id of the group that may have changed, or `None` if any group may have.
    pub(crate) fn apply(&mut self, change: Change) -> Option<u64> {
        use ReplicaState::{Active, Damaged, Joining};
        match change {
            Change::Register { cluster, host, offer } => self.register(cluster, host, offer),
            Change::Drain { node, is_draining } => {
                let hosts = self.hosts.values_mut().filter(|it| it.offer.node == node);
                hosts.for_each(|host| host.is_draining = is_draining);
            }
            Change::Advance { host, generation } => {
                self.hosts.entry(host).and_modify(|it| it.generation = it.generation.max(generation));
                return Some(NO_GROUP);
            }
            Change::Forget { host } => self.hosts.retain(|id, it| *id != host || it.all > 0),
            Change::Recover { cluster, host, kept } => self.recover(cluster, host, &kept),
            Change::Create { definition, hosts } => return Some(self.create(definition, hosts)),
            Change::Delete { group } => {
                if let Some(record) = self.groups.remove(&group) {
                    self.names.remove(&record.definition.name);
                    count(&mut self.hosts, &record, -1);
                }
                return Some(group);
            }
            Change::Add { group, host, replaces } => return self.edit(group, |it| it.add(host, replaces)),
            Change::Lead(key) => {
                return self.edit(key.group(), |record| {
                    if record.replica(key.member()).is_some_and(Assignment::stays) {
                        record.leader = key.member();
                    }
                });
            }
            Change::Promoted(key) => {
                return self.edit(key.group(), |it| it.set_state(key.member(), &[Joining], Active));
            }
            Change::Damaged(key) => {
                return self.edit(key.group(), |it| it.set_state(key.member(), &[Joining, Active], Damaged));
            }
            Change::Removed(key) => {
                return self.edit(key.group(), |it| {
                    it.replicas.retain(|it| it.member != key.member() || it.stays());
                });
            }
        }
        None
    }

    fn register(&mut self, cluster: u128, host: u64, offer: Offer) {
        let is_draining = self.host_of(offer.node).is_some_and(|(_, it)| it.is_draining);
        let generation = self.hosts.get(&host).map_or(0, |it| it.generation);
        self.hosts.retain(|_, it| it.offer.node != offer.node);
        self.hosts
            .insert(host, HostRecord { offer, is_draining, generation, all: 0, staying: 0, leaders: 0 });
        if self.groups.is_empty() {
            self.cluster = cluster;
        }
        self.hosts.values_mut().for_each(|it| (it.all, it.staying, it.leaders) = (0, 0, 0));
        self.groups.values().for_each(|record| count(&mut self.hosts, record, 1));
    }

    fn create(&mut self, definition: Definition, hosts: Vec<u64>) -> u64 {
        if let Some(id) = self.names.get(&definition.name) {
            return *id;
        }
        let founder = |(member, host)| Assignment { member, host, state: ReplicaState::Active };
        let replicas: Vec<_> = (1..=MemberId::MAX).zip(hosts).map(founder).collect();
        let founders = replicas.last().map_or(0, |it| it.member);
        let record = CatalogEntry { definition, founders, last_member: founders, leader: 1, replicas };
        self.last_id += 1;
        count(&mut self.hosts, &record, 1);
        self.names.insert(record.definition.name.clone(), self.last_id);
        self.groups.insert(self.last_id, record);
        self.last_id
    }

    fn recover(&mut self, cluster: u128, host: u64, kept: &[Key]) {
        let kept: BTreeMap<_, _> = kept.iter().map(|key| (key.group(), key.member())).collect();
        let recovered = |(id, record): (&u64, &CatalogEntry)| {
            let survivor =
                kept.get(id).map(|&member| Assignment { member, host, state: ReplicaState::Active });
            let leader = survivor.map_or(0, |it| it.member);
            (*id, CatalogEntry { leader, replicas: Vec::from_iter(survivor), ..record.clone() })
        };
        (self.cluster, self.groups) = (cluster, self.groups.iter().map(recovered).collect());
        self.hosts.clear();
    }

    fn edit(&mut self, group: u64, change: impl FnOnce(&mut CatalogEntry)) -> Option<u64> {
        if let Some(record) = self.groups.get_mut(&group) {
            count(&mut self.hosts, record, -1);
            change(record);
            count(&mut self.hosts, record, 1);
        }
        Some(group)
    }
}

/// Adds a group to the loads of its hosts, or subtracts it.
fn count(hosts: &mut BTreeMap<u64, HostRecord>, record: &CatalogEntry, sign: i64) {
    for replica in &record.replicas {
        let Some(host) = hosts.get_mut(&replica.host) else { continue };
        let add = |sum: &mut u64, applies: bool| *sum = sum.saturating_add_signed(sign * i64::from(applies));
        let stays = replica.stays() && replica.state != ReplicaState::Damaged;
        add(&mut host.all, true);
        add(&mut host.staying, stays);
        add(&mut host.leaders, stays && replica.member == record.leader);
    }
}
