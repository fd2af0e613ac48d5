//! `cargo xtask etcd`: runs etcd's real clients on synod-etcd, and compares it with etcd.

mod bench;
mod deployments;
mod differential;
mod etcdctl;
mod histories;
mod kubernetes;
mod patroni;
mod plant;
mod resources;
mod smoke;
mod suites;

use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result, bail};
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use synod_etcd_check::{Options, Scenario, execute};
use xtask::Verdict;

/// The scenarios that run if none is named.
const ACCEPTANCE: &[&str] = &[
    "smoke",
    "kubernetes",
    "suites",
    "patroni",
    "etcdctl",
    "deployments",
    "differential",
    "histories",
    "plant",
];

/// Runs one scenario, or all acceptance scenarios. Needs root. Logs go to target/etcd, and downloads to target/etcd-tools or
/// $SYNOD_ETCD_TOOLS.
#[derive(Parser)]
#[command(name = "cargo xtask etcd", bin_name = "cargo xtask etcd")]
struct Cli {
    #[command(subcommand)]
    scenario: Option<Task>,
    #[command(flatten)]
    options: Options,
    /// Run only `smoke`, unless a scenario is named.
    #[arg(long, global = true)]
    sample: bool,
}

#[derive(Subcommand)]
enum Task {
    /// Compare speed and memory with etcd's, in release builds. With --soak, check that they stay flat.
    Bench(bench::Bench),
    /// Check the memory of a follower that installs a snapshot, and the CPU time of resuming watchers, in a release build.
    Resources(resources::Resources),
    /// Write with etcdctl while the leader is killed, wiped, paused and partitioned.
    Smoke(smoke::Smoke),
    /// Run kube-apiserver and kube-controller-manager under faults, on a new cluster and after an import from etcd.
    Kubernetes(kubernetes::Kubernetes),
    /// Run the test suites of python etcd3, tooz and etcd3gw on synod-etcd and on etcd, and compare the results.
    Suites(suites::Suites),
    /// Let Patroni fail PostgreSQL over, also while the store elects a leader.
    Patroni(patroni::Patroni),
    /// Use locks, elections and leases, and administer the cluster, with etcdctl and curl.
    Etcdctl(etcdctl::Etcdctl),
    /// Start servers as kubeadm, Debian and Bitnami do, and grow, restore, import and supervise clusters.
    Deployments(deployments::Deployments),
    /// Send the same seeded requests to three nodes and to etcd, and compare the responses and the events.
    Differential(differential::Differential),
    /// Check what concurrent clients, watchers and lease holders see while nodes fail.
    Histories(histories::Histories),
    /// Plant faults in a copy of the server, and require that `histories` finds each.
    Plant(plant::Plant),
}

impl Task {
    fn scenario(&self) -> &dyn Scenario {
        match self {
            Self::Bench(it) => it,
            Self::Resources(it) => it,
            Self::Smoke(it) => it,
            Self::Kubernetes(it) => it,
            Self::Suites(it) => it,
            Self::Patroni(it) => it,
            Self::Etcdctl(it) => it,
            Self::Deployments(it) => it,
            Self::Differential(it) => it,
            Self::Histories(it) => it,
            Self::Plant(it) => it,
        }
    }
}

fn main() -> ExitCode {
    let matches = Cli::command().get_matches();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    xtask::finish(match cli.scenario.as_ref().zip(matches.subcommand_name()) {
        Some((task, name)) => execute(name, task.scenario(), cli.options),
        None => run_all(if cli.sample { &["smoke"] } else { ACCEPTANCE }),
    })
}

/// Repeats the command line for each scenario.
fn run_all(scenarios: &[&str]) -> Result<Verdict> {
    let mut failed = Vec::new();
    for name in scenarios {
        println!("== {name}");
        let mut command = Command::new(std::env::current_exe()?);
        let status = command.arg(name).args(std::env::args_os().skip(1)).status();
        match status.context("cannot start this program again")?.code() {
            Some(0) => {}
            Some(1) => failed.push(*name),
            _ => bail!("{name} wasn't completed"),
        }
    }
    if failed.is_empty() {
        return Ok(Verdict::Holds);
    }
    println!("FAILED: {}", failed.join(", "));
    Ok(Verdict::Broken)
}
