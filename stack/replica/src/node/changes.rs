//! What the leader does for a call. A change of the members takes safe steps towards a goal, so any leader
//! can repeat or finish it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_membership::configuration::{self, Change, ChangeError, Configuration, StoreId};
use synod_transport::ids::{LogIndex, NodeId, Position};
use synod_transport::replication::{Command, News};

use super::message::{Call, Presence, Request, encode_members};
use super::peers::Peer;
use super::roster::{Contact, Contacts, Edit, NO_SOCKET, check_addresses};
use super::shared::Node;
use super::stamp::Identity;
use crate::error::{CallError, dead_voter};
use crate::internal::steps::{Goal, Step, voters, voters_after};
use crate::internal::view::{Plan, View};
use crate::internal::voters::check_change;
use crate::status::Member;

const LONE_FOUNDER: &str = "the only member would create a second cluster after losing its stores, so it adds no other; \
                            first restart it with `Start::Join`";

impl Node {
    /// The futures of rare calls are boxed, because that of each write would be as large.
    pub(super) async fn perform(
        self: &Arc<Self>,
        call: &Call,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let (id, goal) = match call {
            Call::Propose(command) => {
                let _write = self.begin_write()?;
                return self.driver()?.propose(command.clone(), timeout).await;
            }
            Call::ProposeAll { batch, commands } => return self.propose_all(*batch, commands, timeout).await,
            Call::Fetch { batch, part } => return self.fetch(*batch, *part),
            Call::Members => return self.list_members(),
            Call::Lead(id) if *id != self.identity().id => return Box::pin(self.resign_to(*id)).await,
            Call::Resign(id) if *id == self.identity().id => return Box::pin(self.resign()).await,
            Call::Lead(_) | Call::Resign(_) => {
                self.driver()?.catch_up(timeout).await?;
                return self.leaders_view().map(|_| Bytes::new());
            }
            Call::Add(address) => {
                let id = Box::pin(self.add_here(address, timeout)).await?;
                return Ok(Bytes::copy_from_slice(&id.get().to_le_bytes()));
            }
            Call::Promote(id) => (*id, Goal { voters: vec![*id], ..Goal::default() }),
            Call::Demote(id) => (*id, Goal { learners: vec![*id], ..Goal::default() }),
            Call::Remove(id) => (*id, Goal { removed: vec![*id], ..Goal::default() }),
        };
        Box::pin(self.pursue(id, goal, timeout)).await
    }

    async fn pursue(self: &Arc<Self>, id: NodeId, goal: Goal, timeout: Duration) -> Result<Bytes, CallError> {
        if goal.voters.is_empty() {
            self.require_demotable(id).await?;
        }
        if self.plan(&goal)?.step.is_none() {
            // A deposed leader must not report a goal as reached.
            self.driver()?.catch_up(timeout).await?;
        }
        let mut has_acted = false;
        loop {
            match self.step_towards(id, &goal, timeout).await {
                Ok(true) => has_acted = true,
                Ok(false) => return Ok(Bytes::new()),
                Err(error) => return Err(if has_acted { error.into_unknown() } else { error }),
            }
        }
    }

    async fn require_demotable(&self, id: NodeId) -> Result<(), CallError> {
        let silent = {
            let state = self.state();
            let is_connected = |id| state.peers.all.get(&id).is_some_and(|it| it.presence().is_some());
            state.view.as_ref().and_then(|view| view.dead_voter_beside(id, is_connected))
        };
        match silent {
            Some(dead) if self.reach(dead).await.is_err() => Err(CallError::Refused(dead_voter(dead))),
            _ => Ok(()),
        }
    }

