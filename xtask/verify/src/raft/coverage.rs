//! The events of a simulated Raft cluster that a thorough test must have seen.

use std::collections::BTreeMap;

use crate::coverage::{
    CRASH_BEFORE_SYNC, Coverage, DUPLICATE, PARTITION, PROPOSAL_REPLACED, READ_QUORUM_LOST,
};
use synod_raft::Ballot;
use synod_sim::invariant::{Broken, Invariant};
use synod_sim::simulation::Simulation;
use synod_transport::ids::{Incarnation, LogIndex, NodeId, Position, Term};
use synod_transport::machine::Role;
use synod_transport::quorum::ConfigurationHistory;

use crate::on_either;
use crate::raft::node::{LogState, Node};
use crate::raft::setup::invariants;

/// Another node became leader in a later term.
const LEADER_CHANGE: &str = "leader change";
/// A running leader stopped leading.
const LEADER_DEPOSED: &str = "leader deposed";
/// A vote was lost because the node crashed before the vote was durable.
const VOTE_LOST: &str = "vote lost in a crash";
/// A follower removed entries that another leader had replaced.
const LOG_TRUNCATED: &str = "log truncated";
/// A quorum refused its pre-votes, so a node gave up.
const PRE_VOTE_REFUSED: &str = "pre-vote refused";
/// A term had two candidates and no leader.
const SPLIT_VOTE: &str = "split vote";
/// A leader committed an entry of an earlier term, together with one of its own.
const OLD_TERM_COMMITTED: &str = "old-term entry committed by a new leader";

/// All events.
pub const EVENTS: &[&str] = &[
    LEADER_CHANGE,
    LEADER_DEPOSED,
    CRASH_BEFORE_SYNC,
    VOTE_LOST,
    LOG_TRUNCATED,
    READ_QUORUM_LOST,
    PRE_VOTE_REFUSED,
    SPLIT_VOTE,
    OLD_TERM_COMMITTED,
    DUPLICATE,
    PARTITION,
    PROPOSAL_REPLACED,
];

/// Records the events of a simulation. As an invariant, it is called after every step.
#[derive(Default)]
struct Watcher {
    coverage: Coverage,
    /// Each node after its last step.
    nodes: BTreeMap<NodeId, Snapshot>,
    /// The latest leader.
    leader: Option<(Term, NodeId)>,
    /// The latest term with candidates, and those candidates.
    candidates: (Term, Vec<NodeId>),
}

#[derive(Clone, Copy)]
struct Snapshot {
    incarnation: Incarnation,
    role: Role,
    ballot: Ballot,
    leader: Option<NodeId>,
    last: Position,
    commit: LogIndex,
}

/// All invariants, and a watcher that records events.
pub(crate) fn watched<H: ConfigurationHistory + 'static>(
    coverage: &Coverage,
) -> Vec<Box<dyn Invariant<Node<H>>>> {
    let mut all = invariants();
    all.push(Box::new(Watcher { coverage: coverage.clone(), ..Watcher::default() }));
    all
}

impl Watcher {
    fn note_elections(&mut self, node: NodeId, now: &Snapshot) {
        let term = now.ballot.term;
        match now.role {
            Role::Leader => {
                if self.leader.is_some_and(|(before, leader)| before < term && leader != node) {
                    self.coverage.note(LEADER_CHANGE);
                }
                if self.leader.is_none_or(|(before, _)| before < term) {
                    self.leader = Some((term, node));
                }
            }
            Role::Candidate if term >= self.candidates.0 => {
                if term > self.candidates.0 {
                    let had_leader = self.leader.is_some_and(|(led, _)| led == self.candidates.0);
                    if self.candidates.1.len() > 1 && !had_leader {
                        self.coverage.note(SPLIT_VOTE);
                    }
                    self.candidates = (term, Vec::new());
                }
                if !self.candidates.1.contains(&node) {
                    self.candidates.1.push(node);
                }
            }
            _ => {}
        }
    }

    fn note_changes(&self, before: &Snapshot, now: &Snapshot, raft: &impl LogState) {
        let note_if = |event, occurred: bool| {
            if occurred {
                self.coverage.note(event);
            }
        };
        if before.incarnation != now.incarnation {
            let is_lost = now.ballot.term < before.ballot.term
                || (now.ballot.term == before.ballot.term && now.ballot.vote.is_none());
            note_if(VOTE_LOST, before.ballot.vote.is_some() && is_lost);
            return;
        }
        note_if(LEADER_DEPOSED, before.role == Role::Leader && now.role != Role::Leader);
        note_if(LOG_TRUNCATED, raft.log().term_at(before.last.index) != Some(before.last.term));
        let gave_up = before.role == Role::PreCandidate && now.role == Role::Follower;
        let is_same_term = before.ballot.term == now.ballot.term;
        note_if(PRE_VOTE_REFUSED, gave_up && is_same_term && now.leader.is_none());
        let first = raft.log().term_at(before.commit.next());
        let is_old = first.is_some_and(|term| term < now.ballot.term);
        note_if(OLD_TERM_COMMITTED, now.role == Role::Leader && now.commit > before.commit && is_old);
    }
}

impl<H: ConfigurationHistory> Invariant<Node<H>> for Watcher {
    fn name(&self) -> &'static str {
        "coverage"
    }

    fn check(&mut self, simulation: &Simulation<Node<H>>, touched: NodeId) -> Result<(), Broken> {
        let Some(raft) = simulation.machine(touched) else { return Ok(()) };
        let now = Snapshot {
            incarnation: simulation.incarnation(touched),
            role: raft.role(),
            ballot: on_either!(raft, raft => raft.ballot()),
            leader: on_either!(raft, raft => raft.leader()),
            last: raft.log().last(),
            commit: raft.commit(),
        };
        self.note_elections(touched, &now);
        if let Some(before) = self.nodes.insert(touched, now) {
            self.note_changes(&before, &now, raft);
        }
        Ok(())
    }
}
