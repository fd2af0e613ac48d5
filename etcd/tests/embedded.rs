//! The store inside another application, and in a backup.
#![allow(clippy::unwrap_used, reason = "a mistake in a test is a panic")]

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::testing::{Cluster, MemoryNetwork};
use synod::{App, Consistency, Node, Queries, Role, Start};
use synod_etcd::{Command, Embed, Etcd, Options, Reply, Server, StartError, Store};

use crate::support::{Connection, all_keys_from, pass};

/// It has serde's snapshots, unlike [`Etcd`].
#[derive(Clone, Default, Serialize, Deserialize)]
struct Host<const HAS_QUERIES: bool>(Store);

impl<const HAS_QUERIES: bool> App for Host<HAS_QUERIES> {
    type Command = Command;
    type Reply = Reply;

    fn apply(&mut self, command: Command, index: u64) -> Reply {
        self.0.apply(command, index)
    }

    fn queries(queries: &mut Queries<Self>) {
        if HAS_QUERIES {
            synod_etcd::add_queries(queries);
        }
    }
}

impl<const HAS_QUERIES: bool> Embed for Host<HAS_QUERIES> {
    fn store(&self) -> &Store {
        &self.0
    }

    fn command(command: Command) -> Command {
        command
    }

    fn reply(reply: Reply) -> Option<Reply> {
        Some(reply)
    }
}

async fn connect<A: Embed>(node: &Node<synod::Replica<A>>) -> Connection {
    Connection::to(Arc::new(Server::start(node, Options::default()).await.unwrap()), Role::Admin).await
}

#[tokio::test(start_paused = true)]
async fn an_application_keeps_the_store_in_its_own_snapshots() {
    let mut cluster = Cluster::start(1, Host::<true>::default).await.unwrap();
    let etcd = connect(cluster.node(0)).await;
    etcd.put("a", "1").await;
    etcd.lease("b", 1, 5).await;
    cluster.node(0).admin().snapshot(1).await.unwrap();
    drop(etcd);
    cluster.restart(0).await.unwrap();
    let etcd = connect(cluster.node(0)).await;
    let value = cluster.node(0).read(Consistency::Linearizable, |it| it.0.get(b"a").map(<[u8]>::to_vec));
    assert_eq!(value.await, Ok(Some(b"1".to_vec())));
    pass(Duration::from_secs(6)).await;
    assert_eq!(etcd.watch(all_keys_from(1)).await.revisions_through(4).await, [2, 3, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_server_refuses_an_application_that_could_not_renew_leases() {
    let cluster = Cluster::start(1, Host::<false>::default).await.unwrap();
    let error = Server::start(cluster.node(0), Options::default()).await.unwrap_err();
    assert!(matches!(&error, StartError::Refused(why) if why.contains("App::queries")), "{error}");
}

#[tokio::test]
async fn a_restored_cluster_never_repeats_a_revision_and_ends_old_watches() {
    let directory = tempfile::tempdir().unwrap();
    let builder = |name| {
        Node::builder(directory.path().join(name), Etcd::default()).network(MemoryNetwork::new().host())
    };
    let (node, backup) =
        (builder("old").start(Start::Bootstrap).await.unwrap(), directory.path().join("backup"));
    let etcd = connect(&node).await;
    etcd.put("saved", "").await;
    node.admin().backup(&backup).await.unwrap();
    let mut lost = etcd.put("lost", "").await;
    for name in ["restored", "restored again"] {
        builder(name).restore(&backup).await.unwrap();
        let etcd = connect(&builder(name).start(Start::Existing).await.unwrap()).await;
        assert_eq!(etcd.count().await, 1);
        let (mut watch, revision) = (etcd.watch(all_keys_from(lost + 1)).await, etcd.put("new", "").await);
        assert!(revision > lost, "{revision} after {lost}");
        assert!(watch.next().await.unwrap().compact_revision > lost);
        lost = revision;
    }
}
