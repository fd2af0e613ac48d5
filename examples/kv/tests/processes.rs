//! Three real processes, which are paused, killed, and lose their disks.
//!
//! A leader that was paused for longer than an election takes still believes that it leads. It must not answer a read with what it knew
//! before. `ATTEMPTS=100 cargo xtask test -p synod-kv paused` tries that more often.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "tests may panic")]

mod host;
mod serve;

use std::process::Command;
use std::time::Duration;

use synod::{Admin, CallError};
use synod_kit::{Cluster, Signal};
use synod_kv::client::{Client, ClientError};
use synod_kv::service::Expect;

/// Starts three voters with these further flags.
async fn start(flags: &str) -> Cluster {
    let mut nodes = Cluster::new(0).unwrap();
    for id in 1..=3 {
        let node = nodes.add().unwrap();
        let task = if id == 1 { "create".to_owned() } else { join(&nodes) };
        nodes.start(node, command(&nodes, node, &format!("{task} {flags}"))).unwrap();
        admin(&nodes).promote(id).await.unwrap();
    }
    nodes
}

fn command(nodes: &Cluster, node: usize, task: &str) -> Command {
    let mut command = nodes.command(env!("CARGO_BIN_EXE_synod-kv"), task);
    command.args(["--address", nodes.address(node), "--http", "127.0.0.1:0", "--exit-with-parent"]);
    command.args(["--election-timeout-ms", "300", "--heartbeat-interval-ms", "50"]);
    command.arg("--data").arg(nodes.data(node));
    command
}

fn join(nodes: &Cluster) -> String {
    format!("join {}", nodes.addresses().join(" "))
}

fn admin(nodes: &Cluster) -> Admin {
    Admin::connect(nodes.addresses().to_vec())
}

fn client(nodes: &Cluster, seconds: u64) -> Client {
    Client::new(nodes.addresses().to_vec(), Duration::from_secs(seconds))
}

async fn never_reads_old_values(flags: &str) {
    let attempts = std::env::var("ATTEMPTS").ok().and_then(|it| it.parse().ok()).unwrap_or(3);
    let mut nodes = start(flags).await;
    let patience = Duration::from_secs(30);
    for attempt in 0..attempts {
        let mut client = client(&nodes, 30);
        client.put("k", format!("old {attempt}"), Expect::Anything).await.unwrap();
        let overview = admin(&nodes).overview().await.unwrap();
        let old = usize::try_from(overview.leader).unwrap() - 1;
        let (one, others): (Vec<_>, Vec<_>) =
            nodes.addresses().iter().cloned().partition(|address| address == nodes.address(old));
        // It is connected already, so the read reaches the leader during the pause.
        let only = Client::new(one, Duration::from_secs(1));
        only.get("k").await.unwrap();
        nodes.signal(old, Signal::STOP).unwrap();
        let mut client = Client::new(others, patience);
        client.put("k", format!("new {attempt}"), Expect::Anything).await.unwrap();
        // The write is acknowledged, and the old leader hasn't heard of it. This read begins now and is already waiting when the
        // process continues.
        let read = tokio::spawn(async move { only.get("k").await });
        tokio::task::yield_now().await;
        nodes.signal(old, Signal::CONT).unwrap();
        match read.await.unwrap() {
            Ok(found) => assert_eq!(found.unwrap().value, format!("new {attempt}"), "attempt {attempt}"),
            Err(ClientError::Call(CallError::Unavailable(_) | CallError::Unknown(_))) => {}
            Err(error) => panic!("{error}"),
        }
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_paused_leader_reads_nothing_old() {
    never_reads_old_values("").await;
}

#[synod_slow::slow]
#[tokio::test]
async fn a_paused_leader_with_a_lease_reads_nothing_old() {
    never_reads_old_values("--lease-drift-ppm 1000").await;
}

/// The others still need the write that the node without its disk has forgotten.
#[synod_slow::slow]
#[tokio::test]
async fn a_wiped_disk_loses_no_acknowledged_write() {
    let mut nodes = start("").await;
    nodes.kill(2).unwrap();
    client(&nodes, 30).put("k", "v", Expect::Anything).await.unwrap();
    nodes.kill(0).unwrap();
    nodes.kill(1).unwrap();
    std::fs::remove_dir_all(nodes.data(0)).unwrap();
    let wiped = command(&nodes, 0, "run").output().unwrap();
    assert!(!wiped.status.success(), "the node doesn't start without its data");

    // Nodes 1 and 3 would be a majority, but neither has the write.
    nodes.start(2, command(&nodes, 2, &join(&nodes))).unwrap();
    nodes.start(0, command(&nodes, 0, &join(&nodes))).unwrap();
    let early = client(&nodes, 3).get("k").await;
    assert!(early.is_err(), "{early:?}");

    nodes.start(1, command(&nodes, 1, &join(&nodes))).unwrap();
    admin(&nodes).replace(1, 4).await.unwrap();
    assert_eq!(client(&nodes, 30).get("k").await.unwrap().unwrap().value, "v");
}
