//! A node that has found out that it has lost data never takes part again.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use synod::transport::ids::NodeId;
use synod::{
    ChangeError, Consistency, DataDirectory, Node, Protocol, Registers, RegistersError, Replica, Start,
    StartError,
};
use tempfile::TempDir;

use super::{Sum, soon};
use crate::support::{SumNode, copy, private_addresses};

/// Three nodes, numbered from 1, that keep their addresses when they restart.
struct Cluster {
    data: TempDir,
    addresses: [SocketAddr; 3],
    protocol: Protocol,
}

impl Cluster {
    fn new(protocol: Protocol) -> Self {
        Self { data: tempfile::tempdir().unwrap(), addresses: private_addresses(), protocol }
    }

    fn dir(&self, name: &str) -> PathBuf {
        self.data.path().join(name)
    }

    async fn node(&self, number: usize, dir: &str) -> Result<SumNode, StartError> {
        let start = if number == 1 && !self.dir(dir).exists() {
            Start::Create
        } else {
            Start::join([self.addresses[0].to_string()])
        };
        let opening = Node::builder(self.dir(dir), Sum::default())
            .listen(self.addresses[number - 1])
            .options(|options| {
                options.protocol = self.protocol;
                // Node 1 stays the leader, so it remembers what the others have acknowledged.
                options.consensus.check_quorum = false;
                options.consensus.election_timeout = Duration::from_secs(if number == 1 { 1 } else { 600 });
            });
        soon(opening.start(start)).await
    }

    async fn registers(&self, number: u64, dir: &str) -> Result<Registers, RegistersError> {
        soon(Registers::open(self.dir(dir), number, self.addresses)).await
    }
}

async fn votes(node: &SumNode, id: u64) {
    soon(node.wait_for_members(|members| members.votes(NodeId::new(id)) && !members.is_joint())).await;
}

/// Node 2 is restored from a backup. It was started so many times since then. Only it and node 1 have the write, if there is one.
async fn restore_a_backup(protocol: Protocol, starts: usize, write: Option<u64>) {
    let cluster = Cluster::new(protocol);
    let a = cluster.node(1, "a").await.unwrap();
    let mut b = cluster.node(2, "b").await.unwrap();
    votes(&b, 2).await;
    let c = cluster.node(3, "c").await.unwrap();
    votes(&b, 3).await;
    votes(&c, 3).await;
    for start in 0..starts {
        b.stop().await;
        if start == 0 {
            copy(&cluster.dir("b"), &cluster.dir("backup"));
        }
        b = cluster.node(2, "b").await.unwrap();
    }
    c.stop().await;
    // This needs an answer from node 2.
    soon(a.read(Consistency::Linearizable, |_| ())).await.unwrap();
    if let Some(write) = write {
        assert_eq!(soon(a.client().call(&write)).await, Ok(write));
    }
    b.stop().await;

    let reason = match cluster.node(2, "backup").await {
        Ok(b) => soon(b.stopped()).await.unwrap(),
        Err(while_starting) => while_starting.to_string(),
    };
    assert!(reason.contains("has lost"), "{reason}");
    a.handle().stop().await;
    a.stopped().await;
    // Together with node 3, it would elect a leader without the write.
    for _ in 0..2 {
        let error = cluster.node(2, "backup").await.unwrap_err().to_string();
        assert!(error.contains("has lost entries") && error.contains("empty"), "{error}");
    }

    // The way back: a new member takes its place.
    let (a, c) = (cluster.node(1, "a").await.unwrap(), cluster.node(3, "c").await.unwrap());
    let new = cluster.node(2, "new").await.unwrap();
    votes(&a, 4).await;
    soon(a.wait_for_members(|members| members.is_retired(NodeId::new(2)))).await;
    assert_eq!(soon(new.client().call(&1)).await, Ok(write.unwrap_or(0) + 1));
    for node in [a, c, new] {
        node.handle().stop().await;
        node.stopped().await;
    }

    // As the only survivor, it could still become a new cluster.
    let service = Replica::new(Sum::default()).unwrap();
    DataDirectory::open(cluster.dir("backup")).unwrap().recover(service, cluster.addresses[0]).unwrap();
    let (remote, address) =
        (synod::Remote::connect([cluster.addresses[0].to_string()]), cluster.addresses[0].to_string());
    let (node, declared) =
        tokio::join!(cluster.node(1, "backup"), remote.declare_lost(&address, Duration::from_secs(60)));
    declared.unwrap();
    assert_eq!(soon(node.unwrap().client().call(&1)).await, Ok(1));
}

