//! What all clusters with a replicated log have in common: settings and invariants.

use std::time::Duration;

use synod_raft::{Config, RestoreError};
use synod_sim::invariant::Invariant;
use synod_sim::simulation::Factory;
use synod_transport::ids::NodeId;
use synod_transport::machine::Machine;
use synod_transport::quorum::{Members, Static};
use synod_transport::store::LogSummary;

use crate::raft::node::LogState;
use crate::raft::simulation_invariants;

/// All invariants: those of every replicated log, and those of Raft's figure 3, which also hold for Multi-Paxos.
pub fn invariants<M: Machine + LogState + 'static>() -> Vec<Box<dyn Invariant<M>>> {
    let mut all = simulation_invariants::all();
    all.extend(synod_sim::invariants::all::<M>());
    all.push(Box::new(synod_sim::invariants::BoundedMessages::default()));
    all
}

/// The settings of a node. They differ between seeds: some have small windows and batches, some no pre-vote or no
/// check-quorum.
pub fn config(seed: u64, id: NodeId, own_seed: u64) -> Config {
    let mut config = Config::new(id);
    config.seed = own_seed;
    config.election_timeout = Duration::from_millis(300);
    config.heartbeat_interval = Duration::from_millis(50);
    if seed % 2 == 1 {
        config.max_batch = 3;
        config.max_messages_in_flight = 2;
        config.max_uncommitted = 64;
    }
    config.pre_vote = seed % 5 != 4;
    config.check_quorum = seed % 7 != 6;
    config
}

/// The settings of a node in an exploration. Check-quorum only prevents steps. Without it, nodes may vote at any time.
pub(crate) fn explored_config(id: NodeId) -> Config {
    Config { pre_vote: false, check_quorum: false, seed: 0, max_messages_in_flight: 1, ..Config::new(id) }
}

/// Nodes 1, 2, … as members that never change.
pub(crate) fn fixed(nodes: u64) -> Result<Static, String> {
    Members::new((1..=nodes).map(NodeId::new)).map(Static::new).map_err(|error| error.to_string())
}

/// Creates the nodes of a simulation, for any protocol. `settings` gets the id and the seed of a node.
pub(crate) fn factory_of<H, M>(
    start: impl Fn(Config, H, &LogSummary) -> Result<M, RestoreError> + 'static,
    settings: impl Fn(NodeId, u64) -> (Config, Result<H, String>) + 'static,
) -> Factory<M> {
    Box::new(move |id, _incarnation, own_seed, stored| {
        let (config, history) = settings(id, own_seed);
        start(config, history?, stored).map_err(|error| error.to_string())
    })
}
