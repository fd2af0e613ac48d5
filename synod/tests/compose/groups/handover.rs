//! A node hands over its groups before it stops, and while its disk is full. Time is virtual.

use std::time::Duration;

use futures_util::future::join_all;
use synod::{CallError, Client};
use tokio::time::timeout;

use super::{builder, cluster, create, name};
use crate::compose::List;
use crate::support::{pass, simulate};

/// Half of the default election timeout.
const NO_ELECTION: Duration = Duration::from_millis(500);

/// Each group takes a command without waiting for a timeout.
async fn all_grow_at_once(clients: &[Client<List>], length: usize) {
    let calls = join_all(clients.iter().map(|it| it.call(&0)));
    assert_eq!(timeout(NO_ELECTION, calls).await.unwrap(), vec![Ok(length); clients.len()]);
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_that_stops_hands_over_its_groups_whether_they_sleep_or_not() {
    for (at, is_idle) in [(0, true), (1, true), (2, false)] {
        // With this delay, a closed connection starts no election.
        let build = |it| builder(it).options(|it| it.consensus.election_delay = Duration::from_secs(5));
        let cluster = simulate(3, build).await;
        let groups = cluster.remote().groups();
        let clients = create(&groups, 12).await;
        pass(Duration::from_secs(5)).await;
        let leaders = join_all((0..12).map(async |at| groups.leader(&name(at)).await.unwrap())).await;
        assert_eq!(leaders.iter().filter(|node| **node == at as u64 + 1).count(), 4);
        if is_idle {
            pass(Duration::from_secs(5)).await;
        }
        timeout(NO_ELECTION, cluster.node(at).stop()).await.unwrap();
        // The catalog still prefers the stopped node, but no group may try to return there.
        for length in 2..12 {
            all_grow_at_once(&clients, length).await;
            pass(Duration::from_millis(300)).await;
        }
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_without_a_successor_stops_at_once() {
    let mut cluster = cluster(3).await;
    create(&cluster.remote().groups(), 6).await;
    let leader = cluster.leader().await;
    (0..3).filter(|at| *at != leader).for_each(|at| cluster.crash(at));
    pass(Duration::from_millis(100)).await;
    timeout(Duration::from_millis(100), cluster.node(leader).stop()).await.unwrap();
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn no_write_fails_for_a_full_disk_until_no_replica_has_room() {
    let cluster = cluster(3).await;
    let clients = create(&cluster.remote().groups(), 6).await;
    let mut lengths = 2..;
    for at in [2, 1] {
        cluster.storage(at).set_full(true);
        for length in lengths.by_ref().take(20) {
            all_grow_at_once(&clients, length).await;
            pass(Duration::from_millis(300)).await;
        }
    }
    cluster.storage(0).set_full(true);
    pass(Duration::from_secs(3)).await;
    for client in &clients {
        assert_eq!(client.call(&0).await, Err(CallError::DiskFull("the disk is full on node 1".to_owned())));
    }
}

#[tokio::test(start_paused = true)]
async fn a_disk_without_room_for_the_snapshot_of_a_group_is_full() {
    // A `MemoryStorage` has `u64::MAX` bytes available, so this leaves 10,000 for snapshots.
    let build = |it| builder(it).options(|it| it.disk.reserve_bytes = Some(u64::MAX - 10_000));
    let cluster = simulate(1, build).await;
    let clients = create(&cluster.node(0).groups(), 2).await;
    for (calls, is_full) in [(1, false), (600, true)] {
        // Each call adds its number to the snapshot, and its reply to the session.
        assert!(join_all((0..calls).map(|_| clients[1].call(&u64::MAX))).await.iter().all(Result::is_ok));
        let report = cluster.node(0).admin().snapshot(1).await.unwrap();
        pass(Duration::from_secs(3)).await;
        assert_eq!(matches!(clients[0].call(&0).await, Err(CallError::DiskFull(_))), is_full, "{report:?}");
    }
}
