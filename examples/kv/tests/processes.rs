//! Three real processes, which are paused, killed, and lose their disks.
//!
//! A leader that was paused for longer than an election takes still believes that it leads. It must not answer a read with what it knew
//! before. `ATTEMPTS=100 cargo test -p synod-kv paused` tries that more often.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "tests may panic")]

mod host;
mod serve;

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use synod::{Admin, CallError};
use synod_kv::client::{Client, ClientError};
use synod_kv::service::Expect;
use tempfile::TempDir;

struct Processes {
    folder: TempDir,
    /// For other nodes and clients, and for HTTP.
    addresses: Vec<[String; 2]>,
    more: Vec<&'static str>,
    /// The processes that run.
    children: Vec<Option<Child>>,
}

impl Processes {
    /// Starts three of them.
    async fn start(more: &[&'static str]) -> Self {
        let (folder, more) = (tempfile::tempdir().unwrap(), more.to_vec());
        let mut it = Self { folder, addresses: Vec::new(), more, children: Vec::new() };
        for id in 1..=3 {
            it.addresses.push(synod_kit::ports::reserve_many().unwrap().map(|it| it.to_string()));
            it.children.push(None);
            it.run(id - 1, if id == 1 { "bootstrap" } else { "join" });
            it.admin().promote(id as u64).await.unwrap();
        }
        it
    }

    fn command(&self, node: usize, task: &str) -> Command {
        let [address, http] = &self.addresses[node];
        let mut command = Command::new(env!("CARGO_BIN_EXE_synod-kv"));
        command.arg(task);
        if task == "join" {
            command.args(self.all());
        }
        command.args(["--address", address, "--http", http, "--exit-with-parent"]).args(&self.more);
        command.args(["--election-timeout-ms", "300", "--heartbeat-interval-ms", "50", "--data"]);
        command.arg(self.data(node)).stdout(Stdio::null()).stderr(Stdio::null());
        command
    }

    fn run(&mut self, node: usize, task: &str) {
        self.children[node] = Some(self.command(node, task).spawn().unwrap());
    }

    fn kill(&mut self, node: usize) {
        let mut child = self.children[node].take().unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
    }

    fn data(&self, node: usize) -> PathBuf {
        self.folder.path().join(node.to_string())
    }

    fn all(&self) -> Vec<String> {
        self.addresses.iter().map(|[address, _]| address.clone()).collect()
    }

    fn admin(&self) -> Admin {
        Admin::connect(self.all())
    }

    fn client(&self, seconds: u64) -> Client {
        Client::new(self.all(), Duration::from_secs(seconds))
    }

    fn signal(&self, node: usize, signal: Signal) {
        kill_process(Pid::from_child(self.children[node].as_ref().unwrap()), signal).unwrap();
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for child in self.children.iter_mut().flatten() {
            // It may have ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

async fn never_reads_old_values(more: &[&'static str]) {
    let attempts = std::env::var("ATTEMPTS").ok().and_then(|it| it.parse().ok()).unwrap_or(3);
    let nodes = Processes::start(more).await;
    let patience = Duration::from_secs(30);
    for attempt in 0..attempts {
        let mut client = nodes.client(30);
        client.put("k", format!("old {attempt}"), Expect::Anything).await.unwrap();
        let overview = nodes.admin().overview().await.unwrap();
        let old = usize::try_from(overview.leader).unwrap() - 1;
        let (one, others): (Vec<_>, Vec<_>) =
            nodes.all().into_iter().partition(|address| *address == nodes.addresses[old][0]);
        // It is connected already, so the read reaches the leader during the pause.
        let only = Client::new(one, Duration::from_secs(1));
        only.get("k").await.unwrap();
        nodes.signal(old, Signal::STOP);
        let mut client = Client::new(others, patience);
        client.put("k", format!("new {attempt}"), Expect::Anything).await.unwrap();
        // The write is acknowledged, and the old leader hasn't heard of it. This read begins now and is already waiting when the
        // process continues.
        let read = tokio::spawn(async move { only.get("k").await });
        tokio::task::yield_now().await;
        nodes.signal(old, Signal::CONT);
        match read.await.unwrap() {
            Ok(found) => assert_eq!(found.unwrap().value, format!("new {attempt}"), "attempt {attempt}"),
            Err(ClientError::Call(CallError::Unavailable(_) | CallError::Unknown(_))) => {}
            Err(error) => panic!("{error}"),
        }
    }
}

#[tokio::test]
async fn a_paused_leader_reads_nothing_old() {
    never_reads_old_values(&[]).await;
}

#[tokio::test]
async fn a_paused_leader_with_a_lease_reads_nothing_old() {
    never_reads_old_values(&["--lease-drift-ppm", "1000"]).await;
}

/// The others still need the write that the node without its disk has forgotten.
#[tokio::test]
async fn a_wiped_disk_loses_no_acknowledged_write() {
    let mut nodes = Processes::start(&[]).await;
    nodes.kill(2);
    nodes.client(30).put("k", "v", Expect::Anything).await.unwrap();
    nodes.kill(0);
    nodes.kill(1);
    std::fs::remove_dir_all(nodes.data(0)).unwrap();
    assert!(!nodes.command(0, "run").status().unwrap().success(), "the node doesn't start without its data");

    // Nodes 1 and 3 would be a majority, but neither has the write.
    nodes.run(2, "join");
    nodes.run(0, "join");
    let early = nodes.client(3).get("k").await;
    assert!(early.is_err(), "{early:?}");

    nodes.run(1, "join");
    nodes.admin().replace(1, 4).await.unwrap();
    assert_eq!(nodes.client(30).get("k").await.unwrap().unwrap().value, "v");
}
