//! The simulation with timers and local errors. Three nodes keep the default group and another one in databases, and every reading of a wall
//! clock can be wrong by years. It checks that:
//!
//! - each timer fires exactly once unless it was cancelled before, and never early
//! - the time never goes back, and all replicas see the same time, command and state at each index
//! - no local error reaches a client, and no acknowledged command is lost
//! - no database is served or written to that belongs to another replica
//! - all nodes become ready again

mod alarms;
mod oracle;

use std::time::Duration;

use anyhow::{Context as _, Error, Result};
use synod_service::{CallError, Client};
use synod_transport::rng::Rng;
use tokio::time::{sleep, timeout};

use crate::Report;
use crate::hosts::{ELECTION_TIMEOUT, RECOVERY, eventually, retry};
use crate::planted::groups::GroupSpec;
use crate::planted::testing::Cluster;
use crate::planted::{MemoryStorage, Node, NodeBuilder, Protocol, StartError};
use alarms::{Alarms, Rows};
pub(crate) use oracle::wrong_wall_clock;
use oracle::{Command, GROUPS, Oracle};

const NODES: usize = 3;
const ACCIDENTS: usize = 5;
const KIND: &str = "alarms";
const LONGEST_DELAY_MS: u64 = 3000;

pub(crate) async fn simulate(seed: u64) -> Result<Report> {
    Oracle::begin(seed);
    let ended = timeout(RECOVERY * 10, play(seed)).await;
    Oracle::with(|it| it.verdict(ended.context("the run doesn't end").and_then(|it| it)))
}

async fn play(seed: u64) -> Result<()> {
    let (mut rng, protocol) =
        (Rng::new(seed), if seed.is_multiple_of(2) { Protocol::Raft } else { Protocol::Paxos });
    let snapshot_after = match seed % 3 {
        0 => 5,
        1 => 50,
        _ => u64::MAX,
    };
    let build = move |storage| builder(storage, protocol, snapshot_after);
    let mut cluster = Cluster::start_with(NODES, build).await?;
    let remote = cluster.remote();
    remote.groups().create(KIND, GroupSpec::new(KIND).protocol(protocol)).await?;
    let clients: [Client<Alarms>; GROUPS] = [remote.client(), remote.groups().open(KIND).await?];
    let [default, other] = [0, 1].map(|group| (group, Rng::new(rng.next_u64())));
    tokio::select! {
        biased;
        ended = accidents(&mut cluster, &mut rng) => ended?,
        () = use_group(&clients[0], default) => {}
        () = use_group(&clients[1], other) => {}
    }
    for at in 0..NODES {
        await_ready(&cluster, at).await?;
    }
    for (group, client) in clients.iter().enumerate() {
        audit(group, client).await?;
    }
    Ok(())
}

fn builder(storage: MemoryStorage, protocol: Protocol, snapshot_after: u64) -> NodeBuilder<Alarms> {
    let node = Oracle::with(Oracle::next_node);
    Node::builder(storage, Alarms::new(node, 0)).group_kind(KIND, move || Alarms::new(node, 1)).options(
        |it| {
            it.protocol = protocol;
            it.consensus.election_timeout = ELECTION_TIMEOUT;
            it.consensus.heartbeat_interval = ELECTION_TIMEOUT / 4;
            it.groups.replace_after = ELECTION_TIMEOUT * 5;
            (it.consensus.keep_entries, it.driver.snapshot_after_commands) = (2, snapshot_after);
        },
    )
}

async fn use_group(client: &Client<Alarms>, (group, mut rng): (usize, Rng)) {
    for number in 1..u64::MAX {
        // Sometimes long enough for the group to fall asleep.
        let pause = if rng.below(10) == 0 { 3000 } else { 200 };
        sleep(Duration::from_millis(rng.below(pause))).await;
        let command = match rng.below(4) {
            0 => Command::Cancel(number - rng.below(number.min(5))),
            _ => Command::Set(number, Duration::from_millis(rng.below(LONGEST_DELAY_MS))),
        };
        Oracle::with(|it| it.invoke(group, command));
        match client.call(&command).await {
            Ok(position) => Oracle::with(|it| it.acknowledge(group, command, position)),
            Err(CallError::Unknown(_) | CallError::Unavailable(_)) => {}
            Err(why) => Oracle::with(|it| it.events.violate(format!("a client has got an error: {why}"))),
        }
        if let Ok(rows) = client.ask_stale(&Rows).await {
            Oracle::with(|it| it.observe(group, &rows));
        }
    }
}

