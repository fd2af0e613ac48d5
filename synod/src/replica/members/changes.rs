//! Changes of the cluster's members and of the default group's leader. Each describes a goal and takes safe steps towards it, so it can always be repeated.

mod polling;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use crate::membership::autopilot::Action;
use async_trait::async_trait;
use futures_util::future::BoxFuture;
use synod_membership::configuration::{Change, ChangeError, Configuration, Member, StoreId};
use synod_node::Status;
use synod_replica::internal::steps::{Goal, Step, voters};
use synod_replica::internal::view::Plan;
use synod_tcp::Peers;
use synod_transport::ids::{LogIndex, NodeId, Position};
use tokio::sync::{OwnedMutexGuard, watch};

use super::address_book::point_to;
use super::names::Names;
use super::priorities::Priorities;
use super::steering::{Ask, Steering, Topology};
use crate::base::error::OperationError;
use crate::net::rpc::{Roster, Target};
use crate::replica::clock::Clock;
use crate::replica::health::LocalHealth;
use crate::replica::health::reports::Poller;
use crate::replica::upkeep::compaction::LocalReplica;
use crate::storage::sources::Sources;

/// How long the status may lag behind the protocol.
const STATUS_DELAY: Duration = Duration::from_millis(100);

/// Computes the goal from the current configuration.
type Aim<'a> = dyn Fn(&Configuration) -> Result<Goal, OperationError> + Sync + 'a;

/// Who wants a member removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Removal {
    /// The autopilot, or the member's successor.
    Automatic,
    /// An operator.
    Requested,
    /// An operator who accepts the loss of groups.
    Forced,
}

/// Checks a removal against the other groups.
#[async_trait]
pub(crate) trait Guard: Send + Sync {
    /// Fails if groups need the node. The permission holds until the returned guard is dropped, or the members change.
    async fn permit(&self, node: NodeId, removal: Removal) -> Result<OwnedMutexGuard<()>, OperationError>;
}

/// Changes the members and the leader of the default group, with any protocol and any service.
pub(crate) struct Changes {
    pub(crate) id: NodeId,
    pub(crate) replica: LocalReplica,
    /// On a leader with an autopilot: what to do next, in the order of preference.
    pub(in crate::replica) advice: watch::Receiver<Vec<Action>>,
    pub(crate) health: LocalHealth,
    pub(in crate::replica) poller: Poller,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) peers: Peers,
    pub(crate) names: Names,
    pub(crate) priorities: Priorities,
    pub(crate) clock: Arc<Clock>,
    pub(crate) sources: Arc<Sources>,
    /// False for a [lone founder](crate::replica::rivalry).
    pub(crate) may_grow: bool,
    /// Unset for a bare `Service`, which has no other groups.
    pub(crate) guard: OnceLock<Weak<dyn Guard>>,
}

impl Changes {
    pub(crate) fn members(&self) -> Configuration {
        self.replica.view.borrow().members.1.clone()
    }

    /// The entry with the latest configuration.
    pub(crate) fn version(&self) -> Position {
        self.replica.view.borrow().members.0
    }

    /// Waits until the latest configuration is no longer the one at `since`. `None` if the node has stopped.
    pub(crate) async fn changed(&self, since: Position) -> Option<()> {
        self.replica.view.clone().wait_for(|view| view.members.0 != since).await.ok().map(drop)
    }

    /// A member's address and host name. A member may have moved without telling the cluster, so its connected address is preferred.
    pub(crate) fn locate(&self, id: NodeId) -> Option<(SocketAddr, Option<String>)> {
        let member = *self.replica.view.borrow().members.1.get(id)?;
        let connected = self.peers.reached(id).filter(|it| !self.names.is_alias(member.store, *it));
        Some((connected.unwrap_or(member.address), self.names.of(member.store)))
    }

    /// How to dial a member.
    pub(crate) fn target(&self, id: NodeId) -> Option<Target> {
        self.locate(id).map(|(address, name)| Target::new(address, name.as_deref()))
    }

    /// The `host:port` that a member advertises.
    pub(crate) fn advertised(&self, member: &Member) -> String {
        self.names.of(member.store).unwrap_or_else(|| member.address.to_string())
    }

    pub(crate) fn roster(&self) -> Roster {
        self.members().iter().filter_map(|(id, _)| self.locate(id)).collect()
    }

    /// Keeps a further transport up to date with the members' addresses and names, until the node stops. `changed` gets each configuration.
    pub(crate) async fn follow_members(&self, peers: &Peers, changed: impl Fn(&Configuration)) {
        let addresses = async {
            loop {
                let (version, members) = self.replica.view.borrow().members.clone();
                for (id, member) in members.iter().filter(|(id, _)| *id != self.id) {
                    point_to(peers, id, member.address);
                }
                changed(&members);
                let Some(()) = self.changed(version).await else { return };
            }
        };
        tokio::join!(biased; addresses, self.follow_names(peers));
    }

