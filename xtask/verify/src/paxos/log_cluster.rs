//! Clusters that replicate a log: simulated ones whose members change, and small ones with all their executions.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use crate::coverage::{Counts, Coverage, add_counts};
use crate::raft::small_cluster::{Figure3, Setup};
use crate::raft::unreliable::{self, Scenario, Times};
use crate::raft::{LogState, View, churn, managed, repeats};
use synod_membership::quorum::Flexible;
use synod_sim::explorer::cluster::Bounds;
use synod_sim::history::Request;
use synod_sim::invariant::Invariant;
use synod_sim::load::{Load, LogLoad};
use synod_sim::options::Options;
use synod_sim::simulation::{Factory, Simulation};
use synod_sim::{Outcome, run, run_seed};
use synod_transport::ids::NodeId;
use synod_transport::machine::{Fatal, Machine, Role};
use synod_transport::quorum::{ConfigurationHistory, Members, Static};
use synod_transport::replication::{Command, Config, ReplicatedLog};
use synod_transport::rng::Rng;
use synod_transport::store::LogSummary;

use crate::paxos::Fault;
use crate::paxos::log::{Kind, Message, MultiPaxos};
use crate::paxos::run::{count_events, during, explore_cluster};
use crate::raft::setup::{explored_config, factory_of, fixed};
use crate::raft::simulation_invariants::invariant;

impl<H: ConfigurationHistory> LogState for MultiPaxos<H> {
    fn view(&self) -> View<'_> {
        View::of(self)
    }

    fn check_invariants(&self) -> Result<(), Fatal> {
        ReplicatedLog::check_invariants(self)
    }
}

/// A new leader copied entries that it lacked.
const ADOPTED: &str = "log adopted";
/// A node removed entries that another leader had replaced.
const TRUNCATED: &str = "log truncated";

/// All invariants, and a watcher that notes what only this protocol does. It remembers the role and the last entry of each node.
fn invariants<M: Machine + LogState + 'static>(coverage: &Coverage) -> Vec<Box<dyn Invariant<M>>> {
    let mut all = crate::raft::invariants();
    all.push(invariant("coverage", (coverage.clone(), BTreeMap::new()), |(coverage, nodes), _, node: &M| {
        let (role, last) = (node.role(), node.log().last());
        let Some((before, end)) = nodes.insert(node.id(), (role, last)) else { return Ok(()) };
        if before == Role::Candidate && role == before && last != end {
            coverage.note(ADOPTED);
        }
        if end.index > node.log().base().index && !node.log().contains(end) {
            coverage.note(TRUNCATED);
        }
        Ok(())
    }));
    all
}

/// Simulates a cluster. Every third one has fixed members, and four of five have to promise, but two are enough for a decision.
fn simulate(seed: u64, coverage: &Coverage) -> Outcome {
    if seed.is_multiple_of(3) {
        let start = fixed_members(5, (4, 2), move |id, own_seed| {
            let config = crate::raft::config(seed, id, own_seed);
            let lease_drift_ppm = config.check_quorum.then_some(100_000).filter(|_| seed.is_multiple_of(2));
            Config { lease_drift_ppm, ..config }
        });
        return run_seed(seed, &Options::new(5), start, &mut invariants(coverage));
    }
    let start = factory_of(MultiPaxos::new, managed::settings(seed));
    run(&mut managed::simulation_of(seed, start, None, coverage), &mut invariants(coverage))
}

/// Simulates a cluster whose voters change all the time, with reads at any node and delayed links.
fn simulate_churn(seed: u64, coverage: &Coverage) -> Outcome {
    let start = factory_of(MultiPaxos::new, churn::settings(seed));
    churn::run(&mut churn::simulation_of(seed, start, None, coverage), invariants(coverage), coverage)
}

/// Simulates a cluster like those of `Log.tla`, with three or five fixed members and majorities, and writes its trace. Most of these clusters take
/// snapshots and change their leader often. No invariant of the log is checked, so that a fault has to be found in the trace.
///
/// # Errors
/// When the trace cannot be written.
pub fn simulate_traced(seed: u64, out: Box<dyn io::Write + Send>) -> io::Result<Outcome> {
    let nodes = if seed % 11 < 6 { 3 } else { 5 };
    let options = Options { snapshot_every: (seed % 4 != 3).then_some(5 + seed % 40), ..Options::new(nodes) };
    let start = majorities(nodes, move |id, own_seed| managed::config(seed, id, own_seed));
    let load = Elections { clients: LogLoad::default(), commands_ppm: seed % 13 * 20_000 };
    let mut simulation = Simulation::with_load(seed, &options, start, Box::new(load));
    simulation.trace_to(out);
    let outcome = run(&mut simulation, &mut []);
    simulation.finish_trace().map(|()| outcome)
}

/// Clients that write and read, and operators that start elections and transfer the leadership.
struct Elections {
    clients: LogLoad,
    /// The share of requests that come from operators, in parts per million.
    commands_ppm: u64,
}

impl Load<Fixed> for Elections {
    fn start(&mut self, rng: &mut Rng) {
        Load::<Fixed>::start(&mut self.clients, rng);
    }

    fn request(&mut self, rng: &mut Rng) -> Request {
        if rng.chance_ppm(self.commands_ppm) {
            Request::Command
        } else {
            Load::<Fixed>::request(&mut self.clients, rng)
        }
    }

