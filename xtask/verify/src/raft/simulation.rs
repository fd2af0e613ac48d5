//! Simulated Raft clusters. Every invariant is checked after every step.

use std::io;

use crate::coverage::Coverage;
use synod_raft::{Config, Message};
use synod_sim::Outcome;
use synod_sim::options::Options;
use synod_sim::simulation::{Factory, Simulation};
use synod_transport::ids::NodeId;
use synod_transport::machine::Machine;
use synod_transport::quorum::ConfigurationHistory;

use crate::raft::churn::{self, CHURN};
use crate::raft::coverage::watched;
use crate::raft::fault::Fault;
use crate::raft::managed::{self, MANAGED};
use crate::raft::node::{self, Node};
use crate::raft::registry::Plant;
use crate::raft::repeats::{self, REPEATS};
use crate::raft::setup::{config, factory_of, fixed, invariants};
use crate::raft::unreliable::{self, Scenario, Times};

/// Simulates a cluster with this many nodes, or of the kind [`MANAGED`], [`CHURN`] or [`REPEATS`]. The seed
/// determines everything that happens. Returns the result and the events that occurred.
pub fn simulate(seed: u64, nodes: u64, plant: Option<Plant>) -> (Outcome, Coverage) {
    // Only writing a trace can fail.
    run(seed, nodes, plant, None).0
}

/// Like [`simulate`], but also writes a trace of everything that happens to `out`, as JSON lines.
///
/// # Errors
/// When the trace cannot be written.
pub fn simulate_traced(
    seed: u64,
    nodes: u64,
    plant: Option<Plant>,
    out: Box<dyn io::Write + Send>,
) -> io::Result<(Outcome, Coverage)> {
    let (result, written) = run(seed, nodes, plant, Some(out));
    written.map(|()| result)
}

type Trace = Option<Box<dyn io::Write + Send>>;

fn run(seed: u64, nodes: u64, plant: Option<Plant>, out: Trace) -> ((Outcome, Coverage), io::Result<()>) {
    let (fault, driver_fault) = match plant {
        Some(Plant::Core(fault)) => (Some(fault), None),
        Some(Plant::Driver(fault)) => (None, Some(fault)),
        None => (None, None),
    };
    let coverage = Coverage::default();
    let (outcome, written) = if nodes == CHURN {
        let simulation =
            churn::simulation_of(seed, nodes_with(fault, churn::settings(seed)), driver_fault, &coverage);
        traced(simulation, out, |it| churn::run(it, watched(&coverage), &coverage))
    } else if nodes == MANAGED {
        let simulation =
            managed::simulation_of(seed, nodes_with(fault, managed::settings(seed)), driver_fault, &coverage);
        traced(simulation, out, |it| synod_sim::run(it, &mut watched(&coverage)))
    } else if nodes == REPEATS {
        let start = nodes_with(fault, |id, _| (repeats::config(id), fixed(repeats::NODES)));
        let simulation = repeats::simulation_of(seed, start, driver_fault);
        traced(simulation, out, |it| synod_sim::run(it, &mut watched(&coverage)))
    } else {
        let options = Options { driver_fault, ..Options::new(nodes) };
        let simulation = Simulation::new(seed, &options, factory(seed, nodes, fault));
        traced(simulation, out, |it| synod_sim::run(it, &mut watched(&coverage)))
    };
    if nodes != CHURN {
        coverage.note_counts(&outcome.counts);
    }
    if nodes == MANAGED && outcome.counts.contains_key("snapshots-received") {
        coverage.note(managed::SNAPSHOT_RECEIVED);
    }
    ((outcome, coverage), written)
}

fn traced<M: Machine>(
    mut simulation: Simulation<M>,
    out: Trace,
    run: impl FnOnce(&mut Simulation<M>) -> Outcome,
) -> (Outcome, io::Result<()>) {
    if let Some(out) = out {
        simulation.trace_to(out);
    }
    (run(&mut simulation), simulation.finish_trace())
}

/// Measures a cluster on an [`unreliable`] network.
///
/// # Errors
/// The first violation of an invariant. Use [`Times::check`] for the bounds.
pub fn simulate_unreliable(scenario: Scenario, seed: u64) -> Result<Times, String> {
    let start = nodes_with(None, move |id, seed| (unreliable::config(id, seed), fixed(scenario.nodes())));
    let is_answer = |message: &Message| {
        matches!(
            message,
            Message::PreVoteReply { .. }
                | Message::VoteReply { .. }
                | Message::Appended { .. }
                | Message::Conflict { .. }
                | Message::HeartbeatReply { .. }
                | Message::SnapshotStored { .. }
                | Message::ReadReply { .. }
                | Message::Outdated { .. }
        )
    };
    scenario.run(seed, start, is_answer, invariants())
}

/// Creates the nodes of a simulation.
pub fn factory(seed: u64, nodes: u64, fault: Option<Fault>) -> Factory<Node> {
    nodes_with(fault, move |id, own_seed| (config(seed, id, own_seed), fixed(nodes)))
}

fn nodes_with<H: ConfigurationHistory + 'static>(
    fault: Option<Fault>,
    settings: impl Fn(NodeId, u64) -> (Config, Result<H, String>) + 'static,
) -> Factory<Node<H>> {
    factory_of(move |config, history, stored| node::start(config, history, stored, fault), settings)
}
