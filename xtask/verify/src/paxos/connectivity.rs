//! How fast a log recovers when some links break for good, in the three cases of the OmniPaxos paper (Ng and others, 2023).
//!
//! The other simulations heal the network before they expect progress. Here it stays broken, and nothing else goes wrong, because no protocol
//! has a time limit if any message can be lost. The seed picks the leader, the moment of the failure, the timeouts, whether there are leases, and
//! how long each message and sync takes. Every leader gets a command ten times per election timeout.

use std::collections::BTreeMap;
use std::error::Error;
use std::ops::Range;
use std::time::Duration;

use synod_transport::ids::{Ballot, LogIndex, NodeId, Tag};
use synod_transport::machine::{Effects, Input, Machine, Role};
use synod_transport::quorum::{Members, Static};
use synod_transport::replication::{Command, Config, ReplicatedLog};
use synod_transport::rng::Rng;
use synod_transport::store::{LogSummary, Receipt};
use synod_transport::time::Instant;

use crate::machines::timeline::Timeline;
use crate::paxos::log::{Message, MultiPaxos};

/// Which links break. One follower, the hub, keeps most of its links.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failure {
    /// Five nodes only reach the hub. So the hub still hears from a leader that has no quorum.
    QuorumLoss,
    /// The same, but the leader reaches nobody, and the hub has missed its last decisions.
    ConstrainedElection,
    /// Three nodes in a line, with the leader at one end.
    Chained,
}

/// The names of the counters: one for each election timeout that a recovery may take.
macro_rules! counters {
    ($name:literal) => {
        [
            concat!($name, ": recovered after 0 to 1 election timeouts"),
            concat!($name, ": recovered after 1 to 2 election timeouts"),
            concat!($name, ": recovered after 2 to 3 election timeouts"),
            concat!($name, ": recovered after 3 to 4 election timeouts"),
        ]
    };
}

/// That of all simulated nodes.
pub const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
const COMMAND_INTERVAL: Duration = Duration::from_millis(100);
/// The longest time that a message or a sync takes.
const MAX_DELAY_US: u64 = 20_000;

/// Simulates one failure for each seed, and counts how long the recoveries took.
///
/// # Errors
/// The first seed whose cluster doesn't recover within four election timeouts.
pub fn simulate_all(seeds: Range<u64>) -> Result<BTreeMap<&'static str, u64>, String> {
    let mut seen = BTreeMap::new();
    for seed in seeds {
        let (failure, counters) = match seed % 3 {
            0 => (Failure::QuorumLoss, counters!("quorum loss")),
            1 => (Failure::ConstrainedElection, counters!("constrained election")),
            _ => (Failure::Chained, counters!("chained")),
        };
        let leases = |config| Config { lease_drift_ppm: (seed % 2 == 0).then_some(100), ..config };
        let time =
            recovery(seed, failure, leases).map_err(|error| format!("seed {seed}: {failure:?}: {error}"))?;
        let counter = (1..).zip(counters).find(|(timeouts, _)| time <= ELECTION_TIMEOUT * *timeouts);
        let (_, counter) =
            counter.ok_or_else(|| format!("seed {seed}: {failure:?}: the recovery took {time:?}"))?;
        *seen.entry(counter).or_default() += 1;
    }
    Ok(seen)
}

/// The time from the failure until a leader has decided on a new command, rounded up to a tenth of an election timeout. A leader only counts
/// if it still decides on commands eight election timeouts after the failure.
///
/// # Errors
/// If there is no such leader, or a node fails.
pub fn recovery(
    seed: u64,
    failure: Failure,
    settings: impl Fn(Config) -> Config,
) -> Result<Duration, Box<dyn Error>> {
    let mut rng = Rng::new(seed);
    let size = if failure == Failure::Chained { 3 } else { 5 };
    let first = rng.below(size);
    let [leader, hub] = [first, first + 1 + rng.below(size - 1)].map(|at| NodeId::new(at % size + 1));
    let mut cluster = Cluster::new(size, rng.fork(0), settings)?;
    cluster.step(leader, Input::Command { tag: Tag::ZERO, command: Command::Campaign })?;
    cluster.run(Duration::from_millis(rng.between(400, 600)))?;
    let is_constrained = failure == Failure::ConstrainedElection;
    if is_constrained {
        cluster.works = Box::new(move |link| !(link.contains(&leader) && link.contains(&hub)));
        cluster.serve(rng.between(2, 20))?;
    }
    let node = |id| cluster.nodes.get(&id).ok_or("there is no such node");
    let old = &node(leader)?.paxos;
    let is_behind = node(hub)?.paxos.log().last().index < old.commit();
    if old.role() != Role::Leader || is_behind != is_constrained {
        return Err("the cluster isn't ready for the failure".into());
    }
    cluster.works = Box::new(move |link| link.contains(&hub) && !(is_constrained && link.contains(&leader)));
    let failed_at = cluster.time.now;
    let (decided, still_decided) = (cluster.serve(80)?, cluster.serve(3)?);
    let since = still_decided.keys().find_map(|ballot| decided.get(ballot));
    Ok(since.ok_or("there is no lasting leader")?.since(failed_at))
}

