//! `synod-replica` next to openraft: three processes of each, with the same log database, state and HTTP stack.
//!
//! Both are libraries, so the callers run in the process of the leader or of a follower.

mod cluster;
mod framing;
mod http;
mod node;
mod ours;
mod peer_openraft;
mod state;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::{Parser, ValueEnum};
use serde::{Deserialize, Serialize};
use synod_benches::cluster::processes::data_directory;
use synod_benches::figure::Row;
use synod_benches::measure::Effort;
use synod_benches::runner::{print, summarize};

use cluster::Cluster;
use node::{Load, Operation, Settings, serve};

/// Prints each figure as a line of JSON.
#[derive(Parser, Debug)]
struct Args {
    #[command(flatten)]
    effort: Effort,
    /// Only the rows whose name contains one of these, such as `puts/leader/64/`, `/0ms/` or `/synod-replica`.
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    /// A directory on the disk to measure.
    #[arg(long, value_name = "DIRECTORY", default_value = ".")]
    data: PathBuf,
    /// How many keys the callers share.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(4096..=10_000_000))]
    keys: u64,
    /// Runs a node with these settings.
    #[arg(long, hide = true)]
    node: Option<String>,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum System {
    /// With Raft, and an HTTP request for each call of `send`.
    SynodReplica,
    /// The same, but the calls share streaming requests.
    SynodReplicaStreaming,
    /// Pipelines its appends in one stream for each follower.
    Openraft,
    /// Has one request in flight for each follower, which makes its batches larger.
    OpenraftSequential,
}

/// One table.
#[derive(Clone, Copy)]
struct Case {
    operation: Operation,
    at_leader: bool,
    callers: u64,
    round_trip_ms: u64,
}

fn main() -> Result<()> {
    let args = Args::parse();
    if let Some(settings) = &args.node {
        return run_node(&serde_json::from_str(settings)?);
    }
    let all = [0, 40].map(|round_trip_ms| args.choose(round_trip_ms));
    ensure!(all.iter().any(|tables| !tables.is_empty()), "no row has such a name");
    all.iter().try_for_each(|tables| measure(&args, tables))
}

#[tokio::main]
async fn run_node(settings: &Settings) -> Result<()> {
    std::fs::create_dir_all(&settings.data)?;
    match settings.system {
        System::SynodReplica | System::SynodReplicaStreaming => serve(ours::start(settings).await?).await,
        System::Openraft | System::OpenraftSequential => serve(peer_openraft::start(settings).await?).await,
    }
}

/// The tables share their clusters, so they must have the same round trip.
fn measure(args: &Args, tables: &[(Case, Vec<System>)]) -> Result<()> {
    let Some(round_trip) = tables.first().map(|(case, _)| Duration::from_millis(case.round_trip_ms)) else {
        return Ok(());
    };
    let (directory, mut clusters) = (data_directory(&args.data)?, Vec::new());
    let keys = if args.effort.quick { args.keys.min(10_000) } else { args.keys };
    // On loopback, both systems spend most of their time in the same parts, so it takes more rounds to tell them apart.
    let (rounds, second) = (if round_trip.is_zero() { 5 } else { 3 }, Duration::from_secs(1));
    let (rounds, time) = args.effort.choose((1, second / 5), (rounds, second), (15, 3 * second));
    for &system in System::value_variants() {
        if tables.iter().any(|(_, systems)| systems.contains(&system)) {
            let data = directory.path().join(system.name());
            clusters.push((system, Cluster::start(system, &data, round_trip, keys).context(system.name())?));
        }
    }
    for (case, systems) in tables {
        let table = Row::table(&case.name()).with("callers", case.callers).with("RTT", case.round_trip_ms);
        // A follower may lag, and a snapshot may end, after a round of puts. In a short round, that uncounted work is a large share.
        let time = if case.operation == Operation::Put { 3 * time } else { time };
        let (load, mut figures) =
            (Load { operation: case.operation, callers: case.callers, keys, time }, Vec::new());
        for _ in 0..rounds {
            for (system, cluster) in clusters.iter_mut().filter(|(system, _)| systems.contains(system)) {
                let row = table.of(system.name());
                figures.extend(cluster.round(&row, case.at_leader, load).context(case.row_name(*system))?);
            }
        }
        print(&summarize(&figures))?;
    }
    Ok(())
}

impl Args {
    fn choose(&self, round_trip_ms: u64) -> Vec<(Case, Vec<System>)> {
        let is_chosen = |name: String| self.only.is_empty() || self.only.iter().any(|it| name.contains(it));
        let mut tables = Vec::new();
        for operation in [Operation::Put, Operation::Read] {
            for at_leader in [true, false] {
                for callers in [1, 64, 4096] {
                    let case = Case { operation, at_leader, callers, round_trip_ms };
                    let mut systems = System::value_variants().to_vec();
                    systems.retain(|it| is_chosen(case.row_name(*it)));
                    tables.extend((!systems.is_empty()).then_some((case, systems)));
                }
            }
        }
        tables
    }
}

impl Case {
    fn name(self) -> String {
        let operation = if self.operation == Operation::Read { "reads" } else { "puts" };
        format!("{operation}/{}", if self.at_leader { "leader" } else { "follower" })
    }

    fn row_name(self, system: System) -> String {
        format!("{}/{}/{}ms/{}", self.name(), self.callers, self.round_trip_ms, system.name())
    }
}

impl System {
    const fn name(self) -> &'static str {
        match self {
            Self::SynodReplica => "synod-replica",
            Self::SynodReplicaStreaming => "synod-replica, streaming",
            Self::Openraft => "openraft, pipelined",
            Self::OpenraftSequential => "openraft, sequential",
        }
    }
}
