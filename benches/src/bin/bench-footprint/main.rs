//! Peak memory and disk space of three processes with a small state, and what stays after a large state is deleted.
//!
//! `--long` adds 1.2 million writes of 3 bytes. The runs with 16 groups miss the goals for memory and for
//! returned space, because the unused default group keeps its first segment of 64 MiB. Three nodes of etcd
//! need about 15 GiB of memory and 9 GiB of disk space.

mod nodes;
mod system;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use futures_util::future::try_join_all;
use synod_benches::cluster::processes::{Processes, build_kv, data_directory};
use synod_benches::figure::{Figure, Row};
use synod_benches::measure::{Effort, number};
use synod_benches::runner::print;
use synod_kit::output;

use nodes::Nodes;
use system::System;

const MIB: u64 = 1 << 20;
const SMALL_VOLUME: u64 = 64 * MIB;
/// The goal for the peak memory of a process.
const MAX_MEMORY: u64 = 64 * MIB;
const CALLERS: u64 = 32;
/// The small state has so many keys. There are as many groups.
const KEYS: u64 = 16;
/// The length of the values in each round, in KiB. All rounds write the same number of bytes.
const ROUNDS: [u64; 8] = [16, 64, 4, 16, 64, 16, 16, 64];
const LARGE_VALUE: u64 = 64 << 10;
/// After a deletion, the space counts as returned once no node has more than this.
const RETURNED: u64 = 16 * MIB;
const LONGEST_WAIT: Duration = Duration::from_secs(60);
/// Set in the process that has its own mount namespace.
const IN_NAMESPACE: &str = "SYNOD_BENCH_IN_NAMESPACE";

/// Prints each figure as a line of JSON. Fails at once if a write fails, and after the last run if Synod has missed a goal.
#[derive(Parser, Debug)]
struct Args {
    #[command(flatten)]
    effort: Effort,
    /// Only the runs whose name contains one of these: `kv/small`, `kv/large`, `groups/small`, `groups/large` or `etcd/large`.
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    /// Only measures the small state, and compares nothing with a goal.
    #[arg(long)]
    page: bool,
    /// Also measures this program `etcd`.
    #[arg(long, value_name = "FILE")]
    etcd: Option<PathBuf>,
    /// The program `synod-kv` [default: builds it].
    #[arg(long, value_name = "FILE")]
    server: Option<PathBuf>,
    /// A directory on a large volume.
    #[arg(long, value_name = "DIRECTORY", default_value = ".")]
    data: PathBuf,
    /// Runs a node with groups: its data directory, its address and its peers.
    #[arg(long, hide = true, num_args = 3)]
    node: Vec<String>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Args::parse();
    if let [data, address, peers] = &args.node[..] {
        return system::serve_groups(data, address, peers).await;
    }
    let server = args.server.clone().map_or_else(build_kv, Ok)?;
    if std::env::var_os(IN_NAMESPACE).is_none() {
        let mut unshare = Command::new("unshare");
        unshare.args(["--user", "--map-root-user", "--mount"]).arg(std::env::current_exe()?);
        unshare.args(std::env::args_os().skip(1)).env(IN_NAMESPACE, "1");
        if args.server.is_none() {
            unshare.arg("--server").arg(server);
        }
        ensure!(unshare.status().context("can't start unshare")?.success(), "the benchmark has failed");
        return Ok(());
    }
    let mut runs = Vec::new();
    for (name, system) in [("kv", System::Kv(server)), ("groups", System::Groups)] {
        runs.extend([
            (format!("{name}/small"), system.clone(), true),
            (format!("{name}/large"), system, false),
        ]);
    }
    runs.extend(args.etcd.clone().map(|etcd| ("etcd/large".to_owned(), System::Etcd(etcd), false)));
    runs.retain(|(name, ..)| args.only.is_empty() || args.only.iter().any(|it| name.contains(it)));
    ensure!(!runs.is_empty(), "no run has such a name");
    let mut misses = Vec::new();
    for (name, system, is_small) in runs {
        let has_goals = !args.page && !matches!(system, System::Etcd(_));
        let goals = run(&args, system, is_small).await.with_context(|| format!("in the run {name}"))?;
        for Goal { metric, bytes, limit } in goals.into_iter().filter(|it| has_goals && it.bytes > it.limit) {
            let (used, limit) = (number(bytes) / number(MIB), limit / MIB);
            misses.push(format!(
                "{name} misses a goal: {metric} is {used:.1} MiB, and the goal is {limit} MiB"
            ));
        }
    }
    ensure!(misses.is_empty(), "{}", misses.join("\n"));
    Ok(())
}

