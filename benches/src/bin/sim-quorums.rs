//! Which quorums should nine nodes in three zones use? Runs Multi-Paxos with each of them, in virtual time, and writes a report.

#[path = "../../../xtask/kit/nodes/machines.rs"]
mod machines;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use clap::Parser;
use synod_kit::load::percentile;
use synod_membership::quorum::{Analysis, Expression, Flexible};
use synod_paxos::log::MultiPaxos;
use synod_transport::host::Host;
use synod_transport::ids::{LogIndex, NodeId, Tag};
use synod_transport::machine::{Event, Role};
use synod_transport::quorum::{Members, NodeSet, Phase, QuorumSystem as _, Static, Verdict};
use synod_transport::replication::{Config, News, ReplicatedLog as _};
use synod_transport::rng::Rng;
use synod_transport::store::{LogStore as _, MemLogStore};
use synod_transport::time::Instant;

use crate::machines::{Machines, World};

/// Compares quorums for nine nodes in three zones. Always gives the same figures.
#[derive(Parser)]
#[command(name = "cargo xtask sim quorums", bin_name = "cargo xtask sim quorums")]
struct Options {
    /// Where to write the report.
    #[arg(long, value_name = "FOLDER", default_value = "docs/reports")]
    folder: PathBuf,
}

/// The nodes of each zone, by slot.
const ZONES: [[usize; 3]; 3] = [[0, 1, 2], [3, 4, 5], [6, 7, 8]];
/// The ids of all nodes. The first digit is the zone.
const NODES: [u64; 9] = [10, 11, 12, 20, 21, 22, 30, 31, 32];

/// How many leaders fail in each zone.
const RUNS: u64 = 50;
/// How many writes and reads each leader handles.
const REQUESTS: u64 = 40;

/// How long a message takes from one slot to another.
fn delay(from: usize, to: usize, rng: &mut Rng) -> Duration {
    let micros = match (from.min(to) / 3, from.max(to) / 3) {
        (0, 1) => 15_000,
        (0, 2) => 30_000,
        (1, 2) => 40_000,
        _ => 500,
    };
    let late = if rng.below(100) == 0 { 10_000 } else { 0 };
    Duration::from_micros(micros + rng.below(micros / 10) + late)
}

fn main() -> Result<()> {
    xtask::write_file(&Options::parse().folder.join("quorums.md"), &report(&choices()?))
}

fn choices() -> Result<Vec<Choice>> {
    let two_per_zone = || ZONES.map(Expression::majority);
    let one_zone = Flexible::new(Expression::all(two_per_zone()), Expression::any(two_per_zone()))?;
    let grid_elections = "the same, and a node of each other zone";
    Ok(vec![
        Choice::measure(["majority", "any 5 nodes", "the same"], &Flexible::threshold(0..9, 5, 5)?)?,
        Choice::measure(["two zones", "2 nodes in each of 2 zones", "the same"], &Flexible::zones(ZONES)?)?,
        Choice::measure(["flexible", "any 3 nodes", "any 7 nodes"], &Flexible::threshold(0..9, 7, 3)?)?,
        Choice::measure(["grid", "all nodes of a zone", grid_elections], &Flexible::grid(ZONES)?)?,
        Choice::measure(["one zone", "2 nodes of a zone", "2 nodes of every zone"], &one_zone)?,
    ])
}

/// Quorums that you could choose, and what they cost.
struct Choice {
    name: &'static str,
    /// What a write needs.
    writes: &'static str,
    /// What an election needs.
    elections: &'static str,
    load: f64,
    may_fail: String,
    /// For a leader in each zone.
    times: Vec<Times>,
}