    /// Keeps a transport up to date with the members' names, until the node stops.
    pub(in crate::replica) async fn follow_names(&self, peers: &Peers) {
        let mut host_names = self.names.host_names();
        loop {
            let version = self.version();
            self.names.apply(&self.members(), peers);
            tokio::select! {
                biased;
                changed = self.changed(version) => if changed.is_none() { return },
                _ = host_names.changed() => {}
            }
        }
    }

    pub(crate) fn progress(&self) -> BTreeMap<NodeId, LogIndex> {
        self.replica.view.borrow().matched.clone()
    }

    /// Steers a replica of any group on this node.
    pub(crate) fn steer<'a>(&'a self, replica: &'a LocalReplica, topology: Topology) -> Steering<'a> {
        let group = replica.stored.group;
        let ask: Ask<'a> =
            Box::new(move |nodes, depth| Box::pin(self.reports_on([group].into(), nodes, depth)));
        Steering { replica, topology, ask }
    }

    /// The topology of the default group.
    pub(in crate::replica) fn topology(&self) -> Topology {
        let members = self.members();
        let connected = voters(&members).into_iter().filter(|id| self.peers.reached(*id).is_some());
        let successors = connected.map(|id| (id, 0)).collect();
        Topology { nodes: members.iter().map(|(id, _)| (id, id)).collect(), successors }
    }

    pub(crate) async fn add_learner(
        &self,
        store: StoreId,
        address: SocketAddr,
    ) -> Result<NodeId, OperationError> {
        loop {
            let members = self.members();
            if let Some((id, _)) = members.iter().find(|(_, member)| member.store == store) {
                return self.relocate(id, store, address).await.map(|()| id);
            }
            if !self.may_grow && members.ids().ids() == [self.id] {
                return Err(OperationError::LoneFounder);
            }
            self.change(Change::AddLearner { id: members.next_id(), store, address }).await?;
        }
    }

    pub(crate) async fn relocate(
        &self,
        id: NodeId,
        store: StoreId,
        address: SocketAddr,
    ) -> Result<(), OperationError> {
        loop {
            let members = self.members();
            match members.get(id).filter(|member| member.store == store) {
                Some(member) if member.address != address => {
                    // Use the new address before the change commits. If so many nodes have moved that nobody leads, this is how they reconnect.
                    if id != self.id {
                        point_to(&self.peers, id, address);
                    }
                    self.change(Change::ChangeAddress { id, store, address }).await?;
                }
                member => {
                    self.own().confirm().await?;
                    return member.map(drop).ok_or(OperationError::Removed(id));
                }
            }
        }
    }

    pub(crate) async fn promote(&self, id: NodeId) -> Result<(), OperationError> {
        let goal = |members: &_| find(members, id).and_then(|()| goal(members, &[id], &[], None));
        self.reach(&goal, Removal::Requested).await
    }

    /// Like [`promote`](Self::promote), but takes the votes of the member's [predecessors](Self::predecessors) and stand-ins, and removes the
    /// predecessors that no group needs.
    pub(in crate::replica) async fn promote_successor(&self, id: NodeId) -> Result<(), OperationError> {
        let was_learner = !self.members().votes(id);
        let goal = |members: &_| {
            let mut others = self.predecessors(members, id);
            others.extend(self.stand_ins(members, id).into_iter().filter(|_| was_learner));
            find(members, id).and_then(|()| goal(members, &[id], &others, None))
        };
        self.reach(&goal, Removal::Automatic).await?;
        for old in self.predecessors(&self.members(), id) {
            match self.remove(old, Removal::Automatic).await {
                Err(OperationError::Needed(why)) => {
                    tracing::warn!("node {old} stays a learner, because {why}");
                }
                removed => removed?,
            }
        }
        Ok(())
    }

    /// The older members that member `id` replaces. A member that is still running never counts, even if its name matches.
    pub(crate) fn predecessors(&self, members: &Configuration, id: NodeId) -> Vec<NodeId> {
        let mut found = self.names.predecessors(members, id);
        found.retain(|other| *other != self.id && self.peers.reached(*other).is_none());
        found
    }

    /// The later members that have replaced member `id`, and don't run. If that member does, its host has booted without its volume in between.
    pub(crate) fn stand_ins(&self, members: &Configuration, id: NodeId) -> Vec<NodeId> {
        let later = members
            .iter()
            .map(|(other, _)| other)
            .filter(|it| *it > id && *it != self.id && self.peers.reached(*it).is_none());
        later.filter(|it| self.names.predecessors(members, *it).contains(&id)).collect()
    }

    pub(crate) async fn remove(&self, id: NodeId, removal: Removal) -> Result<(), OperationError> {
        // Demote a member that has a successor first, so that it loses its vote even if groups then block its removal.
        let members = self.members();
        if members.votes(id)
            && members.iter().any(|(other, _)| self.predecessors(&members, other).contains(&id))
        {
            self.reach(&|members| goal(members, &[], &[id], None), removal).await?;
        }
        self.reach(&|members| goal(members, &[], &[], Some(id)), removal).await
    }

