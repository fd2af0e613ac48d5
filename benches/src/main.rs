//! `cargo xtask bench`: builds and runs the benchmarks of each primitive, and prints their figures as tables.

use std::fs::File;
use std::io::BufWriter;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};

use anyhow::{Context as _, Result, bail};
use clap::{Parser, ValueEnum};
use synod_benches::figure::{parse, write_all};
use synod_benches::measure::Effort;
use synod_benches::table::render;
use xtask::cargo;

/// Compares each primitive with the crates that you would otherwise choose.
#[derive(Parser, Debug)]
#[command(name = "cargo xtask bench", bin_name = "cargo xtask bench")]
struct Args {
    /// The primitive. Without it, all are measured, except for `cluster`, `databases`, `footprint`, `groups`, `large`, `locks` and `sqlite`.
    name: Option<Name>,
    /// Also write each figure to this file, as a line of JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    #[command(flatten)]
    effort: Effort,
    /// Also count instructions. Needs valgrind.
    #[arg(long)]
    instructions: bool,
    /// The program `etcd`, which `cluster`, `footprint` and `locks` are compared with.
    #[arg(long, value_name = "FILE")]
    etcd: Option<String>,
    /// The program `synod-etcd`, which `cluster` then measures with etcd's client.
    #[arg(long, value_name = "FILE")]
    synod_etcd: Option<String>,
    /// Another commit to compare with: for `cluster` a directory with its `bench-cluster` and `synod-kv`, and for `sqlite` its `bench-sqlite`.
    #[arg(long, value_name = "PATH")]
    against: Option<String>,
    /// Only the rows of `cluster` whose name contains one of these, such as `puts/leader/64/`. Only these parts of `sqlite`: `inserts`,
    /// `join`, `timers` or `replica`. Only these runs of `footprint`, such as `kv/small`.
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    /// The size of the database that a node joins in `sqlite`. The disk needs five times as much [default: 500].
    #[arg(long, value_name = "MB")]
    database_mb: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Name {
    Clock,
    /// Needs Linux, and downloads Debian's etcd 3.5 and protoc.
    Cluster,
    /// Needs `redis-server`. Also measures PostgreSQL if `SYNOD_POSTGRES_URL` is set.
    Databases,
    /// Needs Linux with user namespaces, `unshare` and `mount`.
    Footprint,
    /// Needs Linux.
    Groups,
    Idgen,
    /// Needs Linux and about 20 GiB of memory.
    Large,
    Lease,
    /// Needs Linux, and downloads Debian's etcd 3.5 and protoc.
    Locks,
    Membership,
    Node,
    Paxos,
    Raft,
    Runtime,
    /// Needs Linux.
    Sqlite,
    Transport,
    Wal,
}

impl Name {
    /// The feature of this package that has the benchmarks. Their program is `bench-FEATURE`.
    fn feature(self) -> String {
        if self == Self::Paxos { "raft".to_owned() } else { format!("{self:?}").to_lowercase() }
    }

    /// Printed above the tables.
    const fn description(self) -> &'static str {
        match self {
            Self::Clock => {
                "Clocks: CPU time per operation of one thread, and operations per second of two threads that share \
                 one object."
            }
            Self::Cluster => {
                "Durable clusters: three processes of each system on the same disk, and values of 256 bytes. Server CPU is that of \
                 all\nthree. The open loop counts latency from the scheduled time."
            }
            Self::Databases => {
                "Locks in a database on loopback. Redis has no persistence. With many names, each lock is new."
            }
            Self::Idgen => {
                "Ids: CPU time per id of one thread, and ids per second of two threads that share one generator. A \
                 burst\nfits into a single millisecond, and `steady` runs for a whole second."
            }
            Self::Footprint => {
                "Footprint: three processes take 1 GiB of writes to 16 keys, and are killed in between. Then they store 200 MiB \
                 and\ndelete them. Each figure is that of the process that uses most."
            }
            Self::Groups => {
                "Many groups on three nodes. Idle ones: each figure is that of the process that uses most. Busy ones: one \
                 process,\nand the CPU time of all nodes and callers."
            }
            Self::Large => {
                "Large states: three processes, and a client that writes all the time. CPU time of all nodes, and memory of \
                 the\nlargest. The pause is the client's slowest write, and the step is the most CPU time that a node's runtime \
                 has\nused without a timer firing. A transfer of leadership counts as one election."
            }
            Self::Lease => {
                "Leases in memory: CPU time of one thread. Ours also checks the lease; the others only move a timer."
            }
            Self::Locks => {
                "Locks in a cluster: three processes for each service, on the same disk. This many tasks of one process ask \
                 at\nthe same time, and share its connections."
            }
            Self::Membership => {
                "Groups that watch each other: CPU time of a quiet group in virtual time, its network included, and of \
                 one\nnode that hears again what it already knows."
            }
            Self::Node => {
                "Whole nodes: three in one process, with their logs on disk and TCP between them. This many tasks share a \
                 client\nof the leader, of a follower, or one that connects to the leader. `-tls` is a second cluster with mutual TLS."
            }
            Self::Paxos | Self::Raft => {
                "Consensus protocols: three nodes in one thread, with their logs in memory and `window` commands in \
                 flight.\nThe run ends when all nodes have applied all commands. CPU time of the thread."
            }
            Self::Runtime => {
                "Nodes with their runtime: three in one process, with their logs and their network in memory."
            }
            Self::Sqlite => {
                "Applications in SQLite. Inserts: three processes of each system on the same disk, with the callers in the \
                 leader's,\nand the CPU time of all three. Timers: what a million pending ones cost such a cluster. Replica: the same \
                 for\none replica, without a log."
            }
            Self::Transport => {
                "Networks on loopback: two endpoints on one thread, or on a thread each. CPU time of the process."
            }
            Self::Wal => {
                "Log stores: each thread writes an entry, waits until it is durable, and repeats. In `log store`, one \
                 thread\nkeeps `window` writes in flight, as a node does. In `shared log`, each group does. CPU time of the process."
            }
        }
    }

