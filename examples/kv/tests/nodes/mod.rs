//! Runs each node on its own thread with its own runtime, as if it were a process.
#![allow(dead_code, reason = "each test file uses a part")]

use std::net::SocketAddr;
use std::path::PathBuf;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use synod::Admin;
use synod_kv::client::Client;
use synod_kv::config::{Config, Task};
use synod_kv::server::run;
use tempfile::TempDir;
use tokio::sync::oneshot;

/// A cluster. Dropping it stops all nodes and removes their files.
pub(crate) struct Nodes {
    folder: TempDir,
    /// The addresses of each node, for other nodes and for HTTP.
    addresses: Vec<(SocketAddr, SocketAddr)>,
    running: Vec<Option<Running>>,
}

struct Running {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<anyhow::Result<()>>,
}

impl Nodes {
    /// Starts this many nodes, all of which vote.
    pub(crate) async fn start(count: u64) -> Self {
        let mut nodes =
            Self { folder: tempfile::tempdir().unwrap(), addresses: Vec::new(), running: Vec::new() };
        for id in 1..=count {
            nodes.add();
            nodes.admin().promote(id).await.unwrap();
        }
        nodes
    }

    /// Starts another node, which founds the cluster or joins it. Returns its place in the list.
    pub(crate) fn add(&mut self) -> usize {
        self.addresses.push(free_addresses());
        self.running.push(None);
        let node = self.running.len() - 1;
        self.restart(node);
        node
    }

    /// Gives all nodes other addresses. They must be stopped.
    pub(crate) fn choose_addresses(&mut self) {
        self.addresses.iter_mut().for_each(|node| *node = free_addresses());
    }

    /// The addresses for other nodes and clients.
    pub(crate) fn all(&self) -> Vec<String> {
        self.addresses.iter().map(|(address, _)| address.to_string()).collect()
    }

    /// The start of a URL.
    pub(crate) fn url(&self, node: usize) -> String {
        format!("http://{}", self.addresses[node].1)
    }

    pub(crate) fn client(&self) -> Client {
        Client::new(self.all(), Duration::from_secs(30))
    }

    pub(crate) fn admin(&self) -> Admin {
        Admin::connect(self.all())
    }

    /// The data folder of a node.
    pub(crate) fn data(&self, node: usize) -> PathBuf {
        self.folder.path().join(format!("node-{node}"))
    }

    /// The options of a node.
    pub(crate) fn config(&self, node: usize) -> Config {
        let (address, http) = self.addresses[node];
        Config {
            protocol: synod::Protocol::default(),
            data: self.data(node),
            address,
            http,
            election_timeout_ms: 300,
            heartbeat_interval_ms: 50,
            lease_drift_ppm: None,
            allow_plaintext: false,
            trace: None,
            exit_with_parent: false,
        }
    }

    /// Starts a stopped node with its existing files, or the first node of a cluster.
    pub(crate) fn restart(&mut self, node: usize) {
        match node {
            0 if self.config(node).data.join("identity").exists() => {
                self.run(node, Task::Run(self.config(node)));
            }
            0 => self.run(node, Task::Create(self.config(node))),
            _ => self.join(node),
        }
    }

    /// Starts a stopped node. If it has no files, it joins the cluster as a new member.
    pub(crate) fn join(&mut self, node: usize) {
        self.run(node, Task::Join { nodes: self.all(), config: self.config(node) });
    }

    pub(crate) fn run(&mut self, node: usize, task: Task) {
        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(run(task, async {
                // An error means that the test is over, so stop in that case too.
                let _ = stopped.await;
            }))
        });
        assert!(self.running[node].is_none());
        self.running[node] = Some(Running { stop, thread });
    }

    /// Waits until a node gives up, and returns why.
    pub(crate) async fn failure(&mut self, node: usize) -> String {
        let Running { stop: _stop, thread } = self.running[node].take().unwrap();
        let ended = tokio::task::spawn_blocking(|| thread.join()).await.unwrap();
        format!("{:#}", ended.unwrap().unwrap_err())
    }

    /// Stops a node and checks that it ends without an error.
    pub(crate) fn stop(&mut self, node: usize) {
        let Running { stop, thread } = self.running[node].take().unwrap();
        stop.send(()).unwrap();
        thread.join().unwrap().unwrap();
    }

    /// The place of the leader in the list.
    pub(crate) async fn leader(&self) -> usize {
        usize::try_from(self.admin().overview().await.unwrap().leader).unwrap() - 1
    }

    /// The ids of the members, and whether they vote.
    pub(crate) async fn members(&self) -> Vec<(u64, bool)> {
        let overview = self.admin().overview().await.unwrap();
        overview.members.iter().map(|member| (member.id, member.votes)).collect()
    }

    /// Waits until a node has applied this value.
    pub(crate) async fn wait_for_value(&self, node: usize, key: &str, expected: &str) {
        let client = Client::new([self.addresses[node].0.to_string()], Duration::from_secs(30));
        let has_value = async || client.get_stale(key).await.unwrap().is_some_and(|it| it.value == expected);
        synod_kit::Wait::within(Duration::from_secs(30)).until_async(has_value).await;
    }
}

fn free_addresses() -> (SocketAddr, SocketAddr) {
    synod_kit::ports::reserve_many().unwrap().into()
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for Running { stop, thread } in self.running.drain(..).flatten() {
            // The node may have stopped already. If it failed, the test has reported that.
            let _ = stop.send(());
            let _ = thread.join();
        }
    }
}
