//! The routes of a node that hasn't started yet.

use std::time::Duration;

use axum::Router;
use synod::testing::MemoryNetwork;
use synod::{MemoryStorage, Node, NodeBuilder, Start};

use super::{Sum, get, pass};

const PEERS: [&str; 2] = ["127.0.0.1:7001", "127.0.0.1:7002"];

fn builder(network: &MemoryNetwork, storage: &MemoryStorage, address: &str) -> NodeBuilder<Sum> {
    Node::builder(storage.clone(), Sum::default()).network(network.clone()).listen(address)
}

/// The node is live, and says in the probe and on the page what it waits for.
async fn assert_waits_for(router: &Router, expected: &str) {
    pass(Duration::from_secs(5)).await;
    assert_eq!(get(router, "/livez").await, (200, "ok\n".to_owned()));
    for (path, status) in [("/readyz", 503), ("/", 200)] {
        let (found, body) = get(router, path).await;
        assert!(
            found == status && body.contains("the node is starting") && body.contains(expected),
            "{body}"
        );
    }
    assert!(get(router, "/metrics").await.1.contains("\nsynod_starting 1\n"));
}

#[tokio::test(start_paused = true)]
async fn the_routes_follow_a_node_through_its_bootstrap_and_its_repair() {
    let (network, storages) = (MemoryNetwork::seeded(1), [MemoryStorage::new(), MemoryStorage::new()]);
    let first = builder(&network, &storages[0], PEERS[0]);
    let (router, first) = (first.http_router(), tokio::spawn(first.bootstrap(PEERS)));
    assert_waits_for(&router, PEERS[1]).await;

    let second = builder(&network.host(), &storages[1], PEERS[1]).bootstrap(PEERS).await.unwrap();
    let first = first.await.unwrap().unwrap();
    assert_eq!(get(&router, "/readyz").await, (200, "ok\n".to_owned()));
    assert!(get(&router, "/metrics").await.1.contains("\nsynod_starting 0\n"));
    tokio::join!(first.stop(), second.stop());
    assert_eq!(get(&router, "/livez").await, (503, "the node has stopped\n".to_owned()));

    storages[0].set_log_damaged(true);
    let damaged = builder(&network, &storages[0], PEERS[0]);
    let (router, damaged) = (damaged.http_router(), tokio::spawn(damaged.bootstrap(PEERS)));
    assert_waits_for(&router, "no quorum of intact nodes is reachable").await;
    damaged.abort();
    assert!(damaged.await.is_err());
    assert_eq!(get(&router, "/livez").await, (503, "the start of the node was abandoned\n".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_joiner_says_whom_it_cannot_reach_and_a_failed_start_is_not_live() {
    let network = MemoryNetwork::seeded(1);
    let joiner = builder(&network, &MemoryStorage::new(), PEERS[0]);
    let router = joiner.http_router();
    let _joiner = tokio::spawn(joiner.start(Start::join([PEERS[1]])));
    assert_waits_for(&router, PEERS[1]).await;

    let empty = builder(&network, &MemoryStorage::new(), PEERS[1]);
    let router = empty.http_router();
    let error = empty.start(Start::Existing).await.unwrap_err();
    assert_eq!(get(&router, "/livez").await, (503, format!("the node has failed to start: {error}\n")));
}
