//! Keeps a cluster at the size you want, one change at a time.
//!
//! After a voter has died, the cluster survives fewer further failures until somebody replaces it. A person may take hours. A
//! script that reacts to every lost connection does more harm than the crash: it replaces nodes that are only slow, and
//! takes back its own changes a minute later.
//!
//! [`advise`] looks at what a leader knows and suggests the next step, or says why it would rather wait:
//!
//! 1. Finish a joint change.
//! 2. Remove dead learners.
//! 3. Choose the voters. Learners that have caught up replace dead voters and fill empty places. If there are too many
//!    voters, the least healthy ones lose their vote and remain as learners.
//! 4. Add a spare node as a learner if voters are still missing.
//!
//! It waits while the last change isn't committed, while too few voters work, while this node is unhealthy, and while members
//! come and go. A working voter is never replaced, so the suggestions eventually stop.
//!
//! Here, node 3 has been dead for ten minutes, and node 4 is a spare:
//!
//! ```
//! use std::time::Duration;
//! use synod::membership::autopilot::{Action, Goal, Liveness, Node, View, advise};
//! use synod_membership::configuration::{Change, Configuration, History, Member, Request, StoreId};
//! use synod_transport::ids::{NodeId, Position};
//! use synod_transport::quorum::{NodeSet, Situation};
//! use synod_transport::time::Instant;
//!
//! // Gossip knows these nodes.
//! let node = |id, liveness| Node {
//!     id: NodeId::new(id),
//!     store: StoreId(id),
//!     address: ([10, 0, 0, id as u8], 7000).into(),
//!     liveness,
//!     since: Instant::ZERO,
//!     may_vote: true,
//! };
//! let nodes = [
//!     node(1, Liveness::Alive),
//!     node(2, Liveness::Alive),
//!     node(3, Liveness::Dead),
//!     node(4, Liveness::Alive),
//! ];
//!
//! // Raft knows the configuration, and which members answer.
//! let voters = nodes[..3].iter().map(|node| (node.id, Member::voter(node.store, node.address)));
//! let history = History::new(Position::ZERO, Configuration::new(voters)?);
//! let one_and_two = NodeSet::first(2);
//! let situation = Situation {
//!     leader: NodeId::new(1),
//!     committed_own_term: true,
//!     live: one_and_two,
//!     caught_up: one_and_two,
//! };
//!
//! let goal = Goal { voters: 3, settling: Duration::from_secs(60) };
//! let now = Instant::ZERO.plus(Duration::from_secs(600));
//! let advice = advise(&goal, &View { now, history: &history, situation, nodes: &nodes, health: 0 });
//!
//! let change = Change::AddLearner { id: NodeId::new(4), store: StoreId(4), address: nodes[3].address };
//! assert_eq!(advice.action, Some(Action::Change(Request { based_on: Position::ZERO, change })));
//! assert_eq!(advice.reasons[0].to_string(), "only 2 of 3 voters are left");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;

use synod_transport::ids::NodeId;
use synod_transport::quorum::{
    ConfigurationHistory as _, NodeSet, Phase, QuorumSystem as _, Situation, Verdict,
};
use synod_transport::time::Instant;

use synod_membership::configuration::{Change, ChangeError, Configuration, History, Request, StoreId};

/// A node whose health score is higher may be the reason why others seem dead. A single lost probe is normal.
const WORST_HEALTH: u32 = 2;

/// What the cluster should look like.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Goal {
    /// The number of voters. An even number survives no more failures than one voter less.
    pub voters: usize,
    /// How long every member must have been in its state before anything is suggested. Choose more than a restart takes.
    pub settling: Duration,
}

/// What a leader knows.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    /// The time.
    pub now: Instant,
    /// The configurations in its log.
    pub history: &'a History,
    /// Which members answer, and which have caught up.
    pub situation: Situation,
    /// All members, including the leader, and spare nodes. If gossip has forgotten a member, list it as dead.
    pub nodes: &'a [Node],
    /// Its own health, from 0 (good) to 8.
    pub health: u32,
}

/// A member or a spare node, as gossip sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Node {
    /// Its id.
    pub id: NodeId,
    /// Its data folder.
    pub store: StoreId,
    /// Where others reach it.
    pub address: SocketAddr,
    /// Whether it runs.
    pub liveness: Liveness,
    /// Since when it has been in this state.
    pub since: Instant,
    /// Whether it may become a voter. False for nodes that only serve reads.
    pub may_vote: bool,
}

/// Whether a node runs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Liveness {
    /// It runs.
    Alive,
    /// It may have failed.
    Suspect,
    /// It has failed, or left for good.
    Dead,
}

