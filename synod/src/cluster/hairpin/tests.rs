//! Simulated nodes, each behind a NAT of its own.

use std::future::pending;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::interval;

use super::*;
use crate::testing::MemoryNetwork;
use crate::{App, MemoryStorage, Node, NodeBuilder, Plaintext, Protocol, Replica};

const PRIVATE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 168, 0, 2)), 7001);
const LIMIT: Duration = Duration::from_secs(120);

#[derive(Clone, Default, Serialize, Deserialize)]
struct Count(u64);

impl App for Count {
    type Command = ();
    type Reply = u64;

    fn apply(&mut self, (): (), _: u64) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// Forwards the public address to [`PRIVATE`], except for connections from the inside.
#[derive(Clone)]
struct Nat {
    outside: MemoryNetwork,
    public: SocketAddr,
    /// Whether it refuses those connections, or drops them.
    refuses: bool,
}

struct Forwarded(Box<dyn Listener>);

#[async_trait]
impl Listener for Forwarded {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(PRIVATE)
    }

    async fn accept(&mut self) -> io::Result<(Box<dyn Stream>, SocketAddr)> {
        self.0.accept().await
    }
}

#[async_trait]
impl Network for Nat {
    async fn listen(&self, _: SocketAddr) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(Forwarded(self.outside.listen(self.public).await?)))
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        match address == self.public {
            true if self.refuses => Err(io::ErrorKind::ConnectionRefused.into()),
            true => pending().await,
            false => self.outside.connect(if address == PRIVATE { self.public } else { address }).await,
        }
    }

    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        self.outside.resolve(name).await
    }
}

struct Site {
    nat: Nat,
    storage: MemoryStorage,
    entry: String,
    protocol: Protocol,
}

impl Site {
    fn three(protocol: Protocol, has_names: bool, refuses: bool) -> [Self; 3] {
        let network = MemoryNetwork::seeded(1);
        [1, 2, 3].map(|number| {
            let (name, public) = (format!("db-{number}"), SocketAddr::from(([10, 0, 0, number], 7000)));
            network.set_records(&name, [public.ip()]);
            let entry = if has_names { format!("{name}:7000") } else { public.to_string() };
            let nat = Nat { outside: network.host(), public, refuses };
            Self { nat, storage: MemoryStorage::new(), entry, protocol }
        })
    }

    fn builder(&self) -> NodeBuilder<Count> {
        // `network` takes the simulated environment from a `MemoryNetwork` only.
        let mut builder = Node::builder(self.storage.clone(), Count(0)).network(self.nat.outside.clone());
        builder.spec.network = Arc::new(self.nat.clone());
        builder.listen(PRIVATE).group_kind("count", Count::default).options(|options| {
            (options.plaintext, options.protocol) = (Plaintext::AcceptTheRisk, self.protocol);
        })
    }

    async fn start(&self, list: &[String]) -> Node<Replica<Count>> {
        timeout(LIMIT, self.builder().advertise(&self.entry).bootstrap(list)).await.unwrap().unwrap()
    }

    fn crash(&mut self) {
        self.nat.outside.crash();
        self.storage.crash();
    }

    fn wipe(&mut self) {
        self.crash();
        self.storage = MemoryStorage::new();
    }
}

/// The client of each node writes to the default group and to another one. All three nodes vote.
async fn assert_serves(nodes: &[Node<Replica<Count>>], count: &mut u64) {
    for node in nodes {
        *count += 1;
        assert_eq!(node.call(&()).await, Ok(*count));
        assert_eq!(node.groups().open::<Count>("group").await.unwrap().call(&()).await, Ok(*count));
    }
    let mut polls = interval(Duration::from_millis(250));
    let is_ready = async || join_all(nodes.iter().map(Node::check_ready)).await.iter().all(Result::is_ok);
    let settled = async {
        nodes[0].wait_for_members(|members| members.iter().count() == 3).await;
        while !is_ready().await {
            polls.tick().await;
        }
    };
    timeout(LIMIT, settled).await.unwrap();
    let members = nodes[0].admin().overview().await.unwrap().members;
    assert_eq!(members.iter().map(|it| it.votes).collect::<Vec<_>>(), [true; 3]);
}

#[tokio::test(start_paused = true)]
async fn nodes_that_cannot_reach_themselves_bootstrap_join_repair_and_restore() {
    for (protocol, has_names, refuses) in [(Protocol::Raft, true, false), (Protocol::Paxos, false, true)] {
        let (mut sites, mut count) = (Site::three(protocol, has_names, refuses), 0);
        let list = sites.each_ref().map(|site| site.entry.clone());
        let mut nodes = join_all(sites.iter().map(|site| site.start(&list))).await;
        nodes[0].groups().create("group", "count").await.unwrap();
        assert_serves(&nodes, &mut count).await;

        sites[0].wipe();
        nodes[0] = sites[0].start(&list).await;
        assert_serves(&nodes, &mut count).await;

        sites[1].crash();
        sites[1].storage.set_log_damaged(true);
        let before = nodes[1].identity().id;
        nodes[1] = sites[1].start(&list).await;
        assert_ne!(nodes[1].identity().id, before);
        assert_serves(&nodes, &mut count).await;

        let directory = tempfile::tempdir().unwrap();
        nodes[0].admin().backup(directory.path().join("backup")).await.unwrap();
        sites.iter_mut().for_each(Site::wipe);
        sites[2].builder().restore(directory.path().join("backup")).await.unwrap();
        nodes = join_all([2, 0, 1].map(|at| sites[at].start(&list))).await;
        assert_serves(&nodes, &mut count).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_without_advertise_names_the_nat_as_a_cause() {
    let sites = Site::three(Protocol::Raft, true, false);
    let builder = sites[0].builder();
    let step = builder.spec.progress.subscribe();
    let mut start = Box::pin(builder.bootstrap(sites.iter().map(|site| &site.entry)));
    assert!(timeout(Duration::from_secs(5), &mut start).await.is_err());
    let step = step.borrow().clone();
    assert!(
        step.contains("behind a NAT") && step.contains("set `advertise`") && step.contains("db-1:7000"),
        "{step}"
    );
}
