//! Project tasks: `cargo xtask NAME`.
//!
//! Tasks that only start other programs are modules here. The others are packages that are built on demand ([`tool`]).

mod book;
mod browser;
mod fuzz;
mod loom;
mod mutants;
mod spec;
mod tool;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use tool::Tool;
use xtask::{Verdict, workspace_root};

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Project tasks of Synod", disable_help_subcommand = true)]
struct Cli {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Run three real nodes, kill and pause some of them, and check every answer that clients got.
    #[command(disable_help_flag = true)]
    Demo(Forward),
    /// Check the files in docs/deploy, monitoring with a real Prometheus, and a cluster in network namespaces.
    #[command(disable_help_flag = true)]
    Deploy(Forward),
    /// Break the processes, links, clocks and disks of a real cluster, and check what its clients saw. `torture links` measures catching up
    /// over slow links, and `torture failover` the outage after a leader's death, next to etcd. Needs root.
    #[command(disable_help_flag = true)]
    Torture(Forward),
    /// Run Kubernetes, Patroni and the test suites of etcd's clients on synod-etcd, and compare it with etcd. Needs root.
    #[command(disable_help_flag = true)]
    Etcd(Forward),
    /// Simulate Raft with many seeds and check its invariants after every step. `sim lease` and `sim paxos` do the same for locks and registers, and
    /// `sim node` for whole nodes. `sim membership` measures how groups find
    /// failed members, and `sim quorums` what quorums cost. Both write a report.
    #[command(disable_help_flag = true)]
    Sim(Forward),
    /// Check the TLA+ specifications.
    Spec(spec::Args),
    /// Visit every state that a small cluster can reach.
    #[command(disable_help_flag = true)]
    Explore(Forward),
    /// Draw a recorded run as an interactive page or a picture.
    #[command(disable_help_flag = true)]
    Trace(Forward),
    /// Check recorded runs against the specification.
    #[command(disable_help_flag = true)]
    Validate(Forward),
    /// Plant faults and check that they are found.
    #[command(disable_help_flag = true)]
    Plant(Forward),
    /// Run concurrent code under every thread interleaving.
    Loom(loom::Args),
    /// Fuzz decoders and recovery.
    Fuzz(fuzz::Args),
    /// Generate the pictures in docs/gallery, and their interactive pages.
    #[command(disable_help_flag = true)]
    Gallery(Forward),
    /// Change the code in many small ways and check that a test notices each change.
    Mutants(mutants::Args),
    /// Test the NTP client with a real server.
    #[command(disable_help_flag = true)]
    Ntp(Forward),
    /// Run the benchmarks.
    #[command(disable_help_flag = true)]
    Bench(Forward),
    /// Build the manual in target/book, and check its links.
    Book,
    /// Test the pages of recorded runs in a browser.
    Browser(browser::Args),
    /// Check the rules of the workspace, such as allowed dependencies and file lengths.
    #[command(disable_help_flag = true)]
    Tidy(Forward),
    /// Check that programs, data and clusters of the last release keep working.
    #[command(disable_help_flag = true)]
    Compat(Forward),
    /// Build static programs and a container image of synod-kv and synodctl. `image --check` also runs a cluster from it, and needs root.
    #[command(disable_help_flag = true)]
    Image(Forward),
    /// Run the stores' tests and a cluster on Arm, 32-bit x86, musl and Windows, and exchange their data.
    #[command(disable_help_flag = true)]
    Cross(Forward),
    /// Run the first tier, which every change must pass (`.ci/run`).
    #[command(disable_help_flag = true)]
    Ci(Forward),
    /// Run the second tier for some areas: slow tests, specifications, planted faults, torture and outside clients.
    #[command(disable_help_flag = true)]
    Check(Forward),
    /// Run `cargo test` with these arguments, including the slow tests.
    #[command(disable_help_flag = true)]
    Test(Forward),
}

/// Arguments for the package or script that does the task.
#[derive(clap::Args)]
struct Forward {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    args: Vec<OsString>,
}

const DEMO: Tool = Tool::of("synod-rig", "a minute")
    .program("synod-demo")
    .alone(&["--no-default-features", "--features=demo"]);
const DEPLOY: Tool =
    Tool::of("synod-rig", "two minutes").program("synod-deploy").companions(&["synod-kv", "synodctl"]);
const NTP: Tool = Tool::of("synod-rig", "two minutes").program("synod-ntp");
const TORTURE: Tool = Tool::of("synod-rig", "two minutes").program("synod-torture").companions(&["synodctl"]);
const ETCD: Tool = Tool::of("synod-etcd-check", "three minutes").companions(&["synod-etcd"]);
const VERIFY: Tool = Tool::of("synod-verify", "three minutes");
const PICTURE: Tool = Tool::of("synod-picture", "a minute");
const BENCH: Tool = Tool::of("synod-benches", "half a minute").alone(&[]);
const COMPAT: Tool = Tool::of("synod-rig", "two minutes").program("synod-compat");
const NODES: Tool = Tool::of("synod-node-check", "a minute");
const TIDY: Tool = Tool::of("synod-tidy", "half a minute").alone(&[]);

fn main() -> ExitCode {
    let verify = |task: &str, Forward { args }: Forward| VERIFY.run(&[vec![task.into()], args].concat());
    xtask::finish(match Cli::parse().task {
        Task::Demo(it) => DEMO.run(&it.args),
        Task::Deploy(it) => DEPLOY.run(&it.args),
        Task::Torture(it) => TORTURE.run(&it.args),
        Task::Etcd(it) => ETCD.run(&it.args),
        Task::Sim(it) => match it.args.first().and_then(|name| name.to_str()) {
            Some(name @ ("membership" | "quorums")) => {
                tool::run_optimised(&format!("sim-{name}"), name, it.args.get(1..).unwrap_or_default())
            }
            Some("node") => NODES.run(it.args.get(1..).unwrap_or_default()),
            _ => verify("sim", it),
        },
        Task::Spec(args) => spec::run(&args),
        Task::Explore(it) => verify("explore", it),
        Task::Trace(it) => PICTURE.run(&it.args),
        Task::Validate(it) => verify("validate", it),
        Task::Plant(it) => verify("plant", it),
        Task::Loom(args) => loom::run(&args),
        Task::Fuzz(args) => fuzz::run(&args),
        Task::Gallery(it) => verify("gallery", it),
        Task::Mutants(args) => mutants::run(&args),
        Task::Ntp(it) => NTP.run(&it.args),
        Task::Bench(it) => BENCH.run(&it.args),
        Task::Book => book::run(),
        Task::Browser(args) => browser::run(&args),
        Task::Tidy(it) => TIDY.run(&it.args),
        Task::Compat(it) => COMPAT.run(&it.args),
        Task::Image(it) => tool::run_script("image", &it.args),
        Task::Cross(it) => tool::run_script("cross", &it.args),
        Task::Ci(it) => tool::run_script("run", &it.args),
        Task::Check(it) => tool::run_script("check", &it.args),
        Task::Test(it) => tool::run_tests(&it.args),
    })
}