    /// Returns false if the goal for this member was already reached.
    async fn step_towards(
        self: &Arc<Self>,
        id: NodeId,
        goal: &Goal,
        timeout: Duration,
    ) -> Result<bool, CallError> {
        let Plan { based_on, members, step } = self.plan(goal)?;
        if members.get(id).is_none() && !(goal.removed.contains(&id) && members.is_retired(id)) {
            return Err(ChangeError::NotAMember(id).into());
        }
        let own = self.identity().id;
        let Some(step) = step else { return Ok(false) };
        if let Step::Change(change) = step {
            self.check_voters(&members, &change).await?;
            if change != Change::Demote(own) {
                return self.edit(based_on, change, Contacts::new(), timeout).await.map(|()| true);
            }
        }
        self.resign().await.map(|_| true)
    }

    /// Adds the node at this address as a learner, or moves the member whose stores it has.
    async fn add_here(&self, address: &str, timeout: Duration) -> Result<NodeId, CallError> {
        let presence = self.ask(address, &Request::Probe).await.map_err(CallError::Unavailable)?;
        self.check_peer(address, &presence).map_err(CallError::Refused)?;
        if presence.identity.is_member() {
            // The answer may need no change, and so must not come from a deposed leader.
            self.driver()?.catch_up(timeout).await?;
        }
        let Plan { based_on, members, .. } = self.plan(&Goal::default())?;
        if self.options.is_lone_founder() && members.ids().len() == 1 && address != self.options.address {
            return Err(CallError::Refused(LONE_FOUNDER.to_owned()));
        }
        let (found, own, mut contacts) = (presence.identity, self.identity(), self.contacts());
        let contact = Contact { store: found.store, address: address.to_owned() };
        let former = contacts.iter().find(|(_, it)| it.address == address && it.store != found.store);
        if let Some((&id, _)) = former.filter(|_| !found.is_member()) {
            if members.votes(id) {
                let why =
                    format!("member {id} had the address {address:?} and other stores; remove it first");
                return Err(CallError::Refused(why));
            }
            // The node may only have restarted before its invitation. The caller's next attempt adds it.
            self.edit(based_on, Change::RemoveLearner(id), Contacts::new(), timeout).await?;
            return Err(CallError::Unknown(format!("learner {id} had lost its stores, and was removed")));
        }
        let listed = contacts.iter().find(|(_, it)| it.store == found.store).map(|(id, _)| *id);
        let member = Identity { id: listed.unwrap_or(members.next_id()), store: found.store, ..own };
        let before = contacts.insert(member.id, contact.clone());
        check_newcomer(address, found, member, &contacts).map_err(CallError::Refused)?;
        let (id, store) = (member.id, StoreId(member.store));
        let change = match before {
            None => Some(Change::AddLearner { id, store, address: NO_SOCKET }),
            Some(before) if before == contact => None,
            Some(before) if self.reach(id).await.is_ok() => {
                let why = format!("{address:?} is a copy of member {id}, which runs at {:?}", before.address);
                return Err(CallError::Refused(why));
            }
            Some(_) => Some(Change::LeaveJoint),
        };
        if let Some(change) = change {
            self.edit(based_on, change, contacts, timeout).await?;
        }
        self.recognise(member, address, presence).await.map(|_| id).map_err(CallError::Unknown)
    }

    /// Logs the contacts that the roster lacks after an adoption, or the new address of the only member.
    pub(super) async fn complete_roster(&self) -> Result<(), CallError> {
        let based_on = self.state().peers.at;
        let contacts = self.contacts();
        if self.state().peers.roster.as_ref().is_some_and(|it| it.contacts == contacts) {
            return Ok(());
        }
        check_addresses(contacts.values().map(|it| &it.address)).map_err(CallError::Refused)?;
        self.edit(based_on, Change::LeaveJoint, contacts, self.options.consensus.election_timeout).await
    }

    /// What the roster should say about the current members.
    fn contacts(&self) -> Contacts {
        let state = self.state();
        let Some(roster) = &state.peers.roster else { return Contacts::new() };
        let mut contacts = roster.contacts_or(&state.peers.adopted);
        let own = Contact { store: state.identity.store, address: self.options.address.clone() };
        contacts.insert(state.identity.id, own);
        contacts
    }

