//! Simulated clusters whose members change while clients use them.
//!
//! Some clusters begin with one node, and others with three voters and two learners. Operators add, promote, demote and remove nodes
//! and move the leadership, all at random and while faults happen. Nodes take snapshots often and keep short logs. Every third
//! cluster answers reads from leases.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use crate::coverage::Coverage;
use synod_membership::configuration::{
    Change, ChangeError, Configuration, ConfigurationError, History, Member, Request as ChangeRequest,
    StoreId,
};
use synod_raft::{Command, Config, News};
use synod_sim::history::Request;
use synod_sim::load::{Load, LogLoad};
use synod_sim::options::{DriverFault, Options};
use synod_sim::simulation::{Factory, Simulation};
use synod_transport::ids::{NodeId, Position};
use synod_transport::machine::{Machine, Role};
use synod_transport::rng::Rng;

use crate::raft::node::{LogState, Node};
use crate::raft::setup;

/// Stands for such a cluster where [`simulate`](crate::raft::simulate()) expects the number of nodes.
pub const MANAGED: u64 = 0;

/// A node of such a cluster.
pub type Managed = Node<History>;

/// A protocol whose members can change.
pub trait Manageable:
    Machine<Command = Command<ChangeRequest>, News = News<Configuration, ChangeError>> + LogState
{
}

impl<M> Manageable for M where
    M: Machine<Command = Command<ChangeRequest>, News = News<Configuration, ChangeError>> + LogState
{
}

/// How many nodes there are. At first, some wait to be added.
const NODES: u64 = 7;

/// A change of members was committed.
const CHANGED: &str = "members changed";
/// A leader refused an unsafe change.
const REFUSED: &str = "unsafe change refused";
/// A change was undone, because another leader had not heard of it.
const UNDONE: &str = "change undone";
/// The members were in a joint configuration.
const JOINT: &str = "joint configuration";
/// A leader handed over its role on request.
const TRANSFERRED: &str = "leadership transferred";
/// A node got a snapshot because the log it needed was purged.
pub const SNAPSHOT_RECEIVED: &str = "snapshot received";

/// The events that only occur if members can change.
pub const EVENTS: &[&str] = &[CHANGED, REFUSED, UNDONE, JOINT, TRANSFERRED, SNAPSHOT_RECEIVED];

/// Creates such a cluster for any protocol.
pub fn simulation_of<M: Manageable>(
    seed: u64,
    factory: Factory<M>,
    driver_fault: Option<DriverFault>,
    coverage: &Coverage,
) -> Simulation<M> {
    let snapshot_every = Some(5 + seed % 40);
    let faulty = (Duration::from_secs(5), Duration::from_secs(15));
    // Stale reads from a lease are rare, so this needs many clients.
    let clients = if has_lease(seed) { (8, 16) } else { (1, 5) };
    let options = Options {
        driver_fault,
        snapshot_every,
        faulty,
        clients,
        max_steps: 1_000_000,
        ..Options::new(NODES)
    };
    let moves_ppm = if has_lease(seed) { 900_000 } else { 300_000 };
    let operators = Operators::new(coverage, moves_ppm, Operators::change);
    Simulation::with_load(seed, &options, factory, Box::new(operators))
}

/// The settings of a node, and the members when it starts for the first time.
pub(crate) fn settings(seed: u64) -> impl Fn(NodeId, u64) -> (Config, Result<History, String>) {
    let (voters, all) = if seed.is_multiple_of(4) { (1, 1) } else { (3, 5) };
    move |id, own_seed| (config(seed, id, own_seed), history_of(voters, all, id))
}

/// The first members of a cluster that begins with `all` members, of which the first ones vote.
pub(crate) fn history_of(voters: u64, all: u64, id: NodeId) -> Result<History, String> {
    let first = first_configuration(voters, all).map_err(|error| error.to_string())?;
    Ok(match first.get(id) {
        Some(_) => History::new(Position::ZERO, first),
        None => History::joining(id, Member::learner(store(id), address(id))),
    })
}

fn first_configuration(voters: u64, all: u64) -> Result<Configuration, ConfigurationError> {
    Configuration::new((1..=all).map(NodeId::new).map(|id| {
        let member = if id.get() <= voters { Member::voter } else { Member::learner };
        (id, member(store(id), address(id)))
    }))
}

/// As for clusters with fixed members, but with short logs. Some have leases, and some have a node that leads only if it must.
pub fn config(seed: u64, id: NodeId, own_seed: u64) -> Config {
    let has_lease = has_lease(seed);
    let config = setup::config(seed, id, own_seed);
    Config {
        keep_entries: seed % 16,
        lease_drift_ppm: has_lease.then_some(100_000),
        check_quorum: config.check_quorum || has_lease,
        // Without both, removed nodes can disturb the others forever.
        pre_vote: config.pre_vote || !config.check_quorum,
        // A stale read from a lease that lasts too long needs time.
        election_timeout: config.election_timeout * if has_lease { 5 } else { 1 },
        election_delay: Duration::from_millis(if seed % 4 == 1 && id.get() == 2 { 300 } else { 0 }),
        ..config
    }
}

const fn has_lease(seed: u64) -> bool {
    seed.is_multiple_of(3)
}