async fn accidents(cluster: &mut Cluster<Alarms>, rng: &mut Rng) -> Result<()> {
    for _ in 0..ACCIDENTS {
        sleep(Duration::from_millis(rng.below(1500))).await;
        let at = if rng.below(2) == 0 { cluster.leader().await } else { usize::from(rng.below(2) == 0) };
        let duration = Duration::from_millis(rng.below(2500));
        let pause = sleep(duration);
        let name = match rng.below(7) {
            kind @ (0 | 1) => {
                if kind == 1 {
                    // The node falls behind first, so that its errors can hit the restore of a snapshot.
                    cluster.network(at).isolate();
                    sleep(Duration::from_secs(2)).await;
                    cluster.network(at).heal();
                }
                let failing = [at, (at + usize::from(rng.below(2) == 0)) % NODES];
                Oracle::with(|it| it.failing = failing.to_vec());
                sleep(duration).await;
                Oracle::with(|it| it.failing.clear());
                "local errors"
            }
            2 => {
                cluster.network(at).isolate();
                pause.await;
                cluster.network(at).heal();
                "partitions"
            }
            3 => {
                (0..NODES).for_each(|at| cluster.crash(at));
                pause.await;
                for at in 0..NODES {
                    restart(cluster, at).await?;
                }
                "power failures"
            }
            kind => {
                let name = harm(cluster, at, kind).await?;
                pause.await;
                restart(cluster, at).await?;
                name
            }
        };
        Oracle::with(|it| it.events.count(name));
    }
    Ok(())
}

/// Kills a node, and may do something to its data.
async fn harm(cluster: &mut Cluster<Alarms>, at: usize, kind: u64) -> Result<&'static str> {
    if kind == 4 {
        for at in 0..NODES {
            await_ready(cluster, at).await?;
        }
        let (admin, id) = (cluster.remote().admin(), cluster.node(at).identity().id.get());
        while admin.can_stop(&[id]).await.is_err() {
            sleep(ELECTION_TIMEOUT).await;
        }
        cluster.wipe(at);
        return Ok("lost disks");
    }
    cluster.crash(at);
    let (name, harmed) = match kind {
        5 => ("stale databases", Oracle::with(|it| it.rewind_databases(at))),
        _ => ("foreign databases", Oracle::with(|it| it.swap_databases(at))),
    };
    harmed?;
    Ok(name)
}

/// If the node refuses a foreign database, this follows the advice in the error.
async fn restart(cluster: &mut Cluster<Alarms>, at: usize) -> Result<()> {
    let mut start = async || {
        Oracle::with(|it| it.starting = at);
        cluster.restart(at).await
    };
    let mut started = start().await;
    if matches!(started, Err(StartError::Database(_))) && Oracle::with(Oracle::remove_foreign_databases)? {
        started = start().await;
    }
    started.with_context(|| format!("node {at} doesn't start"))
}

async fn await_ready(cluster: &Cluster<Alarms>, at: usize) -> Result<()> {
    let probe = async || cluster.node(at).check_ready().await.map_err(Error::msg);
    eventually(probe).await.with_context(|| format!("node {at} isn't ready"))
}

/// Reads write nothing to the log, so the last timers fire without the help of a client.
async fn audit(group: usize, client: &Client<Alarms>) -> Result<()> {
    let attempt = async || match client.ask(&Rows).await {
        Ok(rows) => Oracle::with(|it| it.audit(group, &rows)).map(Ok),
        // Not worth another attempt.
        Err(error) => Ok(Err(error.into())),
    };
    retry(RECOVERY, ELECTION_TIMEOUT * 2, attempt).await?
}