    fn command(&mut self, _node: NodeId, operation: u64) -> Option<<Fixed as Machine>::Command> {
        Some(if operation.is_multiple_of(2) { Command::Campaign } else { Command::Transfer(None) })
    }

    fn recovered(
        &mut self,
        simulation: &Simulation<Fixed>,
        ask: &mut Vec<(NodeId, Request)>,
    ) -> Result<(), String> {
        self.clients.recovered(simulation, ask)
    }
}

/// Nodes with majorities, in the type for which the simulator is already compiled.
fn majorities(nodes: u64, config: impl Fn(NodeId, u64) -> Config + 'static) -> Factory<Fixed> {
    let majority = (0..=nodes / 2).count();
    fixed_members(nodes, (majority, majority), config)
}

/// Nodes of which so many have to promise and to accept. `config` gets the id and the seed of a node.
fn fixed_members(
    nodes: u64,
    (promise, accept): (usize, usize),
    config: impl Fn(NodeId, u64) -> Config + 'static,
) -> Factory<Fixed> {
    Box::new(move |id, _, own_seed, stored| {
        let members = Members::new((1..=nodes).map(NodeId::new)).map_err(|error| error.to_string())?;
        let quorums =
            Flexible::threshold(0..members.len(), promise, accept).map_err(|error| error.to_string())?;
        let fixed = Static::with_quorums(members, quorums).map_err(|error| error.to_string())?;
        MultiPaxos::new(config(id, own_seed), fixed, stored).map_err(|error| error.to_string())
    })
}

type Fixed = MultiPaxos<Static<Flexible>>;

/// Measures a cluster on an [`unreliable`] network.
///
/// # Errors
/// The first violation of an invariant. Use [`Times::check`] for the bounds.
pub fn simulate_unreliable(scenario: Scenario, seed: u64) -> Result<Times, String> {
    let start = majorities(scenario.nodes(), unreliable::config);
    let is_answer = |message: &Message| {
        matches!(
            message.kind,
            Kind::Polled | Kind::Promise | Kind::Accepted | Kind::Missing | Kind::Stored | Kind::Alive
        )
    };
    scenario.run(seed, start, is_answer, crate::raft::invariants())
}

/// Simulates all of these seeds, perhaps with a fault. Returns how often everything happened. Some events are counted once for each seed.
///
/// # Errors
/// The first seed that breaks an invariant, or whose cluster doesn't recover.
pub fn simulate_all(seeds: Range<u64>, fault: Option<&Fault>) -> Result<Counts, String> {
    let events = managed::EVENTS.iter().filter(|event| **event != managed::SNAPSHOT_RECEIVED);
    count_events(seeds, fault, events.chain(&[ADOPTED, TRUNCATED]), |seed| events_of(simulate, seed))
}

/// The same for clusters whose voters change all the time: see [`churn`].
///
/// # Errors
/// The first seed that breaks an invariant, or whose cluster doesn't recover.
pub fn simulate_all_with_churn(seeds: Range<u64>, fault: Option<&Fault>) -> Result<Counts, String> {
    count_events(seeds, fault, churn::EVENTS, |seed| events_of(simulate_churn, seed))
        .map_err(|violation| format!("with churn, {violation}"))
}

/// The same for clusters whose network [repeats] messages.
///
/// # Errors
/// The first seed that breaks an invariant, or whose cluster doesn't recover.
pub fn simulate_all_with_repeats(seeds: Range<u64>, fault: Option<&Fault>) -> Result<Counts, String> {
    let simulate = |seed, coverage: &Coverage| {
        let start = majorities(repeats::NODES, |id, _| repeats::config(id));
        run(&mut repeats::simulation_of(seed, start, None), &mut invariants(coverage))
    };
    count_events(seeds, fault, &[], |seed| events_of(simulate, seed))
        .map_err(|violation| format!("with repeats, {violation}"))
}

fn events_of(simulate: fn(u64, &Coverage) -> Outcome, seed: u64) -> Result<Counts, String> {
    let coverage = Coverage::default();
    let Outcome { mut counts, violation, .. } = simulate(seed, &coverage);
    add_counts(&mut counts, coverage.counts());
    violation.map_or(Ok(counts), |violation| Err(violation.to_string()))
}

/// Two of three nodes want to lead: 284 451 states.
pub const LEADER_CHANGE: Bounds = Bounds { in_flight: 2, sealed: 4, ..Setup::tiny().bounds };

/// The same with a command and a crash: millions of states.
pub const WITH_CRASH: Bounds = Bounds { max_log: 4, proposals: 1, crashes: 1, ..LEADER_CHANGE };

/// Visits everything that can happen to a small cluster, perhaps with a fault. Returns the number of states.
///
/// # Errors
/// The shortest way to break a property of Raft's figure 3. They hold for Multi-Paxos, too.
pub fn explore(bounds: Bounds, fault: Option<Fault>) -> Result<u64, String> {
    let start = |id, stored: &LogSummary| {
        MultiPaxos::new(explored_config(id), fixed(3)?, stored).map_err(|error| error.to_string())
    };
    during(fault, || explore_cluster(bounds, Box::new(start), Figure3::default()))
}