fn store(id: NodeId) -> StoreId {
    StoreId(1000 + id.get())
}

fn address(id: NodeId) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, u16::try_from(7000 + id.get()).unwrap_or(7000)).into()
}

/// Clients that write and read, and operators that manage the cluster.
pub(crate) struct Operators {
    clients: LogLoad,
    coverage: Coverage,
    rng: Option<Rng>,
    /// How often an operator moves the leadership instead of changing the members, in parts per million.
    moves_ppm: u64,
    choose: Choose,
    /// The members, as each node has reported them last.
    known: BTreeMap<NodeId, (Position, Configuration)>,
}

/// Chooses a change of a configuration.
type Choose = fn(&mut Rng, &Configuration) -> Change;

impl Operators {
    pub(crate) fn new(coverage: &Coverage, moves_ppm: u64, choose: Choose) -> Self {
        let (clients, coverage) = (LogLoad::default(), coverage.clone());
        Self { clients, coverage, rng: None, moves_ppm, choose, known: BTreeMap::new() }
    }

    /// A random change. At first, the cluster grows to three voters.
    fn change(rng: &mut Rng, current: &Configuration) -> Change {
        let one_of = |rng: &mut Rng, from: &[NodeId]| {
            let at = usize::try_from(rng.below(from.len().max(1) as u64)).unwrap_or(0);
            from.get(at).copied().unwrap_or_default()
        };
        let ids = current.ids().ids();
        let (voters, learners): (Vec<_>, Vec<_>) = ids.iter().partition(|id| current.votes(**id));
        let (voter, learner) = (one_of(rng, &voters), one_of(rng, &learners));
        if current.is_joint() {
            return Change::LeaveJoint;
        }
        match rng.below(10) {
            _ if voters.len() < 3 && !learners.is_empty() => Change::Promote(learner),
            0..=1 if current.next_id().get() <= NODES => Self::next_learner(current),
            _ if voters.len() < 3 => Self::next_learner(current),
            0..=2 => Change::Promote(learner),
            3 => Change::RemoveLearner(learner),
            // This must be refused.
            4 => Change::RemoveLearner(voter),
            5 => Change::Demote(voter),
            // The learners replace all voters.
            6..=7 if learners.len() > 1 => Self::set_voters(rng, learners),
            _ => {
                let some = ids.iter().copied().filter(|id| *id == voter || rng.chance_ppm(600_000)).collect();
                Self::set_voters(rng, some)
            }
        }
    }

    fn set_voters(rng: &mut Rng, voters: Vec<NodeId>) -> Change {
        Change::SetVoters { voters: voters.into_iter().collect(), leaves_itself: rng.chance_ppm(700_000) }
    }

    fn next_learner(current: &Configuration) -> Change {
        let id = current.next_id();
        Change::AddLearner { id, store: store(id), address: address(id) }
    }
}

impl<M: Manageable> Load<M> for Operators {
    fn start(&mut self, rng: &mut Rng) {
        Load::<M>::start(&mut self.clients, rng);
        self.rng = Some(rng.fork(1));
    }

    fn request(&mut self, rng: &mut Rng) -> Request {
        let voters = self.known.values().map(|(_, known)| known.incoming().len()).max();
        let often = match voters {
            Some(3..) if self.moves_ppm < 500_000 => 80_000,
            Some(3..) => 200_000,
            _ => 400_000,
        };
        if rng.chance_ppm(often) { Request::Command } else { Load::<M>::request(&mut self.clients, rng) }
    }

    fn command(&mut self, node: NodeId, _operation: u64) -> Option<Command<ChangeRequest>> {
        let (based_on, current) = self.known.get(&node)?.clone();
        let rng = self.rng.as_mut()?;
        if current.ids().len() > 1 && rng.chance_ppm(self.moves_ppm) {
            let to = rng.chance_ppm(500_000).then(|| NodeId::new(rng.between(1, NODES)));
            return Some(if rng.chance_ppm(500_000) { Command::Transfer(to) } else { Command::Campaign });
        }
        Some(Command::Change(ChangeRequest { based_on, change: (self.choose)(rng, &current) }))
    }

    fn news(&mut self, node: NodeId, _answers: Option<u64>, news: News<Configuration, ChangeError>) {
        match news {
            News::Members { at, configuration } => {
                if configuration.is_joint() {
                    self.coverage.note(JOINT);
                }
                let before = self.known.insert(node, (at, configuration));
                if before.is_some_and(|(before, _)| before.index > at.index) {
                    self.coverage.note(UNDONE);
                }
            }
            News::Changed => self.coverage.note(CHANGED),
            News::Refused(_) => self.coverage.note(REFUSED),
            News::Transferred => self.coverage.note(TRANSFERRED),
        }
    }

    /// The members of the newest leader must work. The others may never hear anything again.
    fn recovered(
        &mut self,
        simulation: &Simulation<M>,
        ask: &mut Vec<(NodeId, Request)>,
    ) -> Result<(), String> {
        let machines = simulation.node_ids().filter_map(|id| simulation.machine(id));
        let leader = machines.filter(|raft| raft.role() == Role::Leader).max_by_key(|raft| raft.term());
        let Some(leader) = leader else { return Err("no node leads".into()) };
        self.clients.recovered_at(leader.members(), simulation, ask)
    }
}
