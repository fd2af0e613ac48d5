//! `cargo xtask torture`: clients work while one fault follows another, and afterwards everything that they saw is checked.
//!
//! | Part | Files |
//! |---|---|
//! | load | `clients`, `locks`, `watches`, `groups`, which write to the `journal` |
//! | faults | `nemesis` schedules each `kind`; `faults` are those that pass, and `accidents` those that lose data or members |
//! | result | `checks`, `report` |

mod accidents;
mod args;
mod checks;
mod clients;
mod faults;
mod groups;
mod journal;
mod kind;
mod locks;
mod nemesis;
mod report;
mod scene;
mod watches;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::stage::Stage;
use anyhow::{Context as _, Result, anyhow};
use synod::transport::rng::Rng;
use synod_sim::linear::{Answer, Kind, Operation};
use xtask::Verdict;
use xtask::tools::installed;

use crate::torture::cluster::Cluster;
use crate::torture::control::{Engine, IDS, Options, Request};
use crate::torture::sandbox::{self, Output};
use crate::torture::{disk, link};
pub(crate) use args::Args;
use args::Plant;
use groups::Opened;
use journal::{Journal, Recorder, group_of};
use scene::RECOVERY_TIMEOUT;

/// Small, so that nodes often take and fetch snapshots.
const SNAPSHOT_AFTER_COMMANDS: u64 = 400;
const KEEP_ENTRIES: u64 = 100;
/// How many keys one request of the last reads has.
const KEYS_PER_READ: usize = 500;

type Threads = Vec<std::thread::JoinHandle<Result<()>>>;

pub(crate) fn run(args: &Args) -> Result<Verdict> {
    args.check()?;
    let Some(directory) = sandbox::enter()? else {
        link::check_tools()?;
        installed("strace", "strace")?;
        libfaketime()?;
        return Output::claim(&args.name())?.repeat_inside();
    };
    let mut cluster = start(args, &directory)?;
    let names = groups::names(args);
    let opened = args.groups.map(|_| Opened::create(&cluster, &names, clients::COUNT)).transpose()?;
    let recorder = Recorder::new(Stage::new(args.length()?));
    let stage = recorder.stage.clone();
    stage.say(format_args!(
        "started {} nodes with TLS; their logs are in {}",
        args.nodes,
        directory.display()
    ));

    let mut rng = Rng::new(args.seed);
    let mut load = start_load(args, &cluster, &recorder, &mut rng)?;
    load.extend(opened.into_iter().flat_map(|it| start_group_load(args, it, &recorder, &mut rng)));
    let faults = nemesis::run(&mut cluster, &recorder, &args.kinds(), &names, &mut rng)?;
    let span = stage.at();
    stage.call_off();
    while !load.iter().all(std::thread::JoinHandle::is_finished) {
        cluster.wait(Duration::from_millis(100))?;
    }
    load.into_iter().try_for_each(|it| it.join().map_err(|_| anyhow!("a client has panicked"))?)?;
    stage.finish();

    let mut journal = std::mem::take(&mut *recorder.journal());
    if let Err(error) =
        cluster.within(RECOVERY_TIMEOUT / 4, |it| read_everything(it, &stage, &mut journal))?
    {
        cluster.problems.push(format!("at the end: {error:#}"));
    }
    collect(&mut cluster, &mut journal)?;
    let begun = Instant::now();
    let checks = checks::all(&journal, args.engine, args.groups.is_some());
    let run = report::Run {
        args,
        span,
        faults: &faults,
        journal: &journal,
        checks: &checks,
        checking: begun.elapsed(),
    };
    run.publish(&directory)?;
    if checks.iter().all(|it| it.problems.is_empty()) {
        return Ok(Verdict::Holds);
    }
    for host in cluster.hosts().into_iter().filter(|host| host.data().exists()) {
        disk::copy(&host.data(), &cluster.directory(host))?;
    }
    println!("\nFAILED. The history, and the logs and data of each host, are in {}.", directory.display());
    println!("For the same faults in the same order: {}", args.command());
    Ok(Verdict::Broken)
}

fn start(args: &Args, directory: &Path) -> Result<Cluster> {
    let options = Options {
        engine: args.engine,
        snapshot_after_commands: Some(SNAPSHOT_AFTER_COMMANDS),
        keep_entries: Some(KEEP_ENTRIES),
        makes_ids: true,
        has_groups: args.groups.is_some(),
        drops_node_number: args.plant == Some(Plant::SharedNodeNumber),
        ..Options::default()
    };
    let mut cluster = Cluster::create(directory, args.nodes, options)?;
    cluster.preload = Some(libfaketime()?);
    cluster.start_members()?;
    let started = cluster.within(RECOVERY_TIMEOUT, |it| it.formation())?;
    started.with_context(|| format!("the cluster doesn't start; see {}", directory.display()))?;
    Ok(cluster)
}