/// At most one thing to do. Ask again when it is done.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Advice {
    /// What to do, if anything.
    pub action: Option<Action>,
    /// Why, or why not. Empty if everything is fine.
    pub reasons: Vec<Reason>,
}

/// Something that the leader should do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Request this change.
    Change(Request),
    /// Make this voter the leader. It can then finish a change that takes the vote of the current leader.
    TransferLeadership(NodeId),
}

/// A reason to do something, or to wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Reason {
    /// The configuration is joint.
    Joint,
    /// This member is dead.
    Dead(NodeId),
    /// There are more voters than needed, and this one helps least.
    Surplus(NodeId),
    /// This learner can vote.
    CaughtUp(NodeId),
    /// This learner can't vote yet.
    CatchingUp(NodeId),
    /// Voters are dead or missing.
    TooFew {
        /// The number of voters that aren't dead.
        left: usize,
        /// How many there should be.
        goal: usize,
    },
    /// Gossip and the leader don't agree on whether this voter runs, or gossip isn't sure. It keeps its vote.
    Unclear(NodeId),
    /// The cluster would survive as many failures without this voter.
    AddsNothing(NodeId),
    /// This node is unhealthy and may misjudge the others.
    Unhealthy,
    /// The list of nodes lacks this member.
    Unknown(NodeId),
    /// This member's state changed a short time ago.
    Unsettled(NodeId),
    /// Too few voters work to commit a change.
    NoQuorum,
    /// The change that would help is impossible now.
    Refused(ChangeError),
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Joint => write!(f, "a joint change is half done"),
            Self::Dead(id) => write!(f, "node {id} is dead"),
            Self::Surplus(id) => write!(f, "node {id} isn't needed as a voter"),
            Self::CaughtUp(id) => write!(f, "node {id} has caught up and can vote"),
            Self::CatchingUp(id) => write!(f, "node {id} is still catching up"),
            Self::TooFew { left, goal } => write!(f, "only {left} of {goal} voters are left"),
            Self::Unclear(id) => write!(f, "it is unclear whether node {id} runs"),
            Self::AddsNothing(id) => {
                write!(f, "without the vote of node {id}, the cluster would survive as many failures")
            }
            Self::Unhealthy => write!(f, "this node is unhealthy and may misjudge the others"),
            Self::Unknown(id) => write!(f, "nothing is known about node {id}"),
            Self::Unsettled(id) => write!(f, "node {id} changed its state a short time ago"),
            Self::NoQuorum => write!(f, "too few voters work to commit a change"),
            Self::Refused(error) => error.fmt(f),
        }
    }
}

/// Suggests the next step towards the goal.
pub fn advise(goal: &Goal, view: &View<'_>) -> Advice {
    match Members::new(goal, view) {
        Ok(members) => members.next_step(goal),
        Err(reason) => Advice { action: None, reasons: vec![reason] },
    }
}

/// The members of the latest configuration, by slot.
struct Members<'a> {
    view: &'a View<'a>,
    configuration: &'a Configuration,
    /// Gossip and the leader both say that they run.
    working: NodeSet,
    /// Gossip and the leader both say that they don't.
    dead: NodeSet,
    /// Learners that may become voters.
    candidates: NodeSet,
}

impl<'a> Members<'a> {
    /// Fails if now is a bad time for changes.
    fn new(goal: &Goal, view: &'a View<'a>) -> Result<Self, Reason> {
        if view.health > WORST_HEALTH {
            return Err(Reason::Unhealthy);
        }
        let (_, configuration) = view.history.latest();
        let none = NodeSet::EMPTY;
        let mut members = Self { view, configuration, working: none, dead: none, candidates: none };
        for (slot, (id, member)) in configuration.iter().enumerate() {
            let node = view.nodes.iter().find(|node| node.id == id).ok_or(Reason::Unknown(id))?;
            if !is_settled(goal, view, node) {
                return Err(Reason::Unsettled(id));
            }
            // A node with another store has lost its disk, so it isn't this member anymore.
            let liveness = if node.store == member.store { node.liveness } else { Liveness::Dead };
            match (liveness, view.situation.live.contains(slot)) {
                (Liveness::Alive, true) => members.working.insert(slot),
                (Liveness::Dead, false) => members.dead.insert(slot),
                _ => false,
            };
            if node.may_vote && configuration.learners().contains(slot) {
                members.candidates.insert(slot);
            }
        }
        let verdict = configuration.quorum().verdict(Phase::Two, members.working, none);
        if verdict == Verdict::Won { Ok(members) } else { Err(Reason::NoQuorum) }
    }