/// A measurement, and the most that it may be for Synod.
struct Goal {
    metric: &'static str,
    bytes: u64,
    limit: u64,
}

async fn run(args: &Args, system: System, is_small: bool) -> Result<Vec<Goal>> {
    let (directory, scale) = (data_directory(&args.data)?, if args.effort.quick { 8 } else { 1 });
    let processes = Processes::new(directory.path())?;
    let volumes = [0, 1, 2].map(|node| processes.cluster.data(node));
    let _mounts = volumes.iter().map(|it| Mount::new(it, is_small)).collect::<Result<Vec<_>>>()?;
    let name = system.name();
    let mut nodes = Nodes::start(system, processes, volumes).await?;

    let begun = Instant::now();
    write_with_restarts(&mut nodes, 1024 * MIB / scale).await?;
    if args.effort.long {
        write(&nodes, 1_200_000, |at| (at % KEYS, Some(3))).await?;
    }
    let (memory, disk) = nodes.peaks()?;
    let row =
        Row::new(if is_small { "small state, 64 MiB volume" } else { "small state, large volume" }, name);
    let time = row.figure("time", begun.elapsed().as_secs_f64(), "s");
    print(&[mib(&row, "peak memory", memory), mib(&row, "peak disk", disk), time])?;
    let mut goals = vec![Goal { metric: "peak memory", bytes: memory, limit: MAX_MEMORY }];
    if is_small || args.page {
        return Ok(goals);
    }

    let keys = 200 * MIB / scale / LARGE_VALUE;
    write(&nodes, keys, |key| (key, Some(LARGE_VALUE))).await?;
    let (row, before) = (Row::new("after a deletion", name), nodes.disk()?);
    write(&nodes, keys, |key| (key, None)).await?;
    let begun = Instant::now();
    while nodes.disk()? > RETURNED && begun.elapsed() < LONGEST_WAIT {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let (waited, after) = (row.figure("waited", begun.elapsed().as_secs_f64(), "s"), nodes.disk()?);
    let memory = nodes.restart_all().await?;
    print(&[
        mib(&row, "disk before", before),
        mib(&row, "disk after", after),
        waited,
        mib(&row, "restart memory", memory),
    ])?;
    goals.push(Goal { metric: "disk after the deletion", bytes: after, limit: RETURNED });
    goals.push(Goal { metric: "restart memory", bytes: memory, limit: MAX_MEMORY });
    Ok(goals)
}

/// One node misses every other round, and then catches up. In the middle and at the end, all are killed together.
async fn write_with_restarts(nodes: &mut Nodes, bytes: u64) -> Result<()> {
    for (round, kib) in ROUNDS.into_iter().enumerate() {
        nodes.start_missing().await?;
        if round % 2 == 1 {
            nodes.kill(round % 3).await?;
        } else if round == ROUNDS.len() / 2 {
            nodes.restart_all().await?;
        }
        let count = bytes / ROUNDS.len() as u64 / (kib << 10);
        let written = write(nodes, count, |at| (at % KEYS, Some(kib << 10))).await;
        written.with_context(|| format!("in round {round}"))?;
    }
    nodes.restart_all().await.map(drop)
}

/// Each change is a key, and the length of its value unless it is deleted.
async fn write(nodes: &Nodes, count: u64, change: impl Fn(u64) -> (u64, Option<u64>)) -> Result<()> {
    let caller = async |first: u64| {
        let mut connection = nodes.connect(first).await?;
        for at in (first..count).step_by(usize::try_from(CALLERS)?) {
            let (key, len) = change(at);
            connection
                .write(key, len.map(usize::try_from).transpose()?)
                .await
                .context("a write has failed")?;
        }
        anyhow::Ok(())
    };
    try_join_all((0..CALLERS).map(caller)).await.map(drop)
}

fn mib(row: &Row, metric: &str, bytes: u64) -> Figure {
    row.figure(metric, number(bytes) / number(MIB), "MiB")
}

/// A new directory, with a small file system until this is dropped.
struct Mount(Option<PathBuf>);

impl Mount {
    fn new(path: &Path, is_small: bool) -> Result<Self> {
        std::fs::create_dir(path)?;
        if is_small {
            let size = format!("size={SMALL_VOLUME}");
            output(Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(path))?;
        }
        Ok(Self(is_small.then(|| path.to_owned())))
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.0.as_ref().map(|path| output(Command::new("umount").arg(path))) {
            eprintln!("{error:#}");
        }
    }
}