struct Cluster {
    nodes: BTreeMap<NodeId, Node>,
    /// Messages and receipts that are on their way to a node.
    time: Timeline<(NodeId, Input<'static, Message, Command>)>,
    /// Whether two nodes reach each other.
    works: Box<dyn Fn([NodeId; 2]) -> bool>,
    rng: Rng,
}

struct Node {
    paxos: MultiPaxos,
    /// Contains the time to wake the node, and the messages that wait for its disk.
    effects: Effects<Message, <MultiPaxos as Machine>::News>,
    synced_at: Instant,
}

impl Cluster {
    fn new(size: u64, mut rng: Rng, settings: impl Fn(Config) -> Config) -> Result<Self, Box<dyn Error>> {
        let (members, now) = (Members::new((1..=size).map(NodeId::new))?, Instant::ZERO);
        let mut nodes = BTreeMap::new();
        for id in members.ids() {
            let config =
                Config { election_timeout: ELECTION_TIMEOUT, seed: rng.next_u64(), ..Config::new(*id) };
            let paxos =
                MultiPaxos::new(settings(config), Static::new(members.clone()), &LogSummary::default())?;
            nodes.insert(*id, Node { paxos, effects: Effects::default(), synced_at: now });
        }
        Ok(Self { nodes, time: Timeline::default(), works: Box::new(|_| true), rng })
    }

    /// Gives every leader a command in each of these intervals. Returns when each ballot had decided on the first of them.
    fn serve(&mut self, intervals: u64) -> Result<BTreeMap<Ballot, Instant>, Box<dyn Error>> {
        let (mut first, mut decided) = (BTreeMap::<Ballot, LogIndex>::new(), BTreeMap::new());
        for _ in 0..intervals {
            let leaders: Vec<_> = self.leaders().map(|it| (it.promised(), it.log().last().index)).collect();
            for (ballot, last) in leaders {
                first.entry(ballot).or_insert(last.next());
                self.step(ballot.node(), Input::Propose { tag: Tag::ZERO, count: 1, bytes: 0 })?;
            }
            self.run(COMMAND_INTERVAL)?;
            for leader in self.leaders() {
                if first.get(&leader.promised()).is_some_and(|first| *first <= leader.commit()) {
                    decided.entry(leader.promised()).or_insert(self.time.now);
                }
            }
        }
        Ok(decided)
    }

    fn leaders(&self) -> impl Iterator<Item = &MultiPaxos> {
        self.nodes.values().map(|node| &node.paxos).filter(|paxos| paxos.role() == Role::Leader)
    }

    fn run(&mut self, length: Duration) -> Result<(), Box<dyn Error>> {
        let end = self.time.now.plus(length);
        loop {
            let timers = self.nodes.iter().map(|(id, node)| (node.effects.wake_at, *id));
            let (wake_at, sleeper) = timers.min().ok_or("there are no nodes")?;
            let timer = (wake_at, (sleeper, Input::Wake));
            let Some((id, input)) = self.time.advance(end, Some(timer)) else { return Ok(()) };
            self.step(id, input)?;
        }
    }

    fn step(&mut self, id: NodeId, input: Input<'static, Message, Command>) -> Result<(), Box<dyn Error>> {
        let Node { paxos, effects, synced_at } = self.nodes.get_mut(&id).ok_or("there is no such node")?;
        if let Input::Persisted(receipt) = &input {
            for sealed in std::mem::take(&mut effects.sealed) {
                match sealed.open(receipt) {
                    Ok(message) => effects.send.push(message),
                    Err(sealed) => effects.sealed.push(sealed),
                }
            }
        }
        let now = self.time.now;
        paxos.step(now, input, effects)?;
        effects.events.clear();
        let mut later = || now.plus(Duration::from_micros(self.rng.below(MAX_DELAY_US)));
        if let Some(write) = effects.write.take() {
            *synced_at = later().max(*synced_at);
            self.time.schedule(*synced_at, (id, Input::Persisted(Receipt::attest(write.id))));
        }
        for sent in effects.send.drain(..).filter(|sent| sent.to == id || (self.works)([id, sent.to])) {
            self.time.schedule(later(), (sent.to, Input::message(id, sent.message)));
        }
        Ok(())
    }
}
