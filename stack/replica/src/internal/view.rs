//! The members, the leader and the progress of a running protocol, as other tasks see them.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_membership::configuration::{ChangeError, Configuration};
use synod_transport::ids::{LogIndex, NodeId, Position};
use synod_transport::machine::Input;
use synod_transport::quorum::{ConfigurationHistory, NodeSet, Situation};
use synod_transport::replication::replica::internal::{Candidate, successor};
use synod_transport::replication::{Command, ReplicatedLog};
use synod_transport::time::Instant;

use super::fitness::{Ability, Fitness};
use super::steps::{Goal, Step, voters};

/// What a replica knows about its group.
#[derive(Clone, Debug)]
pub struct View {
    /// The latest configuration, and the entry that contains it.
    pub members: (Position, Configuration),
    /// On a leader: up to which index the log of each member matched at the last heartbeat.
    pub matched: BTreeMap<NodeId, LogIndex>,
    /// What was committed at least half an election timeout ago. A replica that has applied it is ready to lead.
    settled: LogIndex,
    /// A change of this field alone doesn't notify watchers.
    pub standing: Standing,
}

/// The part of a [`View`] that is current after every step.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Standing {
    pub leader: Option<NodeId>,
    /// `None` unless this replica leads.
    pub situation: Option<Situation>,
    /// Whether the latest configuration is committed.
    pub is_committed: bool,
    pub is_asleep: bool,
    pub has_slow_disk: bool,
    /// On a leader: the target of its last transfer.
    last_choice: Option<NodeId>,
    /// Whether it has led for two election timeouts. Until then, a member may count as dead for lack of time.
    has_tenure: bool,
}

/// A leader's committed configuration, and its next step towards a goal.
pub struct Plan {
    pub based_on: Position,
    pub members: Configuration,
    pub step: Option<Step>,
}

impl View {
    pub fn new((at, members): (Position, &Configuration)) -> Self {
        let (matched, settled, standing) = Default::default();
        Self { members: (at, members.clone()), matched, settled, standing }
    }

    /// `None` unless this replica leads, because the others may not know the current members.
    pub fn plan<E: From<ChangeError>>(
        self,
        goal: impl FnOnce(&Configuration) -> Result<Goal, E>,
    ) -> Result<Option<Plan>, E> {
        let (Some(now), (based_on, members)) = (self.standing.situation, self.members) else {
            return Ok(None);
        };
        if members.is_joint() {
            return Err(ChangeError::StillJoint.into());
        }
        let step = goal(&members)?.next(&members, &now);
        match self.standing.is_committed {
            true => Ok(Some(Plan { based_on, members, step })),
            false => Err(ChangeError::InProgress { latest: based_on }.into()),
        }
    }

    /// On a leader: the other voters that answer and have caught up.
    pub fn caught_up(&self) -> Vec<NodeId> {
        let (Some(now), (_, members)) = (self.standing.situation, &self.members) else { return Vec::new() };
        let ids = now.live.and(now.caught_up).slots().filter_map(|slot| members.ids().id(slot));
        ids.filter(|id| *id != now.leader && members.votes(*id)).collect()
    }

    /// On a leader: whether the protocol has heard from this member within two election timeouts.
    pub fn is_live(&self, member: NodeId) -> bool {
        let slot = self.members.1.ids().slot(member);
        self.standing.situation.zip(slot).is_some_and(|(now, slot)| now.live.contains(slot))
    }

    /// Whether this node is the only voter, and no learner has acknowledged a snapshot or an entry yet.
    pub fn has_only_copy(&self, own: NodeId) -> bool {
        let members = &self.members.1;
        let has_copy = |id| members.votes(id) || self.matched.get(&id).is_some_and(|it| *it > LogIndex::ZERO);
        members.votes(own) && !members.iter().any(|(id, _)| id != own && has_copy(id))
    }

    pub fn has_caught_up(&self, member: NodeId) -> bool {
        self.standing
            .situation
            .zip(self.members.1.ids().slot(member))
            .is_some_and(|(now, slot)| now.caught_up.contains(slot))
    }

    /// On a leader: the best [`successor`] among these members, each with its place in the stack's preferences.
    /// It must vote, and would have to lead better than `own`.
    pub fn successor(
        &self,
        own: Fitness,
        members: impl IntoIterator<Item = (NodeId, Fitness, usize)>,
    ) -> Option<NodeId> {
        let (now, configuration) = (self.standing.situation?, &self.members.1);
        let own = Fitness { applied: self.settled, ..own };
        let candidates = members.into_iter().filter_map(|(id, fitness, preference)| {
            let (slot, matched) = (configuration.ids().slot(id)?, self.matched.get(&id).copied());
            // All replicas that are ready count as equal, although they are at different entries.
            let applied = fitness.applied.min(matched.unwrap_or(self.settled)).min(self.settled);
            let (fitness, matched) = (Fitness { applied, ..fitness }, matched.unwrap_or_default());
            let (is_live, was_chosen) = (now.live.contains(slot), self.standing.last_choice == Some(id));
            // A new leader may not have heard from a replica yet whose node has answered.
            let may_run = is_live || fitness.ability != Ability::Unknown;
            let is_better = may_run && configuration.votes(id) && fitness > own;
            is_better.then_some(Candidate { is_live, fitness, was_chosen, preference, matched, id })
        });
        successor(now.leader, candidates)
    }