    /// The programs that measure it.
    fn runs(self, args: &Args) -> Vec<Run<'_>> {
        let run = |more: &[&'static str]| Run {
            binary: format!("bench-{}", self.feature()),
            features: self.feature(),
            flags: [&self.flags(args), more].concat(),
        };
        let allocations = Run { binary: "bench-raft-allocations".to_owned(), ..run(&[]) };
        let mut runs = vec![run(&[])];
        match self {
            Self::Idgen => runs.push(Run { features: "idgen-fast-rng".to_owned(), ..run(&["--random"]) }),
            Self::Paxos => runs.push(allocations),
            Self::Raft => runs.extend([allocations, run(&[MEMORY_KEPT])]),
            _ => {}
        }
        if args.instructions && matches!(self, Self::Clock | Self::Paxos | Self::Raft) {
            runs.push(run(&["--instructions"]));
        }
        runs
    }

    /// The flags that all its programs get.
    fn flags(self, args: &Args) -> Vec<&str> {
        let mut flags = Vec::new();
        flags.extend(args.effort.quick.then_some("--quick"));
        flags.extend(args.effort.long.then_some("--long"));
        if matches!(self, Self::Cluster | Self::Footprint | Self::Locks) {
            flags.extend(args.etcd.iter().flat_map(|etcd| ["--etcd", etcd]));
        }
        if matches!(self, Self::Cluster) {
            flags.extend(args.synod_etcd.iter().flat_map(|program| ["--synod-etcd", program]));
        }
        if matches!(self, Self::Cluster | Self::Sqlite) {
            flags.extend(args.against.iter().flat_map(|other| ["--against", other]));
        }
        if matches!(self, Self::Cluster | Self::Footprint | Self::Sqlite) {
            flags.extend(args.only.iter().flat_map(|only| ["--only", only]));
        }
        match self {
            Self::Paxos => flags.push("--paxos"),
            Self::Sqlite => flags.extend(args.database_mb.iter().flat_map(|size| ["--database-mb", size])),
            _ => {}
        }
        flags
    }
}

/// In a run with this flag, the C library's allocator returns no memory to the system.
const MEMORY_KEPT: &str = "--memory-kept";

/// The package of `databases`, which is a workspace of its own.
const RSLOCK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/rslock/Cargo.toml");
const RSLOCK_TARGET: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/rslock");

/// A program to run.
struct Run<'a> {
    binary: String,
    features: String,
    flags: Vec<&'a str>,
}

fn main() -> Result<()> {
    let args = &Args::parse();
    let create =
        |path: &PathBuf| File::create(path).with_context(|| format!("can't create {}", path.display()));
    let mut json = args.json.as_ref().map(create).transpose()?.map(BufWriter::new);
    for name in names(args) {
        let mut figures = Vec::new();
        for run in name.runs(args) {
            eprintln!("running {} {}", run.binary, run.flags.join(" "));
            let (lines, status) = output(&run)?;
            let new =
                parse(&lines).with_context(|| format!("unexpected output of {} ({status})", run.binary))?;
            if let Some(json) = &mut json {
                write_all(&new, json).context("can't write the figures")?;
            }
            figures.extend(new);
            if !status.success() {
                // A program that fails because of a missed goal has printed all its figures.
                println!("{}", render(&figures));
                bail!("{} failed: {status}", run.binary);
            }
        }
        println!("{}\n{}", name.description(), render(&figures));
    }
    Ok(())
}

/// The chosen primitive, or all that need no more than a Rust and a C compiler.
fn names(args: &Args) -> Vec<Name> {
    let is_default = |name: &Name| {
        !matches!(
            name,
            Name::Cluster
                | Name::Databases
                | Name::Footprint
                | Name::Groups
                | Name::Large
                | Name::Locks
                | Name::Sqlite
        )
    };
    let all = || Name::value_variants().iter().copied().filter(is_default).collect();
    args.name.map_or_else(all, |name| vec![name])
}

/// Runs a program, and returns its output and its exit status.
fn output(run: &Run<'_>) -> Result<(String, ExitStatus)> {
    let binary = &run.binary;
    let mut command = cargo();
    let package: &[&str] = match &*run.features {
        "databases" => &["--manifest-path", RSLOCK, "--target-dir", RSLOCK_TARGET],
        features => &["--package", "synod-benches", "--features", features],
    };
    command
        .args(["run", "--quiet", "--profile", "bench"])
        .args(package)
        .args(["--bin", binary, "--"])
        .args(&run.flags)
        .stderr(Stdio::inherit());
    if matches!(&*run.features, "cluster" | "locks") && std::env::var_os("PROTOC").is_none() {
        command.env("PROTOC", xtask::tools::protoc()?);
    }
    if run.flags.contains(&MEMORY_KEPT) {
        command.env("GLIBC_TUNABLES", "glibc.malloc.mmap_max=0:glibc.malloc.trim_threshold=17179869184");
    }
    let output = command.output().context("can't start cargo")?;
    let lines = String::from_utf8(output.stdout).with_context(|| format!("unexpected output of {binary}"))?;
    Ok((lines, output.status))
}