impl Choice {
    fn measure([name, writes, elections]: [&'static str; 3], quorums: &Flexible) -> Result<Self> {
        let analysis = Analysis::new(quorums).context("too many voters")?;
        let survives = |zone: [usize; 3]| {
            let others = NodeSet::first(9).without(zone.into_iter().fold(NodeSet::EMPTY, NodeSet::with));
            let works = |phase| quorums.verdict(phase, others, NodeSet::EMPTY) == Verdict::Won;
            works(Phase::One) && works(Phase::Two)
        };
        let zone = if ZONES.into_iter().all(survives) { ", or a zone" } else { "" };
        let may_fail = format!("any {}{zone}", analysis.resilience());
        let times = ZONES.into_iter().map(|zone| Times::measure(quorums, zone)).collect::<Result<_>>()?;
        Ok(Self { name, writes, elections, load: analysis.load(Phase::Two), may_fail, times })
    }
}

/// How long everything took, in milliseconds.
#[derive(Default)]
struct Times {
    writes: Vec<f64>,
    reads: Vec<f64>,
    /// How long a new leader waits for promises, after the old one has crashed.
    promises: Vec<f64>,
    /// Writes of the new leader.
    later_writes: Vec<f64>,
}

impl Times {
    /// The first node of a zone leads until it crashes, and then the second one.
    fn measure(quorums: &Flexible, [first, second, _]: [usize; 3]) -> Result<Self> {
        let mut times = Self::default();
        for seed in 0..RUNS {
            let mut cluster = Cluster::start(quorums, [first, second], seed)?;
            cluster.wait(first, |node, _| node.role() == Role::Leader)?;
            for _ in 0..REQUESTS {
                times.writes.push(cluster.write(first)?);
                times.reads.push(cluster.read(first)?);
            }
            cluster.down.insert(first);
            cluster.wait(second, |node, _| node.role() == Role::Candidate)?;
            times.promises.push(cluster.wait(second, |node, _| node.role() == Role::Leader)?);
            for _ in 0..REQUESTS {
                times.later_writes.push(cluster.write(second)?);
            }
        }
        Ok(times)
    }
}

type Paxos = MultiPaxos<Static<Flexible>>;
/// Nodes in virtual time. Their disks need no time.
type Cluster = Machines<Paxos, Zones>;

struct Zones {
    /// When the last frame of a connection arrives. Later ones don't overtake it.
    connections: BTreeMap<(usize, usize), Instant>,
    rng: Rng,
}

impl World<Paxos> for Zones {
    type Store = MemLogStore;

    fn arrival(&mut self, now: Instant, from: usize, to: usize, _frame: &mut Bytes) -> Option<Instant> {
        let last = self.connections.entry((from, to)).or_default();
        *last = now.plus(delay(from, to, &mut self.rng)).max(last.plus(Duration::from_nanos(1)));
        Some(*last)
    }

    fn sync(store: &mut MemLogStore) {
        store.sync();
    }
}

impl Cluster {
    /// If the first node fails, the second one campaigns before all others.
    fn start(quorums: &Flexible, [first, second]: [usize; 2], seed: u64) -> Result<Self> {
        let members = Members::new(NODES.map(NodeId::new))?;
        let mut rng = Rng::new(seed);
        let mut nodes = Vec::new();
        for (at, id) in members.ids().iter().copied().enumerate() {
            let seconds = if at == first {
                0
            } else if at == second {
                2
            } else {
                8
            };
            let election_delay = Duration::from_secs(seconds);
            let config = Config { election_delay, seed: rng.next_u64(), ..Config::new(id) };
            let (store, history) =
                (MemLogStore::new(), Static::with_quorums(members.clone(), quorums.clone())?);
            let machine = MultiPaxos::new(config, history, &store.summary())?;
            nodes.push(Host::new(machine, store, LogIndex::ZERO));
        }
        Ok(Self::of(nodes, Zones { connections: BTreeMap::new(), rng }))
    }

    /// How long until a write is decided.
    fn write(&mut self, leader: usize) -> Result<f64> {
        self.pause()?;
        let index = self.node(leader)?.log().last().index.next();
        self.act(leader, |host, now| host.propose(now, Tag::ZERO, &mut vec!["command".into()]))?;
        self.wait(leader, |node, _| node.commit() >= index)
    }

    /// How long until a linearizable read can be answered.
    fn read(&mut self, leader: usize) -> Result<f64> {
        self.pause()?;
        self.events.clear();
        self.act(leader, |host, now| host.read(now, Tag::ZERO))?;
        self.wait(leader, |_, events| events.iter().any(|event| matches!(event, Event::ReadReady { .. })))
    }