/// Each thread has a runtime of its own, and ends soon after the stage is called off.
fn start_load(args: &Args, cluster: &Cluster, recorder: &Recorder, rng: &mut Rng) -> Result<Threads> {
    let (mut seeds, mut threads) = (cluster.hosts(), Vec::new());
    let mut remote = || {
        seeds.rotate_left(1);
        cluster.remote(&seeds)
    };
    let (engine, plant) = (args.engine, args.plant);
    let in_default = plant.filter(|_| args.groups.is_none());
    for id in 0..clients::COUNT {
        let client = clients::Worker::new(id, &remote()?, engine, in_default, recorder.clone(), rng.fork(id));
        threads.push(std::thread::spawn(move || client.run()));
    }
    if engine != Engine::Registers {
        for id in 0..locks::COUNT {
            let (remote, recorder) = (remote()?, recorder.clone());
            threads.push(std::thread::spawn(move || locks::run(id, &remote, plant, &recorder)));
        }
        for _ in 0..watches::COUNT {
            let (remote, recorder) = (remote()?, recorder.clone());
            threads
                .push(std::thread::spawn(move || watches::run(remote.client(), None, in_default, &recorder)));
        }
    }
    Ok(threads)
}

/// The same for the further groups.
fn start_group_load(args: &Args, opened: Opened, recorder: &Recorder, rng: &mut Rng) -> Threads {
    let (Opened { workers, watched, churn }, plant, mut threads) = (opened, args.plant, Vec::new());
    for (id, (remote, groups)) in (clients::COUNT..).zip(workers) {
        let worker = clients::Worker::new(id, &remote, args.engine, plant, recorder.clone(), rng.fork(id));
        threads.push(std::thread::spawn(move || worker.in_groups(groups).run()));
    }
    for (name, client) in watched {
        let recorder = recorder.clone();
        threads.push(std::thread::spawn(move || watches::run(client, Some(&name), plant, &recorder)));
    }
    let recorder = recorder.clone();
    threads.push(std::thread::spawn(move || groups::churn(2 * clients::COUNT, &churn, &recorder)));
    threads
}

/// Reads every key on every member. These reads become part of the history.
fn read_everything(cluster: &Cluster, stage: &Stage, journal: &mut Journal) -> Result<()> {
    cluster.formation()?;
    let keys = Vec::from_iter(BTreeSet::from_iter(journal.history.iter().map(|it| it.key.clone())));
    let by_group = keys.chunk_by(|one, next| group_of(one) == group_of(next));
    let chunks = Vec::from_iter(by_group.flat_map(|keys| keys.chunks(KEYS_PER_READ)));
    let mut reads = Vec::new();
    for (client, host) in (journal.last_writes.len() as u64..).zip(&cluster.members) {
        for keys in &chunks {
            let request = match keys.first().and_then(|key| group_of(key)) {
                Some(group) => Request::ReadIn { group: group.to_owned(), keys: keys.to_vec() },
                None => Request::Read(keys.to_vec()),
            };
            let invoke = stage.nanos();
            let values: Vec<Option<String>> = host.ask(&request)?;
            let complete = Some(stage.nanos());
            reads.extend(keys.iter().cloned().zip(values).map(|(key, value)| Operation {
                client,
                key,
                kind: Kind::Get,
                invoke,
                complete,
                result: Answer::Value(value),
            }));
        }
    }
    journal.last_reads = reads;
    Ok(())
}

/// Stops the nodes, and adds what they have recorded.
fn collect(cluster: &mut Cluster, journal: &mut Journal) -> Result<()> {
    journal.node_problems.append(&mut cluster.problems);
    for host in cluster.hosts() {
        cluster.kill(host);
        let (log, ids) = (fs::read_to_string(cluster.log(host))?, cluster.directory(host).join(IDS));
        let panics = log.lines().filter(|line| line.contains("panicked at"));
        journal.node_problems.extend(panics.map(|line| format!("{host}: {line}")));
        if ids.exists() {
            for line in fs::read_to_string(ids)?.lines() {
                journal.ids.push((line.parse()?, host));
            }
        }
    }
    Ok(())
}

fn libfaketime() -> Result<PathBuf> {
    let directories =
        [format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH), "/usr/lib64".into(), "/usr/lib".into()];
    let mut paths = directories.iter().map(|it| Path::new(it).join("faketime/libfaketimeMT.so.1"));
    paths.find(|path| path.exists()).context("libfaketime is missing: apt-get install libfaketime")
}
