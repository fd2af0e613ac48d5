//! Nodes that fail, lose their disk or leave, and what the cluster remembers.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests may panic")]

use std::time::Duration;

use crate::nodes::Nodes;
use synod_kv::client::Client;
use synod_kv::config::Task;
use synod_kv::server::run;
use synod_kv::service::Expect;

#[synod_slow::slow]
#[tokio::test]
async fn every_node_can_be_replaced() {
    let mut nodes = Nodes::start(3).await;
    nodes.client().put("k", "v", Expect::Anything).await.unwrap();
    for old in 1..=3 {
        // The old node has failed.
        nodes.stop(old - 1);
        let new = nodes.add();
        nodes.admin().replace(old as u64, old as u64 + 3).await.unwrap();
        nodes.wait_for_value(new, "k", "v").await;
    }
    assert_eq!(nodes.members().await, [(4, true), (5, true), (6, true)]);
}

#[tokio::test]
async fn a_leader_can_hand_over_and_leave() {
    let nodes = Nodes::start(3).await;
    let admin = nodes.admin();
    let first = admin.overview().await.unwrap().leader;
    admin.transfer(None).await.unwrap();
    assert_ne!(first, admin.overview().await.unwrap().leader);
    admin.transfer(Some(first)).await.unwrap();
    admin.remove(first).await.unwrap();
    let rest: Vec<_> = (1..=3).filter(|id| *id != first).map(|id| (id, true)).collect();
    assert_eq!(nodes.members().await, rest);
    nodes.client().put("k", "v", Expect::Anything).await.unwrap();
}

#[synod_slow::slow]
#[tokio::test]
async fn a_removed_node_stops_and_cannot_return_by_accident() {
    let mut nodes = Nodes::start(3).await;
    nodes.admin().remove(3).await.unwrap();
    for _ in 0..2 {
        let why = nodes.failure(2).await;
        assert!(why.contains("node 3 was removed from the cluster"), "{why}");
        nodes.join(2);
    }
    assert_eq!(nodes.members().await, [(1, true), (2, true)]);
}

#[synod_slow::slow]
#[tokio::test]
async fn all_nodes_can_move_at_once() {
    let mut nodes = Nodes::start(3).await;
    nodes.client().put("k", "v", Expect::Anything).await.unwrap();
    (0..3).for_each(|node| nodes.stop(node));
    nodes.choose_addresses();
    (0..3).for_each(|node| nodes.join(node));
    assert_eq!(nodes.client().get("k").await.unwrap().unwrap().value, "v");
    assert_eq!(nodes.members().await, [(1, true), (2, true), (3, true)]);
}

/// The others still need the writes that a node without its disk has forgotten.
#[synod_slow::slow]
#[tokio::test]
async fn a_wiped_disk_loses_no_acknowledged_write() {
    let mut nodes = Nodes::start(3).await;
    nodes.stop(2);
    nodes.client().put("k", "v", Expect::Anything).await.unwrap();
    nodes.stop(0);
    nodes.stop(1);
    std::fs::remove_dir_all(nodes.data(0)).unwrap();
    let wiped = run(Task::Run(nodes.config(0)), std::future::pending()).await.unwrap_err().to_string();
    assert!(wiped.contains("has lost its disk"), "{wiped}");

    // Nodes 1 and 3 would be a majority, but neither has the write.
    nodes.restart(2);
    nodes.join(0);
    let early = Client::new(nodes.all(), Duration::from_secs(3)).get("k").await;
    assert!(early.is_err(), "{early:?}");

    nodes.restart(1);
    nodes.admin().replace(1, 4).await.unwrap();
    assert_eq!(nodes.client().get("k").await.unwrap().unwrap().value, "v");
    assert_eq!(nodes.members().await, [(2, true), (3, true), (4, true)]);
}

#[synod_slow::slow]
#[tokio::test]
async fn one_node_can_continue_after_all_others_are_lost() {
    let mut nodes = Nodes::start(3).await;
    let version = nodes.client().put("k", "v", Expect::Anything).await.unwrap();
    nodes.wait_for_value(1, "k", "v").await;
    (0..3).for_each(|node| nodes.stop(node));
    run(Task::Recover(nodes.config(1)), std::future::pending()).await.unwrap();
    std::fs::remove_dir_all(nodes.data(0)).unwrap();
    nodes.run(1, Task::Run(nodes.config(1)));
    nodes.join(0);
    let mut client = nodes.client();
    assert_eq!(client.get("k").await.unwrap().unwrap().value, "v");
    nodes.admin().promote(4).await.unwrap();
    assert_eq!(nodes.members().await, [(2, true), (4, true)], "no number is used again");
    let later = client.put("k", "w", Expect::Version(version)).await.unwrap();
    assert!(later > 1_000_000_000_000_000, "no index is ever used again: {later}");
}
