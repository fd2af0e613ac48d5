//! Replicas whose state has become small take a snapshot unasked.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::groups::GroupSpec;
use synod::testing::Cluster;
use synod::{App, Client, Node, Protocol};
use synod_kit::until_async;

use crate::support::simulate;

/// Enough to be worth a snapshot.
const LARGE: usize = 4 << 20;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Padding {
    text: String,
    /// Right after a restart, that is how many commands the latest snapshot lacks.
    #[serde(skip)]
    applied: usize,
}

impl App for Padding {
    /// The new length.
    type Command = usize;
    /// The length, and `applied`.
    type Reply = (usize, usize);

    fn apply(&mut self, len: usize, _index: u64) -> (usize, usize) {
        (self.text, self.applied) = ("x".repeat(len), self.applied + 1);
        (len, 0)
    }

    fn query(&self, _: usize) -> Option<(usize, usize)> {
        Some((self.text.len(), self.applied))
    }
}

async fn clients(cluster: &Cluster<Padding>, at: usize) -> [Client<Padding>; 2] {
    [cluster.node(at).client(), cluster.node(at).groups().open("other").await.unwrap()]
}

/// Sets the length in both groups and waits. Then it restarts each node, and checks how many commands its replicas apply again.
/// So many nodes restart with the new program.
async fn check(
    (cluster, is_new): &mut (Cluster<Padding>, Arc<AtomicBool>),
    len: usize,
    replayed: usize,
    upgraded: usize,
) {
    for client in clients(cluster, 0).await {
        client.call(&len).await.unwrap();
    }
    // After a restart, the default group is busy with the catalog for a while.
    cluster.node(0).client().sleep(Duration::from_secs(30)).await;
    for at in 0..2 {
        cluster.crash(at);
        is_new.store(at < upgraded, Relaxed);
        cluster.restart(at).await.unwrap();
        // Until its own replica runs, the node lets another one answer.
        until_async(async || cluster.node(at).check_ready().await.is_ok()).await;
        for (client, group) in clients(cluster, at).await.iter().zip(["default", "other"]) {
            until_async(async || client.query_stale(&0).await.is_ok_and(|(found, _)| found == len)).await;
            assert_eq!(client.query_stale(&0).await, Ok((len, replayed)), "node {at}, {group} group");
        }
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn every_replica_replaces_a_large_snapshot_once_its_state_is_small_and_not_before() {
    let is_new = Arc::new(AtomicBool::new(false));
    let has_second_kind = Arc::clone(&is_new);
    let build = move |storage| {
        let builder = Node::builder(storage, Padding::default()).group_kind("padding", Padding::default);
        if has_second_kind.load(Relaxed) { builder.group_kind("new", Padding::default) } else { builder }
    };
    let cluster = simulate(2, build).await;
    let spec = GroupSpec::new("padding").protocol(Protocol::Paxos).replicas(2);
    cluster.node(0).groups().create("other", spec).await.unwrap();
    for client in clients(&cluster, 0).await {
        client.call(&LARGE).await.unwrap();
    }
    cluster.node(0).client().sleep(Duration::from_secs(1)).await;
    for id in [1, 2] {
        let report = cluster.remote().admin().snapshot(id).await.unwrap();
        assert!(report.groups == 1 && report.bytes.min(report.group_bytes) > LARGE as u64, "{report:?}");
    }
    let mut nodes = (cluster, is_new);
    check(&mut nodes, LARGE * 3 / 4, 1, 1).await;
    // During an upgrade, a snapshot of the new program could end the chance to roll back.
    check(&mut nodes, 7, 2, 2).await;
    check(&mut nodes, 8, 0, 2).await;
}