    fn next_step(&self, goal: &Goal) -> Advice {
        if self.configuration.is_joint() {
            return self.suggest(Change::LeaveJoint, vec![Reason::Joint]);
        }
        if let Some(id) = self.ids(self.configuration.learners().and(self.dead)).next() {
            return self.suggest(Change::RemoveLearner(id), vec![Reason::Dead(id)]);
        }
        let old = self.configuration.incoming();
        let new = self.best_voters(goal.voters);
        if new != old {
            let (leaving, joining) = (old.without(new), new.without(old));
            let dead = self.ids(leaving.and(self.dead)).map(Reason::Dead);
            let surplus = self.ids(leaving.without(self.dead)).map(Reason::Surplus);
            let caught_up = self.ids(joining).map(Reason::CaughtUp);
            let change = Change::SetVoters { voters: self.ids(new).collect(), leaves_itself: true };
            return self.suggest(change, dead.chain(surplus).chain(caught_up).collect());
        }
        self.fill_up(goal)
    }

    /// Adds a learner for each missing voter, one at a time. If there is nothing to add, the reasons tell what could be better.
    fn fill_up(&self, goal: &Goal) -> Advice {
        let mut reasons = Vec::new();
        let voters = self.configuration.incoming();
        let left = voters.without(self.dead).len();
        if left < goal.voters {
            reasons.push(Reason::TooFew { left, goal: goal.voters });
            reasons.extend(self.ids(self.candidates).map(Reason::CatchingUp));
        }
        if left + self.candidates.len() < goal.voters {
            for spare in self.spares(goal) {
                match self.request(spare) {
                    Ok(action) => return Advice { action: Some(action), reasons },
                    Err(reason) => reasons.push(reason),
                }
            }
            reasons.dedup();
        }
        let unclear = voters.without(self.working).without(self.dead);
        reasons.extend(self.ids(unclear).map(Reason::Unclear));
        if voters.len().is_multiple_of(2) {
            let last = voters.without(self.best_voters(voters.len() - 1));
            reasons.extend(self.ids(last).map(Reason::AddsNothing));
        }
        Advice { action: None, reasons }
    }

    /// Voters that aren't dead keep their votes while there are places. The leader comes first, because it would have to
    /// transfer leadership before it loses its vote.
    fn best_voters(&self, count: usize) -> NodeSet {
        let voters = self.configuration.incoming();
        let Situation { leader, live, caught_up, .. } = self.view.situation;
        let leader = self.configuration.ids().slot(leader).map(|slot| NodeSet::EMPTY.with(slot));
        let best_first = [
            voters.and(leader.unwrap_or_default()),
            voters.and(self.working).and(caught_up),
            voters.and(self.working),
            voters.and(live),
            voters.without(self.dead),
            self.candidates.and(self.working).and(caught_up),
            voters,
        ];
        let mut best = NodeSet::EMPTY;
        for slot in best_first.into_iter().flat_map(NodeSet::slots) {
            if best.len() < count {
                best.insert(slot);
            }
        }
        best
    }

    /// Spare nodes, lowest id first, because adding a node retires all lower ids.
    fn spares(&self, goal: &Goal) -> impl Iterator<Item = Change> {
        let is_spare = |node: &&Node| {
            let is_ready = node.liveness == Liveness::Alive && is_settled(goal, self.view, node);
            is_ready && node.may_vote && self.configuration.get(node.id).is_none()
        };
        let mut spares: Vec<_> = self.view.nodes.iter().filter(is_spare).collect();
        spares.sort_unstable_by_key(|node| node.id);
        spares.into_iter().map(|node| Change::AddLearner {
            id: node.id,
            store: node.store,
            address: node.address,
        })
    }

    fn suggest(&self, change: Change, mut reasons: Vec<Reason>) -> Advice {
        let action = self.request(change).map_err(|refused| reasons.push(refused)).ok();
        Advice { action, reasons }
    }

    /// Checks a change the way the leader will.
    fn request(&self, change: Change) -> Result<Action, Reason> {
        let View { history, situation, .. } = self.view;
        let request = Request { based_on: history.latest().0, change };
        let Err(refused) = history.next(&request, situation) else { return Ok(Action::Change(request)) };
        let successors = self.configuration.incoming().and(self.working).and(situation.caught_up);
        match self.ids(successors).next() {
            Some(successor) if refused == ChangeError::LeaderLosesVote => {
                Ok(Action::TransferLeadership(successor))
            }
            _ => Err(Reason::Refused(refused)),
        }
    }

    fn ids(&self, slots: NodeSet) -> impl Iterator<Item = NodeId> {
        slots.slots().filter_map(|slot| self.configuration.ids().id(slot))
    }
}

fn is_settled(goal: &Goal, view: &View<'_>, node: &Node) -> bool {
    view.now.since(node.since) >= goal.settling
}
