//! Clusters whose network delivers every message up to four times, for any protocol.
//!
//! With even seeds, the copies are up to four seconds late and nodes crash often, so answers outlive the start that has asked for them. With odd
//! seeds, they follow their original closely, so a protocol that reacts to each of them multiplies its messages. Every node keeps its default
//! seed in all its starts.

use std::time::Duration;

use synod_sim::options::{DriverFault, Fault, Options, Rate};
use synod_sim::simulation::{Factory, Simulation};
use synod_transport::ids::NodeId;
use synod_transport::machine::Machine;
use synod_transport::replication::Config;

/// Stands for such a cluster where [`simulate`](crate::raft::simulate()) expects the number of nodes.
pub const REPEATS: u64 = u64::MAX - 1;

/// The size of the cluster.
pub const NODES: u64 = 3;

/// The faults besides the copies.
pub fn options(seed: u64) -> Options {
    let options = Options { clients: (4, 12), in_flight: 1 << 16, ..Options::new(NODES) };
    if seed.is_multiple_of(2) { options.with(Fault::Crash, Rate::Fixed(30_000)) } else { options }
}

/// Lets the network repeat messages.
pub fn repeating<M: Machine>(mut simulation: Simulation<M>) -> Simulation<M> {
    let millis = match simulation.seed() % 4 {
        1 => 5,
        3 => 50,
        _ => 4000,
    };
    simulation.repeat_messages(3, Duration::from_millis(millis));
    simulation
}

/// A cluster with a log, whose nodes take snapshots.
pub fn simulation_of<M: Machine>(
    seed: u64,
    factory: Factory<M>,
    driver_fault: Option<DriverFault>,
) -> Simulation<M> {
    let options = Options { snapshot_every: Some(20 + seed % 100), driver_fault, ..options(seed) };
    repeating(Simulation::new(seed, &options, factory))
}

/// The default settings, with shorter timeouts. No entries are kept after a snapshot.
pub fn config(id: NodeId) -> Config {
    let (election_timeout, heartbeat_interval) = (Duration::from_millis(300), Duration::from_millis(50));
    Config { election_timeout, heartbeat_interval, keep_entries: 0, ..Config::new(id) }
}
