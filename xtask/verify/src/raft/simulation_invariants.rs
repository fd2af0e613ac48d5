//! Checks the invariants after every step of a simulation.

use std::collections::BTreeMap;

use synod_sim::invariant::{Broken, Invariant};
use synod_sim::simulation::Simulation;
use synod_transport::ids::{LogIndex, NodeId, Position, Term};
use synod_transport::machine::{Machine, Role};
use synod_transport::trace::Value;

use crate::raft::invariants::{ElectionSafety, LeaderAppendOnly, LeaderCompleteness, log_matching};
use crate::raft::node::LogState;

/// Checks a running node after its step. `S` is what the check remembers.
type Check<S, M> = fn(&mut S, &Simulation<M>, &M) -> Result<(), String>;

struct Named<S, M: Machine>(&'static str, S, Check<S, M>);

impl<S, M: Machine> Invariant<M> for Named<S, M> {
    fn name(&self) -> &'static str {
        self.0
    }

    fn check(&mut self, simulation: &Simulation<M>, touched: NodeId) -> Result<(), Broken> {
        let Self(_, memory, check) = self;
        simulation.machine(touched).map_or(Ok(()), |node| check(memory, simulation, node).map_err(Broken))
    }
}

/// An invariant that only concerns running nodes.
pub(crate) fn invariant<S: 'static, M: Machine + 'static>(
    name: &'static str,
    memory: S,
    check: Check<S, M>,
) -> Box<dyn Invariant<M>> {
    Box::new(Named(name, memory, check))
}

/// The properties of figure 3, and those that this implementation adds.
pub(crate) fn all<M: Machine + LogState + 'static>() -> Vec<Box<dyn Invariant<M>>> {
    vec![
        invariant("election safety", ElectionSafety::default(), |leaders, _, node: &M| {
            if node.role() == Role::Leader { leaders.leads(node.id(), node.term()) } else { Ok(()) }
        }),
        invariant("log matching", (), |(), simulation, node: &M| {
            let others = simulation.node_ids().filter(|other| *other != node.id());
            let mut running = others.filter_map(|other| simulation.machine(other));
            running.try_for_each(|peer| log_matching(node.log(), peer.log()))
        }),
        Box::new(LeaderAppendOnly::default()),
        invariant("leader completeness", LeaderCompleteness::default(), leader_completeness),
        invariant("committed is durable", LogIndex::ZERO, committed_is_durable),
        invariant("invariants of the core", BTreeMap::new(), core),
        invariant("leader votes", BTreeMap::new(), leader_votes),
    ]
}

impl<M: Machine + LogState> Invariant<M> for LeaderAppendOnly {
    fn name(&self) -> &'static str {
        "leader append-only"
    }

    fn check(&mut self, simulation: &Simulation<M>, touched: NodeId) -> Result<(), Broken> {
        match simulation.machine(touched) {
            Some(raft) if raft.role() == Role::Leader => Ok(self.leads(touched, raft.term(), raft.log())?),
            _ => {
                self.does_not_lead(touched);
                Ok(())
            }
        }
    }
}

fn leader_completeness<M: Machine + LogState>(
    known: &mut LeaderCompleteness,
    simulation: &Simulation<M>,
    node: &M,
) -> Result<(), String> {
    let id = node.id();
    let applied = |index: LogIndex| {
        let at = usize::try_from(index.previous().get()).ok()?;
        simulation.applied(id).get(at).map(|entry| entry.position.term)
    };
    let term_at = |index| node.log().term_at(index).or_else(|| applied(index));
    known.commits(id, node.term(), &term_at, node.commit())?;
    if node.role() == Role::Leader {
        known.leads(id, node.term(), &term_at)?;
    }
    Ok(())
}

/// Checks each entry once, when the first node commits it.
fn committed_is_durable<M: Machine + LogState>(
    checked: &mut LogIndex,
    simulation: &Simulation<M>,
    node: &M,
) -> Result<(), String> {
    let commit = node.commit();
    let Some(term) = node.log().term_at(commit).filter(|_| commit > *checked) else { return Ok(()) };
    *checked = commit;
    let entry = Position { term, index: commit };
    let holds = |id| simulation.disk(id).is_some_and(|disk| disk.durable().holds(entry));
    if node.is_quorum(&holds) {
        return Ok(());
    }
    let holders: Vec<NodeId> = node.members().iter().copied().filter(|id| holds(*id)).collect();
    Err(format!("{entry:?} is committed but durable only on {holders:?} of {:?}", node.members()))
}

/// A node without a vote may win an election, because it may not know that its demotion is committed. Its first commit tells it. From then on
/// it appends nothing, so the cluster only passes the test of liveness if a voter takes over.
/// `ends` has the last entry of each such leader at its first commit.
fn leader_votes<M: Machine + LogState>(
    ends: &mut BTreeMap<Term, LogIndex>,
    _: &Simulation<M>,
    node: &M,
) -> Result<(), String> {
    let id = node.id();
    let (term, log) = (node.term(), node.log());
    if node.role() != Role::Leader || node.votes(id) || log.term_at(node.commit()) != Some(term) {
        return Ok(());
    }
    let last = log.last();
    if *ends.entry(term).or_insert(last.index) == last.index {
        return Ok(());
    }
    Err(format!("{id:?} knows that it has no vote, but still leads and appends {last:?}"))
}

/// The invariants that the core itself checks, and one that it would check after a crash: no snapshot has a later term than the stored one.
/// `bases` has where each log began when that was checked.
fn core<M: Machine + LogState>(
    bases: &mut BTreeMap<NodeId, Position>,
    simulation: &Simulation<M>,
    node: &M,
) -> Result<(), String> {
    let id = node.id();
    node.check_invariants().map_err(|fatal| fatal.to_string())?;
    let base = node.log().base();
    if base == Position::ZERO || bases.insert(id, base) == Some(base) {
        return Ok(());
    }
    let state = simulation.disk(id).and_then(|disk| disk.durable().hard_state());
    let stored = match state.map(|state| node.observe_hard_state(&state)) {
        Some(Value::Record(fields)) => fields.into_iter().find(|(name, _)| name == "term").map(|it| it.1),
        other => other,
    };
    match stored {
        Some(Value::Number(term)) if term >= base.term.get() => Ok(()),
        _ => Err(format!("{id:?} has a snapshot at {base:?}, but its stored term is {stored:?}")),
    }
}