    fn plan(&self, goal: &Goal) -> Result<Plan, CallError> {
        self.leaders_view()?.plan(|_| Ok::<_, CallError>(goal.clone()))?.ok_or_else(deposed)
    }

    async fn edit(
        &self,
        based_on: Position,
        change: Change,
        contacts: Contacts,
        timeout: Duration,
    ) -> Result<(), CallError> {
        let edit = Edit { request: configuration::Request { based_on, change }, contacts };
        match self.driver()?.command(Command::Change(edit), timeout).await? {
            News::Refused(error) => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Asks the voters before and after a change, and [checks](check_change) it against their answers.
    async fn check_voters(&self, members: &Configuration, change: &Change) -> Result<(), CallError> {
        let (old, Some(new)) = (voters(members), voters_after(members, change)) else { return Ok(()) };
        if new.is_empty() {
            return Err(CallError::Refused("the last voter can't be removed or demoted".to_owned()));
        }
        let (view, own) = (self.leaders_view()?, self.identity().id);
        let mut running = vec![own];
        for learner in new.iter().copied().filter(|id| !old.contains(id)) {
            let presence = self.reach(learner).await.map_err(CallError::Unavailable)?;
            if let Presence { is_stalled: true, problem: Some(why), .. } = presence {
                return Err(CallError::Unavailable(format!("learner {learner} can't catch up: {why}")));
            }
            running.push(learner);
        }
        // A voter that has long been silent would only make the call wait for a timeout.
        for voter in old.iter().copied().filter(|id| *id != own && view.is_live(*id)) {
            if self.reach(voter).await.is_ok() {
                running.push(voter);
            }
        }
        Ok(check_change(&old, &new, |id| running.contains(&id))?)
    }

    /// Fails unless this member answers at its listed address.
    pub(super) async fn reach(&self, id: NodeId) -> Result<Presence, String> {
        let (member, address) = self.state().locate(id).ok_or("the member has no address")?;
        let presence = self.ask(&address, &Request::Probe).await?;
        self.recognise(member, &address, presence).await
    }

    fn list_members(&self) -> Result<Bytes, CallError> {
        let (View { members: (_, members), matched, .. }, report) = (self.leaders_view()?, self.report()?);
        let (applied, problem, state) = (report.applied, report.problem(), self.state());
        let list = members.iter().map(|(id, _)| {
            let (peer, is_leader) = (state.peers.all.get(&id), id == state.identity.id);
            let lag =
                matched.get(&id).filter(|it| **it > LogIndex::ZERO).map(|it| state.last.index.since(*it));
            Member {
                id,
                address: peer.map_or_default(|it| it.contact.address.clone()),
                is_voter: members.votes(id),
                is_leader,
                lag: if is_leader { Some(0) } else { lag },
                applied: if is_leader {
                    Some(applied)
                } else {
                    peer.and_then(Peer::presence).map(|it| it.applied)
                },
                problem: if is_leader { problem.clone() } else { peer.and_then(Peer::problem) },
            }
        });
        Ok(encode_members(list))
    }

    pub(super) fn leaders_view(&self) -> Result<View, CallError> {
        self.state().view.clone().filter(|view| view.standing.situation.is_some()).ok_or_else(deposed)
    }
}

/// Fails unless the node `found` can be this member in a roster with these contacts.
fn check_newcomer(
    address: &str,
    found: Identity,
    member: Identity,
    contacts: &Contacts,
) -> Result<(), String> {
    if found.is_member() && found != member {
        let owner = match found.cluster == member.cluster {
            true => format!("the removed member {}", found.id),
            false => format!("another cluster, {:032x}", found.cluster.0),
        };
        return Err(format!(
            "{address:?} has the data of {owner}; start it with empty stores and `Start::Join`"
        ));
    }
    if member.id > Identity::MAX_ID {
        return Err("the cluster has used all ids".to_owned());
    }
    check_addresses(contacts.values().map(|it| &it.address))
}

fn deposed() -> CallError {
    CallError::Unavailable("the leader has changed".to_owned())
}
