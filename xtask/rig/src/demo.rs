//! `cargo xtask demo`: real processes, some killed, paused or replaced, and a check of every answer that clients got.
//!
//! In reading order: `cluster` runs the processes, `workload` is the clients, `calls` records what they did, `faults`
//! kills and pauses processes meanwhile, `audit` checks the history, `report` prints it, and `traces` reads what the
//! processes recorded. `locks` and `groups` are scenarios of their own.

mod audit;
mod calls;
mod cluster;
mod faults;
mod groups;
mod locks;
mod node;
mod page;
mod report;
mod traces;
mod workload;

use std::path::{Path, PathBuf};

use anyhow::{bail, ensure};
use clap::Parser;
use synod::Protocol;
use synod_kit::Signal;
use tokio::signal::unix::{SignalKind, signal};
use xtask::Verdict;

use faults::Script;
use node::Role;

/// Runs real nodes, kills, pauses or replaces some of them, and checks every answer that clients got.
#[derive(Parser)]
#[command(name = "cargo xtask demo", bin_name = "cargo xtask demo")]
struct Args {
    /// How long the clients run, in seconds. With groups, they run at least until all changes are done.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(5..=40))]
    seconds: u64,
    /// Number of nodes. With groups, the default is 5.
    #[arg(default_value_if("scenario", "groups", "5"))]
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(3..=7))]
    nodes: u64,
    /// What happens to the nodes.
    #[arg(long, value_enum, default_value_t = Scenario::Faults)]
    scenario: Scenario,
    /// How the nodes agree: with Raft or Multi-Paxos.
    #[arg(long, default_value = "raft", value_name = "raft|paxos")]
    engine: Protocol,
    /// Number of concurrent clients.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(1..=64))]
    clients: u64,
    /// Number of keys they share. With groups, it is for each, and the default is 2.
    #[arg(default_value_if("scenario", "groups", "2"))]
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=1000))]
    keys: u64,
    /// Seed for the random requests of the clients.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Keep the nodes' data in target/demo.
    #[arg(long)]
    keep: bool,
    /// Where to record every step of every node, what clients did, and which nodes were killed or paused [default:
    /// target/demo/trace].
    #[arg(long, value_name = "DIR")]
    trace: Option<PathBuf>,
    /// Write an interactive page of the run to this file.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Break something on purpose. The demo must notice it and end with status 1.
    #[arg(long)]
    plant: Option<Plant>,
    /// Be one of the processes that a scenario starts.
    #[arg(long, hide = true)]
    role: Option<Role>,
    /// What this process needs to know.
    #[arg(last = true, hide = true)]
    rest: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
enum Scenario {
    /// Leaders are killed and paused, and so are followers.
    Faults,
    /// Every node is replaced by a new one.
    RollingReplace,
    /// Processes append to a file, and only one of them has the lock. They are paused or killed, and so is the leader of the lock service.
    Locks,
    /// 64 groups of both protocols. Nodes are killed, one is added, and one is drained and removed.
    Groups,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
enum Plant {
    /// Clients read possibly outdated values from any node (consistency=stale) but expect linearizable reads.
    StaleRead,
    /// With --scenario locks: the file accepts lines from processes that have lost the lock.
    NoFence,
}

/// Runs the task with the arguments of this process.
pub fn main() -> std::process::ExitCode {
    xtask::finish(run(&Args::parse()))
}

fn run(args: &Args) -> anyhow::Result<Verdict> {
    if let Some(role) = args.role {
        return play(role, args.engine, &args.rest).map(|()| Verdict::Holds);
    }
    ensure!(
        (args.plant == Some(Plant::NoFence)) <= (args.scenario == Scenario::Locks)
            && (args.plant == Some(Plant::StaleRead)) <= (args.scenario != Scenario::Locks),
        "this fault belongs to another scenario"
    );
    let folder = crate::process::in_target("demo")?;
    // A single-threaded runtime, because each server stops when the thread that started it ends.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            verdict = show(args, &folder) => verdict,
            _ = tokio::signal::ctrl_c() => bail!("interrupted; all nodes were stopped"),
            _ = terminate.recv() => bail!("terminated; all nodes were stopped"),
        }
    })
}

/// Runs until the process is killed.
#[tokio::main]
async fn play(role: Role, engine: Protocol, args: &[String]) -> anyhow::Result<()> {
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    match (role, args) {
        (Role::LockWorker, [number, file, nodes @ ..]) => locks::work(number, file, nodes).await,
        (_, [data, address, trace, seeds @ ..]) => {
            node::serve(engine, role, data, address, trace, seeds).await
        }
        _ => bail!("arguments are missing"),
    }
}

async fn show(args: &Args, folder: &Path) -> anyhow::Result<Verdict> {
    if args.scenario == Scenario::Locks {
        return locks::show(&folder.join("locks"), args).await;
    }
    let trace = &args.trace.clone().unwrap_or_else(|| folder.join("trace"));
    if args.scenario == Scenario::Groups {
        return groups::show(args, folder, trace).await;
    }
    let (mut cluster, stage) = workload::build(args, folder, Role::KvNode, trace).await?;

    let clients = workload::start(args, &cluster, &[], &stage).await?;
    let mut script = Script::new(&mut cluster, &stage);
    match args.scenario {
        Scenario::Faults => script.kill_and_pause().await?,
        _ => script.replace_all().await?,
    }
    let Script { failures, acts, .. } = script;
    let mut run = workload::stop(clients, &stage, failures).await?;
    let ends = audit::read_everything(args, &cluster, &stage, &mut run.calls).await?;
    cluster.stop().await?;
    calls::write(trace, stage.unix_nanos(), &run.calls, &acts)?;

    let findings = report::judge(&run, &ends, Vec::new(), &report::failovers(&run), folder)?;
    traces::read_all(trace, cluster.killed())?;
    if !args.keep {
        cluster.remove_data()?;
    }
    let verdict = report::verdict(&findings, report::vacuous(&run));
    match &args.html {
        // The page of a run that proves nothing would claim success.
        _ if findings.is_empty() && verdict == Verdict::Broken => {}
        Some(html) => page::draw(args, trace, &findings, html)?,
        None if !findings.is_empty() => page::draw(args, trace, &findings, &xtask::page_path("demo")?)?,
        None => {}
    }
    Ok(verdict)
}
