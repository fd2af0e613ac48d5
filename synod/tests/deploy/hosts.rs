//! Hosts with names, on a network in memory.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures_util::future::join_all;
use synod::testing::MemoryNetwork;
use synod::{AdminError, MemoryStorage, NodeBuilder, Protocol, Remote, StartError};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::{Sum, SumNode, assert_says, builder, pass, soon};

pub(super) const PEERS: [&str; 1] = ["db-0:7000, db-1:7000 DB-2:7000"];
/// The list of a single node.
pub(super) const FIRST: [&str; 1] = ["db-0:7000"];

pub(super) struct Host {
    pub(super) name: String,
    pub(super) ip: IpAddr,
    pub(super) network: MemoryNetwork,
    pub(super) storage: MemoryStorage,
    protocol: Protocol,
}

pub(super) type Starting = JoinHandle<Result<SumNode, StartError>>;

impl Host {
    pub(super) fn builder(&self) -> NodeBuilder<Sum> {
        self.network.set_records(&self.name, [self.ip]);
        builder(&self.storage).network(self.network.clone()).listen(SocketAddr::new(self.ip, 7000)).options(
            |options| {
                options.plaintext = synod::Plaintext::AcceptTheRisk;
                options.protocol = self.protocol;
            },
        )
    }

    /// An empty host on the same network.
    pub(super) fn another(&self, number: u8) -> Self {
        let (network, storage) = (self.network.host(), MemoryStorage::new());
        Self { name: format!("db-{number}"), ip: ip(number), network, storage, protocol: self.protocol }
    }

    pub(super) fn bootstrap(&self) -> Starting {
        tokio::spawn(self.builder().bootstrap(PEERS))
    }

    /// Tells this host's waiting node that its rival is lost.
    pub(super) async fn declare_lost(&self) -> Result<(), AdminError> {
        let node = SocketAddr::new(self.ip, 7000).to_string();
        Remote::connect_on(self.network.clone(), [&node]).declare_lost(&node, Duration::from_secs(20)).await
    }

    /// Lets a node start although it has no answer from its rival.
    pub(super) async fn declared(&self, starting: Starting) -> SumNode {
        self.declare_lost().await.unwrap();
        running([starting]).await.remove(0)
    }

    pub(super) fn crash(&mut self) {
        self.network.crash();
        self.storage.crash();
    }

    pub(super) fn wipe(&mut self) {
        self.crash();
        self.storage = MemoryStorage::new();
    }
}

pub(super) fn hosts(count: u8) -> Vec<Host> {
    hosts_with(Protocol::Raft, count)
}

pub(super) fn hosts_with(protocol: Protocol, count: u8) -> Vec<Host> {
    let network = MemoryNetwork::seeded(1);
    network.set_latency(Duration::from_millis(2));
    let host = |at| Host {
        name: format!("db-{at}"),
        ip: ip(at),
        network: network.host(),
        storage: MemoryStorage::new(),
        protocol,
    };
    (0..count).map(host).collect()
}

pub(super) fn ip(number: u8) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, number + 1).into()
}

pub(super) async fn running(starting: impl IntoIterator<Item = Starting>) -> Vec<SumNode> {
    soon(join_all(starting)).await.into_iter().map(|started| started.unwrap().unwrap()).collect()
}

/// None of them starts or fails within half a minute.
pub(super) async fn assert_waiting(starting: &mut [Starting]) {
    for start in starting {
        assert!(timeout(Duration::from_secs(30), start).await.is_err());
    }
}

/// The name of each member, in order, and whether it votes.
pub(super) async fn members(node: &SumNode) -> Vec<(String, bool)> {
    let overview = node.admin().overview().await.unwrap();
    let mut members: Vec<_> =
        overview.members.iter().map(|it| (it.name().unwrap_or("none").to_owned(), it.votes)).collect();
    members.sort();
    members
}

pub(super) fn voters(count: usize) -> Vec<(String, bool)> {
    (0..count).map(|at| (format!("db-{at}:7000"), true)).collect()
}

#[track_caller]
pub(super) fn assert_refused(started: Result<SumNode, StartError>) {
    assert_says(started.unwrap_err(), "belongs to another cluster");
}

/// The nodes are the voters of one cluster with the sum 5.
pub(super) async fn assert_formed(nodes: &[SumNode]) {
    for (sum, node) in (6..).zip(nodes) {
        assert_eq!(node.call(&1).await, Ok(sum));
    }
    pass(Duration::from_secs(2)).await;
    assert_eq!(members(&nodes[0]).await, voters(nodes.len()));
}
