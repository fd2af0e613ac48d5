//! Changes of the members and the leader. Each describes a goal and takes safe steps towards it, so it can always be repeated.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use synod_membership::autopilot::Action;
use synod_membership::configuration::{Change, ChangeError, Configuration, Member, Request, StoreId, plan};
use synod_node::{CommandError, Status};
use synod_tcp::Peers;
use synod_transport::ids::{LogIndex, NodeId, Position};
use synod_transport::machine::Refusal;
use synod_transport::quorum::{NodeSet, Phase, QuorumSystem as _, Verdict};
use synod_transport::replication::{Command, News};
use tokio::sync::{OwnedMutexGuard, watch};

use super::clock::Clock;
use super::connected::{Operate, View, point_to};
use super::names::Names;
use super::priorities::Priorities;
use crate::base::error::OperationError;
use crate::net::rpc::{Roster, Target};

/// How long the status may lag behind the protocol.
const STATUS_DELAY: Duration = Duration::from_millis(100);

/// Computes the wanted configuration from the current one.
type Goal<'a> = dyn Fn(&Configuration) -> Result<Configuration, OperationError> + Sync + 'a;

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

/// Checks a removal against the other groups: whether they need the member, and which members are running.
#[async_trait]
pub(crate) trait Guard: Send + Sync {
    /// Fails if groups need the node. The permission holds until the returned guard is dropped, or the members change.
    async fn permit(&self, node: NodeId, removal: Removal) -> Result<OwnedMutexGuard<()>, OperationError>;

    /// Asks these members, and returns those that answer.
    async fn running(&self, members: &Configuration) -> Vec<NodeId>;
}

/// Changes the members and the leader of the default group, with any protocol and any service.
pub(crate) struct Changes {
    pub(crate) id: NodeId,
    pub(super) control: Arc<dyn Operate>,
    pub(crate) view: watch::Receiver<View>,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) peers: Peers,
    pub(crate) names: Names,
    pub(crate) priorities: Priorities,
    pub(crate) clock: Arc<Clock>,
    /// Unset for a bare `Service`, which has no other groups.
    pub(crate) guard: OnceLock<Weak<dyn Guard>>,
}

impl Changes {
    pub(crate) fn members(&self) -> Configuration {
        self.view.borrow().members.1.clone()
    }

    /// The entry with the latest configuration.
    pub(crate) fn version(&self) -> Position {
        self.view.borrow().members.0
    }

    /// Waits until the latest configuration is no longer the one at `since`. `None` if the node has stopped.
    pub(crate) async fn changed(&self, since: Position) -> Option<()> {
        self.view.clone().wait_for(|view| view.members.0 != since).await.ok().map(drop)
    }

