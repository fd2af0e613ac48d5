//! What all simulated Raft clusters have in common: settings, invariants and planted faults.

use std::time::Duration;

use crate::coverage::Coverage;
use synod_raft::Config;
use synod_sim::invariant::Invariant;
use synod_sim::options::DriverFault;
use synod_transport::ids::NodeId;
use synod_transport::machine::Machine;

use crate::raft::coverage::Watcher;
use crate::raft::fault::Fault;
use crate::raft::node::{LogState, RaftState};
use crate::raft::plant::Plant;
use crate::raft::simulation_invariants;

/// All invariants: those of every replicated log, and those of Raft's figure 3, which also hold for Multi-Paxos.
pub fn invariants<M: Machine + LogState>() -> Vec<Box<dyn Invariant<M>>> {
    let mut all = simulation_invariants::all();
    all.extend(synod_sim::invariants::all::<M>());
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

/// The fault that belongs into the protocol, and the one that belongs into the driver.
pub(crate) const fn faults(plant: Option<Plant>) -> (Option<Fault>, Option<DriverFault>) {
    match plant {
        Some(Plant::Core(fault)) => (Some(fault), None),
        Some(Plant::Driver(fault)) => (None, Some(fault)),
        None => (None, None),
    }
}

/// All invariants, and a watcher that records events.
pub(crate) fn watched<M: Machine + RaftState>(coverage: &Coverage) -> Vec<Box<dyn Invariant<M>>> {
    let mut invariants = invariants();
    invariants.push(Box::new(Watcher::new(coverage.clone())));
    invariants
}
