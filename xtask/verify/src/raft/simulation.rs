//! Simulated Raft clusters. Every invariant is checked after every step.

use std::io;

use crate::coverage::Coverage;
use synod_raft::Message;
use synod_sim::Outcome;
use synod_sim::options::Options;
use synod_sim::simulation::Factory;
use synod_transport::ids::NodeId;
use synod_transport::quorum::{Members, Static};

use crate::raft::churn::{self, CHURN};
use crate::raft::fault::Fault;
use crate::raft::managed::{self, MANAGED};
use crate::raft::node::{self, Node};
use crate::raft::plant::Plant;
use crate::raft::setup::{config, faults, invariants, watched};
use crate::raft::unreliable::{self, Scenario, Times};

/// Simulates a cluster with this many nodes, or one whose members change if that is [`MANAGED`] or [`CHURN`]. The seed
/// determines everything that happens. Returns the result and the events that occurred.
pub fn simulate(seed: u64, nodes: u64, plant: Option<Plant>) -> (Outcome, Coverage) {
    if nodes == MANAGED {
        return managed::simulate(seed, plant);
    }
    if nodes == CHURN {
        return churn::simulate(seed, plant);
    }
    let (options, factory) = setup(seed, nodes, plant);
    let coverage = Coverage::default();
    let outcome = synod_sim::run_seed(seed, &options, factory, &mut watched(&coverage));
    coverage.note_counts(&outcome.counts);
    (outcome, coverage)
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
    if nodes == MANAGED {
        return managed::simulate_traced(seed, plant, out);
    }
    if nodes == CHURN {
        return churn::simulate_traced(seed, plant, out);
    }
    let (options, factory) = setup(seed, nodes, plant);
    let coverage = Coverage::default();
    let outcome = synod_sim::run_traced(seed, &options, factory, &mut watched(&coverage), out)?;
    coverage.note_counts(&outcome.counts);
    Ok((outcome, coverage))
}

/// Measures a cluster on an [`unreliable`] network.
///
/// # Errors
/// The first violation of an invariant. Use [`Times::check`] for the bounds.
pub fn simulate_unreliable(scenario: Scenario, seed: u64) -> Result<Times, String> {
    let start: Factory<Node> = Box::new(move |id, _, own_seed, stored| {
        let members =
            Members::new((1..=scenario.nodes()).map(NodeId::new)).map_err(|error| error.to_string())?;
        node::start(unreliable::config(id, own_seed), Static::new(members), stored, None)
            .map_err(|error| error.to_string())
    });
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
    Box::new(move |id, _incarnation, own_seed, stored| {
        let members = Members::new((1..=nodes).map(NodeId::new)).map_err(|error| error.to_string())?;
        node::start(config(seed, id, own_seed), Static::new(members), stored, fault)
            .map_err(|error| error.to_string())
    })
}

fn setup(seed: u64, nodes: u64, plant: Option<Plant>) -> (Options, Factory<Node>) {
    let (fault, driver_fault) = faults(plant);
    (Options { driver_fault, ..Options::new(nodes) }, factory(seed, nodes, fault))
}