    /// Requests don't always come at the same time after a heartbeat.
    fn pause(&mut self) -> Result<()> {
        for _ in 0..self.world.rng.below(60) {
            self.step(Instant::MAX)?;
        }
        Ok(())
    }

    /// How many milliseconds pass until something is true for a node, or for the events.
    fn wait(&mut self, at: usize, is_done: impl Fn(&Paxos, &[Event<News>]) -> bool) -> Result<f64> {
        let start = self.time.now;
        while !is_done(self.node(at)?, &self.events) {
            ensure!(self.step(start.plus(Duration::from_secs(10)))?, "the node in slot {at} waits in vain");
        }
        Ok(self.time.now.since(start).as_secs_f64() * 1000.0)
    }

    fn node(&self, at: usize) -> Result<&Paxos> {
        self.hosts.get(at).map(Host::machine).context("there is no such node")
    }
}

fn report(choices: &[Choice]) -> String {
    let mut out = String::from(INTRODUCTION);
    for Choice { name, writes, elections, load, may_fail, .. } in choices {
        let load = 100.0 * load;
        let _ = writeln!(out, "| {name} | {writes} | {elections} | {load:.0}% | {may_fail} |");
    }
    out.push_str(TIMES);
    for Choice { name, times, .. } in choices {
        let column = |pick: fn(&Times) -> &[f64], percent| {
            let zones =
                times.iter().map(|it| format!("{:.0}", percentile(pick(it), percent).unwrap_or(&0.0)));
            zones.collect::<Vec<_>>().join(" / ")
        };
        let columns = [
            column(|it| &it.writes, 50.0),
            column(|it| &it.writes, 99.0),
            column(|it| &it.later_writes, 50.0),
            column(|it| &it.promises, 50.0),
            column(|it| &it.reads, 50.0),
        ];
        let _ = writeln!(out, "| {name} | {} |", columns.join(" | "));
    }
    out.push_str(NOTES);
    out
}

const INTRODUCTION: &str = "# Which quorums for nine nodes in three zones?

Read this if you build your own node from `synod-paxos`, and its members never change. `Node` in the package `synod` always uses majorities.

- **If the cluster must survive the loss of a zone, use *two zones*.** Writes take as long as with a majority, but need four nodes instead of five.
  While a zone is down, writes survive the loss of one node in each remaining zone. With a majority, only one more node may fail.
- **If writes must be fast, use *one zone*.** Writes then don't wait for other zones, even if another node in the leader's zone fails. But no new leader
  can be elected while two nodes of the same zone are down, and if the leader's zone is destroyed, the latest writes can be lost.
- **Choose where the leader is.** Here, zone C is far away, so a leader there needs twice as long to reach the other zones. Give the
  nodes of such a zone an `election_delay`, so that they only lead if no other node can.

| | a write needs | an election needs | load | may fail |
|---|---|---|---:|---|
";

const TIMES: &str = "
The load is the share of writes that the busiest node has to confirm, if the work is spread as evenly as possible. Our leader sends each write to all nodes
and takes the first answers. So a low load doesn't save traffic, but fewer writes wait for slow nodes.

## All times

Each cell has three times in milliseconds, for a leader in zone A, B and C.

| | write | write, p99 | write, if a node in the leader's zone is down | promises for a new leader | read without a lease |
|---|---:|---:|---:|---:|---:|
";

const NOTES: &str = "
Before a new leader asks for promises, the others must notice that the old one is gone, which takes one to two seconds by default. So the
quorums hardly change how long a failover takes.

With *flexible*, *grid* and *one zone*, a leader continues while another zone is down. But until that zone is back, no other node can replace the leader or answer reads.

`cargo xtask sim quorums` runs nine nodes of `synod-paxos` in virtual time, and writes this report.
[Its source](../../benches/src/bin/sim-quorums.rs) shows how to create these quorums. A message takes 0.5 ms inside a zone, 15 ms between A
and B, 30 ms between A and C, and 40 ms between B and C, plus up to 10%. One message in a hundred takes another 10 ms. Disks take no time.
";
