//! Replicas and leaders find their places.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use synod::groups::{GroupError, Groups};
use synod::{MemoryStorage, Start};

use super::{all_grow_to, builder, cluster, cluster_with, create, eventually, name, settled_on};
use crate::compose::soon;
use crate::support::{assert_says, simulate};

/// Waits until each of these nodes really leads as many groups.
async fn evenly_led(groups: &Groups, count: usize, nodes: &[u64]) {
    eventually(async || {
        let mut leaders = Vec::new();
        for at in 0..count {
            leaders.push(groups.leader(&name(at)).await.unwrap());
        }
        nodes.iter().all(|node| leaders.iter().filter(|it| *it == node).count() == count / nodes.len())
    })
    .await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_new_node_is_filled_and_an_old_one_is_drained_under_load() {
    let cluster = cluster(3).await;
    let groups = cluster.remote().groups().with_timeout(Duration::from_secs(60));
    let clients = create(&groups, 12).await;
    let moves = async {
        let new = builder(MemoryStorage::new()).network(cluster.network(0).host()).listen("127.0.0.1:7004");
        let new = new.start(Start::join(["127.0.0.1:7001"])).await.unwrap();
        eventually(async || groups.nodes().await.unwrap().iter().all(|it| it.replicas == 9)).await;
        evenly_led(&groups, 12, &[1, 2, 3, 4]).await;
        groups.drain(1).await.unwrap();
        settled_on(&groups, |node| node != 1).await;
        evenly_led(&groups, 12, &[2, 3, 4]).await;
        // It returns to its groups under new member ids.
        groups.undrain(1).await.unwrap();
        evenly_led(&groups, 12, &[1, 2, 3, 4]).await;
        new.admin().remove(2).await.unwrap();
        settled_on(&groups, |node| node != 2).await;
        new
    };
    let (mut length, is_done) = (1, std::cell::Cell::new(false));
    let load = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(200));
        while !is_done.get() {
            length += 1;
            all_grow_to(&clients, length).await;
            ticks.tick().await;
        }
    };
    let (_new, ()) = tokio::join!(async { (moves.await, is_done.set(true)) }, load);
    all_grow_to(&clients, length + 1).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_drain_that_has_no_target_says_so_and_loses_nothing() {
    let cluster = cluster(3).await;
    let groups = cluster.remote().groups();
    let clients = create(&groups, 2).await;
    let failed = groups.drain(1).await.unwrap_err();
    assert!(
        matches!(&failed, GroupError::Unavailable(why) if why.contains("still has 2 replicas")),
        "{failed}"
    );
    assert_eq!(groups.create("meanwhile", "list").await.unwrap().replicas.len(), 2);
    groups.undrain(1).await.unwrap();
    settled_on(&groups, |_| true).await;
    all_grow_to(&clients, 2).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_removal_that_times_out_says_that_its_node_stays_draining() {
    let cluster = cluster(3).await;
    let groups = cluster.remote().groups();
    let clients = create(&groups, 2).await;
    let failed = cluster.remote().admin().remove(3).await.unwrap_err().to_string();
    assert!(failed.contains("node 3 stays draining") && failed.contains("`synodctl undrain 3`"), "{failed}");
    assert!(groups.nodes().await.unwrap()[2].is_draining);
    groups.undrain(3).await.unwrap();
    assert!(!groups.nodes().await.unwrap()[2].is_draining);

    let new = builder(MemoryStorage::new()).network(cluster.network(0).host()).listen("127.0.0.1:7004");
    let new = new.start(Start::join(["127.0.0.1:7001"])).await.unwrap();
    new.admin().remove(3).await.unwrap();
    all_grow_to(&clients, 2).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn the_replicas_of_a_dead_node_are_replaced_from_snapshots() {
    let mut cluster =
        cluster_with(4, |it| (it.replace_after, it.max_log_bytes) = (Duration::from_secs(10), 1)).await;
    let groups = cluster.remote().groups();
    let clients = create(&groups, 8).await;
    cluster.crash(1);
    all_grow_to(&clients, 2).await;
    settled_on(&groups, |node| node != 2).await;
    cluster.restart(1).await.unwrap();
    eventually(async || groups.nodes().await.unwrap().iter().all(|it| it.replicas == 6)).await;
    cluster.crash(0);
    all_grow_to(&clients, 3).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn each_node_in_turn_can_lose_its_disk() {
    let mut cluster = cluster(3).await;
    let groups = cluster.remote().groups();
    let clients = create(&groups, 4).await;
    for at in 0..3 {
        cluster.wipe(at);
        cluster.restart(at).await.unwrap();
        settled_on(&groups, |node| node > at as u64 + 1).await;
        all_grow_to(&clients, 2 + at).await;
    }
    eventually(async || groups.nodes().await.unwrap().len() == 3).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn groups_grow_with_the_cluster_and_survive_the_loss_of_a_zone() {
    static STARTS: AtomicUsize = AtomicUsize::new(0);
    let zone = |it: &mut synod::NodeOptions| {
        it.groups.zone = (STARTS.fetch_add(1, Ordering::Relaxed) / 2).to_string();
    };
    let cluster = simulate(1, move |it| builder(it).options(zone)).await;
    let groups = cluster.remote().groups();
    create(&groups, 4).await;
    let (mut nodes, hosts) = (Vec::new(), [(); 5].map(|()| cluster.network(0).host()));
    for (port, host) in (7002..).zip(&hosts) {
        let node = builder(MemoryStorage::new())
            .options(zone)
            .network(host.clone())
            .listen(format!("127.0.0.1:{port}"));
        nodes.push(soon(node.start(Start::join(["127.0.0.1:7001"]))).await.unwrap());
    }
    eventually(async || {
        let zones = |it: &synod::groups::GroupInfo| {
            BTreeSet::from_iter(it.replicas.iter().map(|it| (it.node.unwrap() - 1) / 2))
        };
        settled_on(&groups, |_| true).await.iter().all(|it| zones(it).len() == 3)
    })
    .await;
    cluster.network(0).isolate();
    hosts[0].isolate();
    let mut clients = Vec::new();
    for at in 0..4 {
        clients.push(nodes[4].groups().open(&name(at)).await.unwrap());
    }
    all_grow_to(&clients, 2).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn moves_to_a_node_that_dies_are_undone() {
    let cluster = cluster_with(3, |it| it.replace_after = Duration::from_secs(10)).await;
    let groups = cluster.remote().groups();
    let clients = create(&groups, 8).await;
    let (host, storage) = (cluster.network(0).host(), MemoryStorage::new());
    let new = builder(storage.clone()).network(host.clone()).listen("127.0.0.1:7004");
    let _new = new.start(Start::join(["127.0.0.1:7001"])).await.unwrap();
    storage.set_sync_time(Duration::from_secs(60));
    eventually(async || groups.nodes().await.unwrap()[3].replicas > 0).await;
    host.isolate();
    settled_on(&groups, |node| node != 4).await;
    all_grow_to(&clients, 2).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_with_a_full_disk_gives_up_its_leaderships() {
    let cluster = cluster(3).await;
    let groups = cluster.remote().groups();
    let clients = create(&groups, 6).await;
    cluster.storage(2).set_full(true);
    evenly_led(&groups, 6, &[1, 2]).await;
    all_grow_to(&clients, 2).await;
    cluster.storage(2).set_full(false);
    evenly_led(&groups, 6, &[1, 2, 3]).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_stopped_node_is_not_removed_while_a_group_needs_it() {
    let mut cluster = cluster(3).await;
    let (groups, admin) = (cluster.remote().groups(), cluster.remote().admin());
    let clients = create(&groups, 1).await;
    let alone = groups.create("alone", synod::groups::GroupSpec::new("list").replicas(1)).await.unwrap();
    let node = alone.replicas[0].node.unwrap();
    cluster.crash(usize::try_from(node).unwrap() - 1);
    assert_says(admin.remove(node).await.unwrap_err(), "the group \"alone\" needs node");
    groups.delete("alone").await.unwrap();
    admin.remove(node).await.unwrap();
    all_grow_to(&clients, 2).await;
}
