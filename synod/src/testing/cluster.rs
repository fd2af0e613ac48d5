//! A whole cluster in one test.
#![expect(clippy::indexing_slicing, clippy::expect_used, reason = "a mistake in a test is a panic")]

use std::fmt;

use futures_util::future::{FutureExt as _, select_all};
use synod_node::Consistency;
use synod_service::{App, Replica};

use crate::api::builder::NodeBuilder;
use crate::api::node::Node;
use crate::api::remote::Remote;
use crate::base::error::StartError;
use crate::base::retry::Retry;
use crate::cluster::entry::Start;
use crate::net::memory::MemoryNetwork;
use crate::storage::MemoryStorage;

/// Nodes with a [`MemoryStorage`] on a [seeded](MemoryNetwork::seeded) network. They are numbered from 0, and a wrong number is a panic.
///
/// To simulate slow links and dropped connections, call `set_latency`, `set_bandwidth` and
/// `forget_connections` on `network(i)`. Without a bandwidth, a connection carries one packet at a time. For
/// a slow disk, call `set_sync_time` on `storage(i)`.
pub struct Cluster<A> {
    network: MemoryNetwork,
    hosts: Vec<SimulatedHost<A>>,
    build: Box<dyn Fn(MemoryStorage) -> NodeBuilder<A> + Send + Sync>,
}

struct SimulatedHost<A> {
    network: MemoryNetwork,
    storage: MemoryStorage,
    node: Option<Node<Replica<A>>>,
}

impl<A: App> Cluster<A> {
    /// Starts `nodes` nodes, and waits until they are voters, unless their options say otherwise. `new` creates the empty application.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(
        nodes: usize,
        new: impl Fn() -> A + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        Self::start_with(nodes, move |storage| Node::builder(storage, new())).await
    }

    /// Like [`start`](Self::start), with a builder of your own. The cluster sets its network and its address.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start_with(
        nodes: usize,
        build: impl Fn(MemoryStorage) -> NodeBuilder<A> + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        let network = MemoryNetwork::seeded(0);
        let hosts = (0..nodes)
            .map(|_| SimulatedHost { network: network.host(), storage: MemoryStorage::new(), node: None })
            .collect();
        let mut cluster = Self { network, hosts, build: Box::new(build) };
        for at in 0..nodes {
            cluster
                .launch(at, if at == 0 { Start::Create } else { Start::Join(cluster.addresses()) })
                .await?;
        }
        for node in cluster
            .hosts
            .iter()
            .filter_map(|host| host.node.as_ref())
            .filter(|node| node.running.group.asks_for_vote)
        {
            let id = node.identity().id;
            for other in cluster.hosts.iter().filter_map(|host| host.node.as_ref()) {
                other.wait_for_members(|members| members.votes(id) && !members.is_joint()).await;
            }
        }
        Ok(cluster)
    }

    /// A running node.
    ///
    /// # Panics
    /// If it has crashed.
    pub fn node(&self, at: usize) -> &Node<Replica<A>> {
        self.hosts[at].node.as_ref().expect("this node has crashed")
    }

    /// The cluster, as a client on a new host sees it.
    pub fn remote(&self) -> Remote {
        Remote::connect_on(self.network.host(), self.addresses())
    }

    /// The host of a node, to [isolate](MemoryNetwork::isolate) it or to [heal](MemoryNetwork::heal) the network.
    pub fn network(&self, at: usize) -> &MemoryNetwork {
        &self.hosts[at].network
    }

    /// The storage of a node, to [slow it down](MemoryStorage::set_sync_time).
    pub fn storage(&self, at: usize) -> &MemoryStorage {
        &self.hosts[at].storage
    }

    /// Waits for a leader that a quorum has confirmed, and returns its number.
    ///
    /// # Panics
    /// If no node runs.
    pub async fn leader(&self) -> usize {
        let running = self.hosts.iter().enumerate().filter_map(|(at, host)| Some((at, host.node.as_ref()?)));
        select_all(running.map(|(at, node)| confirmed_as_leader(node).map(move |()| at).boxed())).await.0
    }

    /// Kills a node: it answers nothing more, and keeps its data.
    pub fn crash(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        host.network.crash();
        host.storage.crash();
        host.node = None;
    }

    /// Kills a node and deletes its data. After a restart, it joins under a new id and replaces the member that it was before.
    pub fn wipe(&mut self, at: usize) {
        self.crash(at);
        self.hosts[at].storage = MemoryStorage::new();
    }

    /// Kills a node if it runs, and starts it again.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn restart(&mut self, at: usize) -> Result<(), StartError> {
        self.crash(at);
        self.launch(at, Start::Join(self.addresses())).await
    }

    async fn launch(&mut self, at: usize, start: Start) -> Result<(), StartError> {
        let host = &mut self.hosts[at];
        host.node = Some(
            (self.build)(host.storage.clone())
                .network(host.network.clone())
                .listen(address(at))
                .start(start)
                .await?,
        );
        Ok(())
    }

    fn addresses(&self) -> Vec<String> {
        (0..self.hosts.len()).map(address).collect()
    }
}

impl<A> fmt::Debug for Cluster<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.hosts.iter().map(|host| &host.node)).finish()
    }
}

async fn confirmed_as_leader<A: App>(node: &Node<Replica<A>>) {
    let confirm = || async {
        let mut retry = Retry::forever();
        while node.handle().read(Consistency::Linearizable, |_| ()).await.is_err() {
            retry.pause().await;
        }
    };
    if node.while_leader(confirm).await.is_none() {
        std::future::pending::<()>().await;
    }
}

fn address(at: usize) -> String {
    format!("127.0.0.1:{}", 7001 + at)
}
