//! Nodes in the test's own process. `synod-kit` can't depend on `synod`, so a test program includes this file with `#[path]`.
#![allow(dead_code, reason = "each test program uses a part")]

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use synod::testing::{Cluster, MemoryNetwork};
use synod::{App, MemoryStorage, Node, NodeBuilder, NodeOptions, Remote, Replica, Start, Storage};
use tempfile::TempDir;
use tokio::time::timeout;

/// A simulated cluster. The box lets all tests of an application share the compiled start.
pub(crate) async fn simulate<A: App>(
    nodes: usize,
    build: impl Fn(MemoryStorage) -> NodeBuilder<A> + Send + Sync + 'static,
) -> Cluster<A> {
    let build: Box<dyn Fn(MemoryStorage) -> NodeBuilder<A> + Send + Sync> = Box::new(build);
    Cluster::start_with(nodes, build).await.unwrap()
}

/// A simulated cluster with only the default group.
pub(crate) async fn simulate_with<A: App + Default>(
    nodes: usize,
    options: impl Fn(&mut NodeOptions) + Send + Sync + 'static,
) -> Cluster<A> {
    simulate(nodes, move |storage| Node::builder(storage, A::default()).options(&options)).await
}

/// Six hosts on a network in memory, for tests that start each node themselves. Host `at` has the port `7001 + at`.
pub(crate) struct Hosts {
    pub(crate) networks: [MemoryNetwork; 6],
    pub(crate) addresses: [String; 6],
    /// Unused if the hosts have data directories.
    pub(crate) memories: [MemoryStorage; 6],
    data: Option<TempDir>,
    is_created: AtomicBool,
    options: Box<dyn Fn(&mut NodeOptions) + Send + Sync>,
}

impl Hosts {
    pub(crate) fn in_memory(
        network: &MemoryNetwork,
        options: impl Fn(&mut NodeOptions) + Send + Sync + 'static,
    ) -> Self {
        let networks = std::array::from_fn(|_| network.host());
        let addresses = std::array::from_fn(|at| format!("127.0.0.1:{}", 7001 + at));
        Self {
            networks,
            addresses,
            memories: Default::default(),
            data: None,
            is_created: false.into(),
            options: Box::new(options),
        }
    }

    /// Each host has a real data directory, at [`Self::path`] of its number.
    pub(crate) fn on_disk(
        network: &MemoryNetwork,
        options: impl Fn(&mut NodeOptions) + Send + Sync + 'static,
    ) -> Self {
        Self { data: Some(tempfile::tempdir().unwrap()), ..Self::in_memory(network, options) }
    }

    pub(crate) fn path(&self, name: impl Display) -> PathBuf {
        self.data.as_ref().unwrap().path().join(format!("{name}"))
    }

    pub(crate) fn builder<A: App>(&self, at: usize, app: A) -> NodeBuilder<A> {
        let storage =
            if self.data.is_some() { self.path(at).into() } else { self.memories[at].clone().into() };
        self.builder_in(storage, at, app)
    }

    /// A node on this host with other data than the host's own.
    pub(crate) fn builder_in<A: App>(&self, storage: Storage, at: usize, app: A) -> NodeBuilder<A> {
        let builder = Node::builder(storage, app).network(self.networks[at].clone());
        builder.listen(&self.addresses[at]).options(&self.options)
    }

    pub(crate) async fn start<A: App + Default>(&self, at: usize, start: Start) -> Node<Replica<A>> {
        soon(self.builder(at, A::default()).start(start)).await.unwrap()
    }

    /// Host 0 creates the cluster once and then restarts, and the others join it.
    pub(crate) fn entry(&self, at: usize) -> Start {
        let has_data = || self.data.is_some() && self.path(0).join("identity").exists();
        match at {
            0 if self.is_created.swap(true, Ordering::Relaxed) || has_data() => Start::Existing,
            0 => Start::Create,
            _ => Start::join(&self.addresses[..1]),
        }
    }

    /// A client on a further host, which knows the first `count` addresses.
    pub(crate) fn remote(&self, count: usize) -> Remote {
        Remote::connect_on(self.networks[0].host(), &self.addresses[..count])
    }

    /// Cuts the host's connections, and takes its storage in memory from the node.
    pub(crate) fn crash(&mut self, at: usize) {
        self.networks[at].crash();
        self.memories[at].crash();
    }
}

/// A node on any free port of loopback.
pub(crate) fn local<A: App + Default>(storage: impl Into<Storage>) -> NodeBuilder<A> {
    Node::builder(storage, A::default()).listen("127.0.0.1:0")
}

/// Bootstraps a cluster of one node.
pub(crate) async fn single<A: App>(builder: NodeBuilder<A>) -> Node<Replica<A>> {
    builder.start(Start::Bootstrap).await.unwrap()
}

/// Creates a cluster on node 0, and lets the others join it one by one.
pub(crate) async fn start_all<A: App>(
    count: usize,
    build: &dyn Fn(usize) -> NodeBuilder<A>,
) -> Vec<Node<Replica<A>>> {
    let mut nodes = Vec::new();
    for at in 0..count {
        nodes.push(soon(build(at).start(nodes.first().map_or(Start::Create, join))).await.unwrap());
    }
    nodes
}

pub(crate) fn join<A: App>(node: &Node<Replica<A>>) -> Start {
    Start::join([node.address().to_string()])
}

/// Waits until a node knows that this many members vote.
pub(crate) async fn voters<A: App>(node: &Node<Replica<A>>, count: usize) {
    let wait = node
        .wait_for_members(|it| !it.is_joint() && it.iter().filter(|(id, _)| it.votes(*id)).count() == count);
    soon(wait).await;
}

pub(crate) fn set_timeouts(options: &mut NodeOptions, election_ms: u64, heartbeat_ms: u64) {
    options.consensus.election_timeout = Duration::from_millis(election_ms);
    options.consensus.heartbeat_interval = Duration::from_millis(heartbeat_ms);
}

/// Fails instead of hanging.
pub(crate) async fn soon<F: Future>(future: F) -> F::Output {
    timeout(Duration::from_secs(90), future).await.unwrap()
}

/// Lets paused time pass.
pub(crate) async fn pass(time: Duration) {
    timeout(time, std::future::pending::<()>()).await.unwrap_err();
}