#[tokio::test]
async fn a_node_of_raft_that_has_lost_entries_never_votes_again() {
    restore_a_backup(Protocol::Raft, 1, Some(5)).await;
}

#[synod_slow::slow]
#[tokio::test]
async fn a_node_of_multi_paxos_that_has_lost_entries_never_votes_again() {
    restore_a_backup(Protocol::Paxos, 1, Some(5)).await;
}

/// No heartbeat reveals the loss, but the leader has met a later incarnation and refuses the connection.
#[synod_slow::slow]
#[tokio::test]
async fn neither_does_a_node_whose_backup_is_several_starts_old() {
    restore_a_backup(Protocol::Raft, 2, None).await;
}

#[synod_slow::slow]
#[tokio::test]
async fn a_wiped_node_of_registers_stays_out_when_its_witness_is_gone() {
    let cluster = Cluster::new(Protocol::Raft);
    let (one, two) = tokio::join!(cluster.registers(1, "1"), cluster.registers(2, "2"));
    let one = one.unwrap();
    one.set("key", "value").await.unwrap();
    two.unwrap().stop().await;
    assert!(matches!(cluster.registers(2, "wiped").await, Err(RegistersError::Lost)));
    one.stop().await;
    let again = Registers::join(cluster.dir("wiped"), 2, cluster.addresses[1], cluster.addresses).await;
    assert!(matches!(again, Err(RegistersError::Lost)), "{again:?}");

    // The verdict concerns that directory only.
    let (one, two) = tokio::join!(cluster.registers(1, "1"), cluster.registers(2, "2"));
    assert_eq!((one.is_ok(), two.unwrap().get("key").await), (true, Ok(Some("value".into()))));
}

#[synod_slow::slow]
#[tokio::test]
async fn a_wiped_node_of_registers_stops_for_good_when_its_witness_returns() {
    let cluster = Cluster::new(Protocol::Raft);
    let (one, two) = tokio::join!(cluster.registers(1, "1"), cluster.registers(2, "2"));
    // However short its run, a node that stops has stored whom it has met.
    one.unwrap().stop().await;
    two.unwrap().stop().await;
    let (two, three) = tokio::join!(cluster.registers(2, "wiped"), cluster.registers(3, "3"));
    let (two, one) = (two.unwrap(), cluster.registers(1, "1").await.unwrap());
    soon(async {
        while two.get("key").await != Err(ChangeError::Stopped) {
            tokio::task::yield_now().await;
        }
    })
    .await;
    for node in [one, two, three.unwrap()] {
        node.stop().await;
    }
    assert!(matches!(cluster.registers(2, "wiped").await, Err(RegistersError::Lost)));
}

#[synod_slow::slow]
#[tokio::test]
async fn intact_registers_survive_a_start_on_empty_directories() {
    let cluster = Cluster::new(Protocol::Raft);
    let start_both = async |one, two| {
        let (one, two) = tokio::join!(cluster.registers(1, one), cluster.registers(2, two));
        (one.unwrap(), two.unwrap())
    };
    let (one, two) = start_both("1", "2").await;
    one.set("key", "value").await.unwrap();
    tokio::join!(one.stop(), two.stop());

    let (one, two) = start_both("unmounted 1", "unmounted 2").await;
    one.stop().await;
    // Each refuses the other, and whoever hears of it first stops.
    match Registers::join(cluster.dir("1"), 1, cluster.addresses[0], cluster.addresses).await {
        Err(refused) => assert!(matches!(refused, RegistersError::Lost), "{refused}"),
        Ok(intact) => {
            soon(async { while let Err(ChangeError::Unknown) = two.get("key").await {} }).await;
            assert_eq!(two.get("key").await, Err(ChangeError::Stopped));
            intact.stop().await;
        }
    }
    two.stop().await;
    assert_eq!(start_both("1", "2").await.0.get("key").await, Ok(Some("value".into())));
}