    pub(crate) async fn replace(
        &self,
        old: NodeId,
        new: NodeId,
        removal: Removal,
    ) -> Result<(), OperationError> {
        if old == new {
            return Err(OperationError::Itself(old));
        }
        let goal = |members: &Configuration| {
            find(members, new)?;
            if !members.is_retired(old) {
                find(members, old)?;
            }
            goal(members, &[new], &[], Some(old))
        };
        self.reach(&goal, removal).await
    }

    pub(crate) async fn transfer(&self, to: Option<NodeId>) -> Result<(), OperationError> {
        if to == Some(self.id) && self.leader() == Some(self.id) {
            return Ok(());
        }
        match to {
            Some(successor) => {
                self.check_successor(successor).await?;
                self.own().transfer(to).await?;
            }
            None => self.own().resign().await?,
        }
        // The status follows a moment later, unless this node has been elected again.
        let mut status = self.status.clone();
        drop(tokio::time::timeout(STATUS_DELAY, status.wait_for(|it| it.leader != Some(self.id))).await);
        Ok(())
    }

    /// Waits for suggestions of the autopilot, and follows the first one that loses no group. `None` if the node has stopped.
    pub(crate) async fn follow_advice(&self) -> Option<Result<(), OperationError>> {
        let advice = self.advice.clone().wait_for(|advice| !advice.is_empty()).await.ok()?.clone();
        let mut followed = Ok(());
        for action in advice {
            followed = self.follow(action).await;
            if !matches!(followed, Err(OperationError::Needed(_))) {
                break;
            }
        }
        Some(followed)
    }

    async fn follow(&self, action: Action) -> Result<(), OperationError> {
        match action {
            Action::Change(request) => {
                let leaving = if let Change::RemoveLearner(id) = request.change { Some(id) } else { None };
                let _permit = self.permit(leaving, Removal::Automatic).await?;
                self.own().take(request.based_on, Step::Change(request.change)).await
            }
            Action::TransferLeadership(_) => self.own().resign().await,
        }
    }

    /// Asks the guard whether `leaving` may be removed. The caller's change must be based on a configuration from before this call, so that two
    /// concurrent removals can't each count on the node that the other removes.
    async fn permit(
        &self,
        leaving: Option<NodeId>,
        removal: Removal,
    ) -> Result<Option<OwnedMutexGuard<()>>, OperationError> {
        let Some((node, guard)) = leaving.zip(self.guard.get()) else { return Ok(None) };
        guard.upgrade().ok_or(OperationError::Stopped)?.permit(node, removal).await.map(Some)
    }

    fn leader(&self) -> Option<NodeId> {
        self.status.borrow().leader
    }

    /// Makes one change after another until this goal is reached.
    fn reach<'a>(&'a self, goal: &'a Aim<'a>, removal: Removal) -> BoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            loop {
                let (steering, mut leaving) = (self.own(), None);
                let aim = |members: &_| goal(members).inspect(|it| leaving = it.removed.first().copied());
                let Plan { based_on, members, step } = steering.plan(aim)?;
                let Some(step) = step else { return steering.confirm().await };
                // Ask for permission before each step, not only the last, so that a node whose removal is refused keeps its vote.
                let _permit = self.permit(leaving.filter(|id| members.get(*id).is_some()), removal).await?;
                steering.take(based_on, step).await?;
            }
        })
    }

    async fn change(&self, change: Change) -> Result<(), OperationError> {
        self.own().take(self.version(), Step::Change(change)).await
    }

    fn own(&self) -> Steering<'_> {
        self.steer(&self.replica, self.topology())
    }
}

fn find(members: &Configuration, id: NodeId) -> Result<(), OperationError> {
    match members.get(id) {
        Some(_) => Ok(()),
        None if members.is_retired(id) => Err(OperationError::Removed(id)),
        None => Err(ChangeError::NotAMember(id).into()),
    }
}

/// The goal that `voters` are promoted, `learners` are demoted, and `gone` is removed. Fails unless that leaves a valid configuration.
fn goal(
    members: &Configuration,
    voters: &[NodeId],
    learners: &[NodeId],
    gone: Option<NodeId>,
) -> Result<Goal, OperationError> {
    let stay = members.iter().filter(|(id, _)| gone != Some(*id));
    let next = stay.map(|(id, member)| match (voters.contains(&id), learners.contains(&id)) {
        (true, _) => (id, Member::voter(member.store, member.address)),
        (_, true) => (id, Member::learner(member.store, member.address)),
        _ => (id, *member),
    });
    Configuration::new(next).map_err(ChangeError::from)?;
    Ok(Goal {
        added: Vec::new(),
        voters: voters.to_vec(),
        learners: learners.to_vec(),
        removed: Vec::from_iter(gone),
    })
}
