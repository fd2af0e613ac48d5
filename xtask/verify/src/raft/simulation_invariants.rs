//! Checks the invariants after every step of a simulation.

use std::collections::BTreeMap;

use synod_sim::invariant::{Broken, Invariant};
use synod_sim::simulation::Simulation;
use synod_transport::ids::{LogIndex, NodeId, Position, Term};
use synod_transport::machine::{Machine, Role};
use synod_transport::trace::Value;

use crate::raft::invariants::{ElectionSafety, LeaderAppendOnly, LeaderCompleteness, log_matching};
use crate::raft::node::LogState;

/// The properties of figure 3, and those that this implementation adds.
pub(crate) fn all<M: Machine + LogState>() -> Vec<Box<dyn Invariant<M>>> {
    vec![
        Box::new(CheckElectionSafety::default()),
        Box::new(CheckLogMatching),
        Box::new(CheckLeaderAppendOnly::default()),
        Box::new(CheckLeaderCompleteness::default()),
        Box::new(CheckCommittedIsDurable::default()),
        Box::new(CheckCore::default()),
        Box::new(CheckLeaderVotes::default()),
    ]
}

#[derive(Default)]
struct CheckElectionSafety(ElectionSafety);

impl<M: Machine + LogState> Invariant<M> for CheckElectionSafety {
    fn name(&self) -> &'static str {
        "election safety"
    }

    fn check(&mut self, simulation: &Simulation<M>, touched: NodeId) -> Result<(), Broken> {
        match simulation.machine(touched) {
            Some(raft) if raft.role() == Role::Leader => Ok(self.0.leads(touched, raft.term())?),
            _ => Ok(()),
        }
    }
}

struct CheckLogMatching;

impl<M: Machine + LogState> Invariant<M> for CheckLogMatching {
    fn name(&self) -> &'static str {
        "log matching"
    }

    fn check(&mut self, simulation: &Simulation<M>, touched: NodeId) -> Result<(), Broken> {
        let Some(raft) = simulation.machine(touched) else { return Ok(()) };
        for other in simulation.node_ids().filter(|other| *other != touched) {
            if let Some(peer) = simulation.machine(other) {
                log_matching(raft.log(), peer.log())?;
            }
        }
        Ok(())
    }
}

#[derive(Default)]
struct CheckLeaderAppendOnly(LeaderAppendOnly);

impl<M: Machine + LogState> Invariant<M> for CheckLeaderAppendOnly {
    fn name(&self) -> &'static str {
        "leader append-only"
    }

    fn check(&mut self, simulation: &Simulation<M>, touched: NodeId) -> Result<(), Broken> {
        match simulation.machine(touched) {
            Some(raft) if raft.role() == Role::Leader => {
                Ok(self.0.leads(touched, raft.term(), raft.log())?)
            }
            _ => {
                self.0.does_not_lead(touched);
                Ok(())
            }
        }
    }
}

#[derive(Default)]
struct CheckLeaderCompleteness(LeaderCompleteness);

impl<M: Machine + LogState> Invariant<M> for CheckLeaderCompleteness {
    fn name(&self) -> &'static str {
        "leader completeness"
    }

    fn check(&mut self, simulation: &Simulation<M>, touched: NodeId) -> Result<(), Broken> {
        let Some(raft) = simulation.machine(touched) else { return Ok(()) };
        let applied = |index: LogIndex| {
            let at = usize::try_from(index.previous().get()).ok()?;
            simulation.applied(touched).get(at).map(|entry| entry.position.term)
        };
        let term_at = |index| raft.log().term_at(index).or_else(|| applied(index));
        self.0.commits(touched, raft.term(), &term_at, raft.commit())?;
        if raft.role() == Role::Leader {
            self.0.leads(touched, raft.term(), &term_at)?;
        }
        Ok(())
    }
}

/// Checks each entry once, when the first node commits it.
#[derive(Default)]
struct CheckCommittedIsDurable {
    checked: LogIndex,
}

impl<M: Machine + LogState> Invariant<M> for CheckCommittedIsDurable {
    fn name(&self) -> &'static str {
        "committed is durable"
    }

    fn check(&mut self, simulation: &Simulation<M>, touched: NodeId) -> Result<(), Broken> {
        let Some(raft) = simulation.machine(touched) else { return Ok(()) };
        let commit = raft.commit();
        let Some(term) = raft.log().term_at(commit).filter(|_| commit > self.checked) else { return Ok(()) };
        self.checked = commit;
        let entry = Position { term, index: commit };
        let holds = |node| simulation.disk(node).is_some_and(|disk| disk.durable().holds(entry));
        if raft.is_quorum(&holds) {
            return Ok(());
        }
        let holders: Vec<NodeId> = raft.members().iter().copied().filter(|node| holds(*node)).collect();
        Err(Broken(format!("{entry:?} is committed but durable only on {holders:?} of {:?}", raft.members())))
    }
}

/// A node without a vote may win an election, because it may not know that its demotion is committed. Its first commit tells it. From then on
/// it appends nothing, so the cluster only passes the test of liveness if a voter takes over.
#[derive(Default)]
struct CheckLeaderVotes {
    /// The last entry of each such leader at its first commit.
    ends: BTreeMap<Term, LogIndex>,
}

impl<M: Machine + LogState> Invariant<M> for CheckLeaderVotes {
    fn name(&self) -> &'static str {
        "leader votes"
    }

    fn check(&mut self, simulation: &Simulation<M>, touched: NodeId) -> Result<(), Broken> {
        let Some(node) = simulation.machine(touched) else { return Ok(()) };
        let (term, log) = (node.term(), node.log());
        if node.role() != Role::Leader || node.votes(touched) || log.term_at(node.commit()) != Some(term) {
            return Ok(());
        }
        let last = log.last();
        if *self.ends.entry(term).or_insert(last.index) == last.index {
            return Ok(());
        }
        Err(Broken(format!("{touched:?} knows that it has no vote, but still leads and appends {last:?}")))
    }
}

/// The invariants that the core itself checks, and one that it would check after a crash: no snapshot has a later term than the stored one.
#[derive(Default)]
struct CheckCore {
    /// Where each log began when that was checked.
    bases: BTreeMap<NodeId, Position>,
}

impl<M: Machine + LogState> Invariant<M> for CheckCore {
    fn name(&self) -> &'static str {
        "invariants of the core"
    }

    fn check(&mut self, simulation: &Simulation<M>, touched: NodeId) -> Result<(), Broken> {
        let Some(raft) = simulation.machine(touched) else { return Ok(()) };
        raft.check_invariants().map_err(|fatal| Broken(fatal.to_string()))?;
        let base = raft.log().base();
        if base == Position::ZERO || self.bases.insert(touched, base) == Some(base) {
            return Ok(());
        }
        let state = simulation.disk(touched).and_then(|disk| disk.durable().hard_state());
        let stored = match state.map(|state| raft.observe_hard_state(&state)) {
            Some(Value::Record(fields)) => fields.into_iter().find(|(name, _)| name == "term").map(|it| it.1),
            other => other,
        };
        match stored {
            Some(Value::Number(term)) if term >= base.term.get() => Ok(()),
            _ => Err(Broken(format!(
                "{touched:?} has a snapshot at {base:?}, but its stored term is {stored:?}"
            ))),
        }
    }
}