    /// On a leader: a voter that has long been silent, beside which this running voter can't lose its vote. The
    /// protocol and the network must agree on both nodes, which they don't right after a crash. Check that voter
    /// again before a final refusal, because it may just have returned.
    pub fn dead_voter_beside(&self, id: NodeId, is_connected: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let (now, members) = (self.standing.situation.filter(|_| self.standing.has_tenure)?, &self.members.1);
        let is_running = members.votes(id) && self.is_live(id) && (id == now.leader || is_connected(id));
        voters(members).into_iter().find(|id| is_running && !self.is_live(*id) && !is_connected(*id))
    }

    /// Whether this member could take writes at once, if it were the leader.
    pub fn is_ready(&self, id: NodeId, fitness: Fitness) -> bool {
        let is_current =
            fitness.applied >= self.settled && self.matched.get(&id).is_none_or(|it| *it >= self.settled);
        fitness.ability == Ability::Writes && is_current
    }
}

/// Remembers what a shared [`View`] has, so that most steps of the protocol needn't lock it.
pub struct Tracker {
    at: Position,
    pub standing: Standing,
    half_timeout: Duration,
    /// The latest sample of the commit index with its time, and the sample before that.
    commits: (Instant, LogIndex, LogIndex),
    leads_since: Option<Instant>,
}

/// What a [`Tracker`] has to know about a step.
#[derive(Clone, Copy)]
pub struct Occasion {
    pub now: Instant,
    pub is_timer: bool,
    pub is_asleep: bool,
    /// Whether the protocol has reported its members.
    pub has_news: bool,
}

impl Tracker {
    pub fn new(election_timeout: Duration) -> Self {
        let (at, standing, commits) = Default::default();
        Self { at, standing, half_timeout: election_timeout / 2, commits, leads_since: None }
    }

    /// Call it before each step.
    pub fn note_input<M, R>(&mut self, input: &Input<'_, M, Command<R>>) {
        if let Input::Command { command: Command::Transfer(to), .. } = input {
            // The view then differs from this copy, and is published at the next heartbeat.
            self.standing.last_choice = *to;
        }
    }

    /// Call it after each step. If the view is outdated, `publish` gets a function that updates the view and
    /// returns whether to notify watchers. Returns whether the members are new.
    pub fn observe<H: ConfigurationHistory>(
        &mut self,
        protocol: &impl ReplicatedLog<H>,
        (at, members): (Position, &Configuration),
        Occasion { now, is_timer, is_asleep, has_news }: Occasion,
        publish: impl FnOnce(&dyn Fn(&mut View) -> bool),
    ) -> bool {
        let (sampled_at, sample, _) = self.commits;
        if is_asleep || now.since(sampled_at) >= self.half_timeout {
            self.commits = (now, protocol.commit(), if is_asleep { protocol.commit() } else { sample });
        }
        let mut situation = protocol.situation();
        if let Some(situation) = situation.as_mut().filter(|_| is_asleep) {
            // A sleeping leader has contacted no member lately, so count all as live. Whoever acts on that
            // asks their nodes first.
            situation.live = NodeSet::first(members.ids().len());
        }
        let is_committed = at.index <= protocol.commit();
        let has_slow_disk = protocol.has_slow_disk();
        if has_slow_disk && !self.standing.has_slow_disk {
            let node = protocol.id();
            tracing::warn!(%node, "giving up the leadership, because this disk is much slower than a quorum's");
        }
        let (leader, last_choice) = (protocol.leader(), situation.and(self.standing.last_choice));
        self.leads_since = situation.map(|_| self.leads_since.unwrap_or(now));
        let has_tenure =
            self.leads_since.is_some_and(|at| now.since(at) >= self.half_timeout.saturating_mul(4));
        let standing =
            Standing { leader, situation, is_committed, is_asleep, has_slow_disk, last_choice, has_tenure };
        let before = std::mem::replace(&mut self.standing, standing);
        let has_new_members = std::mem::replace(&mut self.at, at) != at || has_news;
        let shows_progress = is_timer || is_asleep != before.is_asleep;
        if has_new_members || shows_progress || standing != before {
            let matched = || members.ids().ids().iter().zip(protocol.matched().unwrap_or_default());
            publish(&|view| {
                let has_progress = shows_progress && !matched().eq(&view.matched);
                if has_progress {
                    view.matched = matched().map(|(id, index)| (*id, *index)).collect();
                }
                if has_new_members {
                    view.members = (at, members.clone());
                }
                (view.settled, view.standing) = (self.commits.2, standing);
                has_new_members || has_progress
            });
        }
        has_new_members
    }
}
