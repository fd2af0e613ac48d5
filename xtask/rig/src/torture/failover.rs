//! `cargo xtask torture failover`: how long writes stall after the leader is killed, next to etcd.
//!
//! Both get the same client. From the kill on, it begins a write over HTTP every 10 ms, at the two survivors in turn, without waiting for
//! earlier ones. The outage ends with the first acknowledgement, so no timeout or backoff of the client is part of it.
//! The task fails if our median outage is above a quarter of etcd's.

mod system;

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use synod::transport::rng::Rng;
use synod::{Client, Remote};
use synod_kit::load::percentile;
use synod_kit::output;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};
use xtask::{Verdict, tools};

use crate::app::{Command, Store};
use crate::sandbox::{self, Output};
use crate::torture::control::Engine;
use system::{ELECTION_TIMEOUT, HEARTBEAT_INTERVAL, Program, System};

/// Of our median to that of etcd.
const GOAL: f64 = 0.25;
const WRITE_INTERVAL: Duration = Duration::from_millis(10);
const WRITE_TIMEOUT: Duration = Duration::from_millis(250);
const LONGEST_OUTAGE: Duration = Duration::from_secs(30);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// How often each leader is killed.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    kills: u32,
    /// Our protocol: raft or paxos.
    #[arg(long, value_enum, default_value_t)]
    engine: Engine,
}

pub(crate) fn run(args: &Args) -> Result<Verdict> {
    ensure!(args.engine != Engine::Registers, "registers have no leader");
    let etcd = tools::etcd()?;
    let Some(directory) = sandbox::enter()? else {
        return Output::claim("torture", &format!("failover-{}", args.engine))?.repeat_inside();
    };
    let version = output(std::process::Command::new(&etcd).arg("--version"))?;
    println!("{}; Synod with {}", version.lines().next().unwrap_or_default(), args.engine);
    println!(
        "Three processes each, with an election timeout of {ELECTION_TIMEOUT:?} and heartbeats every {HEARTBEAT_INTERVAL:?}."
    );
    compare(args, &directory, &etcd).with_context(|| format!("the logs are in {}", directory.display()))
}

#[tokio::main(flavor = "current_thread")]
async fn compare(args: &Args, directory: &Path, etcd: &Path) -> Result<Verdict> {
    let mut ours = System::start(Program::Synod(args.engine), &directory.join("synod"))?;
    let mut theirs = System::start(Program::Etcd(etcd.to_owned()), &directory.join("etcd"))?;
    let client = Remote::connect(ours.peers()).client::<Store>();
    let (mut rng, mut outages) = (Rng::new(1), [const { Vec::new() }; 3]);
    theirs.leader().await?;
    for round in 1..=args.kills {
        let (synod, remote) = kill_leader(&mut ours, &mut rng, Some(&client)).await?;
        let (etcd, _) = kill_leader(&mut theirs, &mut rng, None).await?;
        println!(
            "{round:5}  Synod {:5} ms   its Remote {:5} ms   etcd {:5} ms",
            synod.as_millis(),
            remote.as_millis(),
            etcd.as_millis()
        );
        outages.iter_mut().zip([synod, remote, etcd]).for_each(|(all, outage)| all.push(outage));
    }
    ours.remove_data()?;
    theirs.remove_data()?;

    println!("\n  outage in ms                 median      p90      max");
    for (name, all) in ["Synod", "Synod, Remote with defaults", "etcd"].into_iter().zip(&outages) {
        let [median, high, most] =
            [50.0, 90.0, 100.0].map(|percent| percentile(all, percent).map_or(0, Duration::as_millis));
        println!("  {name:27}{median:8} {high:8} {most:8}");
    }
    let [synod, _, etcd] = outages.map(|all| percentile(all, 50.0).unwrap_or_default());
    let ratio = synod.div_duration_f64(etcd);
    println!("\nRatio of the medians: {ratio:.3}. The goal is at most {GOAL}.");
    Ok(if ratio <= GOAL { Verdict::Holds } else { Verdict::Broken })
}

/// Returns the outage, and how long one call of `client` took that began at the same time. Afterwards, all nodes are healthy again.
async fn kill_leader(
    system: &mut System,
    rng: &mut Rng,
    client: Option<&Client<Store>>,
) -> Result<(Duration, Duration)> {
    let call = async || match client {
        Some(client) => client.call(&Command::Nothing).await.map(drop),
        None => Ok(()),
    };
    let leader = system.leader().await?;
    call().await?;
    // At any point between two heartbeats.
    sleep(HEARTBEAT_INTERVAL.mul_f64(rng.below(1000) as f64 / 1000.0)).await;
    let begun = Instant::now();
    let survivors = system.kill(leader)?;
    let (outage, remote) =
        tokio::join!(async { first_write(&survivors).await.map(|()| begun.elapsed()) }, async {
            call().await.map(|()| begun.elapsed())
        },);
    system.nodes.restart(leader)?;
    system.leader().await?;
    Ok((outage?, remote?))
}

async fn first_write(nodes: &[SocketAddr]) -> Result<()> {
    let (begun, mut ticks, mut writes) = (Instant::now(), interval(WRITE_INTERVAL), JoinSet::new());
    let mut nodes = nodes.iter().copied().cycle();
    while begun.elapsed() < LONGEST_OUTAGE {
        tokio::select! {
            _ = ticks.tick() => drop(writes.spawn(timeout(WRITE_TIMEOUT, system::put(nodes.next().context("no nodes")?)))),
            Some(write) = writes.join_next() => if matches!(write?, Ok(Ok(()))) {
                return Ok(());
            },
        }
    }
    bail!("no write was acknowledged within {LONGEST_OUTAGE:?}")
}