    /// A member's address and host name. A member with a name may have moved without telling the cluster, so its connected address is preferred.
    pub(crate) fn locate(&self, id: NodeId) -> Option<(SocketAddr, Option<String>)> {
        let member = *self.view.borrow().members.1.get(id)?;
        let name = self.names.of(member.store);
        Some((name.as_ref().and_then(|_| self.peers.reached(id)).unwrap_or(member.address), name))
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
                let (version, members) = self.view.borrow().members.clone();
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
    pub(super) async fn follow_names(&self, peers: &Peers) {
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
        self.view.borrow().matched.clone()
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
                    self.confirm().await?;
                    return member.map(drop).ok_or(OperationError::Removed(id));
                }
            }
        }
    }

    pub(crate) async fn promote(&self, id: NodeId) -> Result<(), OperationError> {
        let goal = |members: &_| find(members, id).and_then(|()| goal(members, &[id], &[], None));
        self.reach(&goal, Removal::Requested).await
    }

    /// Like [`promote`](Self::promote), but takes the votes of the member's [predecessors](Self::predecessors), and removes those that no group needs.
    pub(super) async fn promote_successor(&self, id: NodeId) -> Result<(), OperationError> {
        let goal = |members: &_| {
            find(members, id).and_then(|()| goal(members, &[id], &self.predecessors(members, id), None))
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
        self.command(Command::Transfer(to)).await?;
        // The status follows a moment later, unless this node has been elected again.
        let mut status = self.status.clone();
        drop(tokio::time::timeout(STATUS_DELAY, status.wait_for(|it| it.leader != Some(self.id))).await);
        Ok(())
    }

    /// Waits for suggestions of the autopilot, and follows the first one that loses no group. `None` if the node has stopped.
    pub(crate) async fn follow_advice(&self) -> Option<Result<(), OperationError>> {
        let advice = self.view.clone().wait_for(|view| !view.advice.is_empty()).await.ok()?.advice.clone();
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
                self.command(Command::Change(request)).await
            }
            Action::TransferLeadership(to) => self.command(Command::Transfer(Some(to))).await,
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

    /// Fails unless the voters that answer right now form a quorum of `goal`. The protocol considers a voter alive until two election timeouts
    /// after its last message. If another voter were removed that soon after a crash, the rest might have no quorum, and no further change could
    /// repair that.
    async fn require_running_quorum(&self, goal: &Configuration) -> Result<(), OperationError> {
        let Some(guard) = self.guard.get() else { return Ok(()) };
        let running = guard.upgrade().ok_or(OperationError::Stopped)?.running(goal).await;
        let slots = running.iter().filter_map(|id| goal.ids().slot(*id)).fold(NodeSet::EMPTY, NodeSet::with);
        if goal.quorum().verdict(Phase::Two, slots, NodeSet::EMPTY) == Verdict::Won {
            return Ok(());
        }
        let silent = goal.iter().map(|(id, _)| id).find(|id| goal.votes(*id) && !running.contains(id));
        Err(silent.map_or(ChangeError::NoLiveQuorum, ChangeError::DeadVoterStays).into())
    }

    fn leader(&self) -> Option<NodeId> {
        self.status.borrow().leader
    }

    /// Makes one change after another until this goal is reached.
    fn reach<'a>(
        &'a self,
        goal: &'a Goal<'a>,
        removal: Removal,
    ) -> BoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            loop {
                // Only the leader plans changes, because other nodes may not know the current members.
                let leader = self.leader();
                if leader != Some(self.id) {
                    return Err(OperationError::NotLeader { leader });
                }
                let (based_on, members) = self.view.borrow().members.clone();
                if members.is_joint() {
                    return Err(ChangeError::StillJoint.into());
                }
                let goal = goal(&members)?;
                let change = match plan(&members, &goal)?.into_iter().next() {
                    None => return self.confirm().await,
                    Some(Change::SetVoters { voters, .. }) => {
                        Change::SetVoters { voters, leaves_itself: true }
                    }
                    Some(step) => step,
                };
                // Ask for permission before each step, not only the last, so that a node whose removal is refused keeps its vote.
                let leaving = members.iter().map(|(id, _)| id).find(|id| goal.get(*id).is_none());
                let _permit = self.permit(leaving, removal).await?;
                if leaving.is_some_and(|id| members.votes(id)) {
                    self.require_running_quorum(&goal).await?;
                }
                self.request(Request { based_on, change }).await?;
            }
        })
    }

    async fn change(&self, change: Change) -> Result<(), OperationError> {
        self.request(Request { based_on: self.version(), change }).await
    }

    async fn request(&self, request: Request) -> Result<(), OperationError> {
        match self.command(Command::Change(request)).await {
            Err(OperationError::Refused(ChangeError::LeaderLosesVote)) => {
                self.transfer(None).await?;
                Err(OperationError::NotLeader { leader: self.leader().filter(|id| *id != self.id) })
            }
            other => other,
        }
    }

    /// Confirms that nothing is left to do, by submitting a change that a leader refuses as a no-op. This node's own view may be outdated or
    /// uncommitted.
    async fn confirm(&self) -> Result<(), OperationError> {
        match self
            .command(Command::Change(Request { based_on: self.version(), change: Change::LeaveJoint }))
            .await
        {
            Err(OperationError::Refused(ChangeError::NotJoint)) => Ok(()),
            other => other,
        }
    }

    async fn command(&self, command: Command<Request>) -> Result<(), OperationError> {
        match self.control.command(command).await {
            Ok(News::Refused(reason)) => Err(reason.into()),
            Ok(_) => Ok(()),
            Err(CommandError::Refused(Refusal::NotLeader { leader })) => {
                Err(OperationError::NotLeader { leader })
            }
            Err(CommandError::Refused(_)) => Err(OperationError::Busy),
            Err(_) => Err(OperationError::Stopped),
        }
    }
}

fn find(members: &Configuration, id: NodeId) -> Result<(), OperationError> {
    match members.get(id) {
        Some(_) => Ok(()),
        None if members.is_retired(id) => Err(OperationError::Removed(id)),
        None => Err(ChangeError::NotAMember(id).into()),
    }
}

/// The configuration in which `voters` are promoted, `learners` are demoted, and `gone` is removed.
fn goal(
    members: &Configuration,
    voters: &[NodeId],
    learners: &[NodeId],
    gone: Option<NodeId>,
) -> Result<Configuration, OperationError> {
    let stay = members.iter().filter(|(id, _)| gone != Some(*id));
    let next = stay.map(|(id, member)| match (voters.contains(&id), learners.contains(&id)) {
        (true, _) => (id, Member::voter(member.store, member.address)),
        (_, true) => (id, Member::learner(member.store, member.address)),
        _ => (id, *member),
    });
    Configuration::new(next).map_err(|error| ChangeError::from(error).into())
}
