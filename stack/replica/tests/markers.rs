//! A service that is its own snapshot.

use synod_replica::{OpenError, Start};
use synod_transport::ids::LogIndex;

use crate::common::disk::Image;
use crate::common::load::{Load, pass};
use crate::common::{ABC, Address, World, assert_says, founders, others, run, scenarios};

scenarios!(
    markers_purge_the_log_and_outlast_a_power_loss_on_all_nodes,
    only_a_live_peer_gets_a_full_snapshot_and_both_sides_remove_it,
    a_received_snapshot_stays_until_the_restored_database_is_durable,
    a_database_that_is_missing_or_old_is_refused_until_it_is_back,
    the_option_is_switched_on_and_off,
    without_a_store_for_markers_or_a_whole_sync_snapshots_stay_full,
    a_transfer_that_does_not_fit_is_refused_with_its_sizes,
    a_transfer_that_stays_refused_does_not_hold_up_markers,
    a_lone_node_depends_on_backups_and_can_be_recovered,
);

fn empty() -> Image {
    Image { synced: Some(Default::default()), ..Image::default() }
}

/// Returns the leader.
async fn cluster(world: &mut World, list: &[Address]) -> Address {
    for address in list {
        world.open_on(address, empty(), crate::common::first_start(list)).await.unwrap();
    }
    world.write(list[0], 30).await;
    for address in list {
        until_marker(world, address, true).await;
    }
    world.leader(list).await
}

async fn until_marker(world: &World, address: Address, is_marker: bool) {
    let has_marker = || Some(world.disks[address].image().snapshot.as_ref()?.0.synced().is_some());
    world.until(|| has_marker().filter(|it| *it == is_marker)).await;
}

fn cut_power(world: &mut World, address: Address) -> Image {
    let image = world.crash(address);
    Image { state: image.synced.clone().unwrap(), ..image }
}

fn installed(world: &World, list: &[Address]) -> u64 {
    list.iter().map(|it| world.disks[it].image().installed).sum()
}

async fn markers_purge_the_log_and_outlast_a_power_loss_on_all_nodes(world: &mut World) {
    let leader = cluster(world, &ABC).await;
    assert_eq!(installed(world, &[leader]), 0);
    for (address, image) in ABC.map(|it| (it, cut_power(world, it))) {
        assert!(image.summary().base.index > LogIndex::ZERO);
        world.open_on(address, image, Start::Join).await.unwrap();
    }
    world.verify(&ABC).await;
}

async fn only_a_live_peer_gets_a_full_snapshot_and_both_sides_remove_it(world: &mut World) {
    let leader = cluster(world, &ABC).await;
    // A follower that lags now would get a full snapshot too.
    world.verify(&ABC).await;
    let (away, before) = (others(leader)[0], installed(world, &[leader]));
    let image = cut_power(world, away);
    world.write(leader, 40).await;
    pass(if world.is_blocking { 200 } else { 20_000 }).await;
    assert_eq!(installed(world, &[leader]), before);

    world.open_on(away, image, Start::Join).await.unwrap();
    world.verify(&[away]).await;
    assert_eq!(installed(world, &[leader]), before + 1);
    world.write(leader, 1).await;
    for address in [leader, away] {
        until_marker(world, address, true).await;
    }
    let image = cut_power(world, away);
    world.open_on(away, image, Start::Join).await.unwrap();
    world.verify(&ABC).await;
}

async fn a_received_snapshot_stays_until_the_restored_database_is_durable(world: &mut World) {
    let leader = cluster(world, &ABC).await;
    world.verify(&ABC).await;
    let away = others(leader)[0];
    // After these two snapshots, the receiver has no command to apply, neither before nor after the transfer.
    world.node(away).snapshot().await.unwrap();
    let image = cut_power(world, away);
    world.write(leader, 40).await;
    world.node(leader).snapshot().await.unwrap();
    world.open_on(away, Image { skips_syncs: true, ..image }, Start::Join).await.unwrap();
    world.verify(&[away]).await;
    pass(if world.is_blocking { 200 } else { 20_000 }).await;
    let image = cut_power(world, away);
    world.open_on(away, Image { skips_syncs: false, ..image }, Start::Join).await.unwrap();
    world.verify(&ABC).await;
    until_marker(world, away, true).await;
}

async fn a_database_that_is_missing_or_old_is_refused_until_it_is_back(world: &mut World) {
    cluster(world, &ABC).await;
    let old = world.disks["a"].image().state.clone();
    world.write("a", 30).await;
    // The marker then ends with an entry of the protocol, which the database never sees.
    world.node("a").transfer(None).await.unwrap();
    world.verify(&["a"]).await;
    world.node("a").snapshot().await.unwrap();
    let (cluster, image) = (world.node("a").status().cluster.unwrap(), cut_power(world, "a"));
    let peers = others("a").map(|it| (it, world.crash(it)));
    assert!(image.state.0 < image.snapshot.as_ref().unwrap().0.at.index);
    for (state, start) in
        [(Default::default(), Start::Join), (old.clone(), Start::Join), (old, Start::Recover(cluster))]
    {
        let damaged = Image { state, ..image.clone() };
        let refusal = world.open_on("a", damaged.clone(), start).await;
        assert!(matches!(refusal, Err(OpenError::StateBehind { .. })), "{refusal:?}");
        assert_says(refusal, "put its database back");
        assert_eq!(world.crash("a"), damaged);
    }
    for (address, image) in peers.into_iter().chain([("a", image)]) {
        world.open_on(address, image, Start::Join).await.unwrap();
    }
    world.verify(&ABC).await;
}

async fn the_option_is_switched_on_and_off(world: &mut World) {
    cluster(world, &ABC).await;
    let image = Image { synced: None, ..world.crash("b") };
    world.open_on("b", image, Start::Join).await.unwrap();
    until_marker(world, "b", false).await;
    // The snapshot is a copy of the state again.
    let image = Image { state: Default::default(), ..world.crash("b") };
    world.open_on("b", image, Start::Join).await.unwrap();
    world.verify(&["b"]).await;

    let image = Image { synced: Some(Default::default()), ..world.crash("b") };
    world.open_on("b", image, Start::Join).await.unwrap();
    until_marker(world, "b", true).await;
    let image = cut_power(world, "b");
    world.open_on("b", image, Start::Join).await.unwrap();
    world.verify(&ABC).await;
}

async fn without_a_store_for_markers_or_a_whole_sync_snapshots_stay_full(world: &mut World) {
    let images = [Image { refuses_markers: true, ..empty() }, Image { syncs_late: true, ..empty() }];
    for (address, image) in ["a", "b"].into_iter().zip(images) {
        world.open_on(address, image, founders(&["a", "b"])).await.unwrap();
    }
    world.write("a", 30).await;
    for address in ["a", "b"] {
        until_marker(world, address, false).await;
        let image = Image { state: Default::default(), ..world.crash(address) };
        assert!(image.summary().base.index > LogIndex::ZERO);
        world.open_on(address, image, Start::Join).await.unwrap();
    }
    world.verify(&["a", "b"]).await;
}

async fn a_transfer_that_does_not_fit_is_refused_with_its_sizes(world: &mut World) {
    cluster(world, &["a"]).await;
    let len = 8 * (world.disks["a"].image().state.1.len() as u64 + 1);
    world.disks["a"].image().free_bytes = Some(len);
    world.open_on("b", Image { free_bytes: Some(2 * len), ..empty() }, Start::Join).await.unwrap();
    world.node("a").add("b").await.unwrap();
    for (address, needed) in [("a", len), ("b", 2 * len)] {
        // A quarter of a small disk stays free.
        let sizes = format!("needs {needed} bytes, but this node's disk can spare only {}", needed / 4 * 3);
        world.until_problem(address, &sizes).await;
        assert_eq!(installed(world, &[address]), 0);
        world.disks[address].image().free_bytes = Some(needed * 4 / 3);
    }
    world.verify(&["b"]).await;
    world.until(|| ["a", "b"].iter().all(|it| world.node(it).status().problem.is_none()).then_some(())).await;
}

async fn a_transfer_that_stays_refused_does_not_hold_up_markers(world: &mut World) {
    cluster(world, &["a"]).await;
    world.disks["a"].image().free_bytes = Some(0);
    world.open_on("b", empty(), Start::Join).await.unwrap();
    world.node("a").add("b").await.unwrap();
    world.until_problem("a", "can spare only 0").await;
    let marked = |world: &World| world.disks["a"].image().snapshot.as_ref().unwrap().0.at.index;
    let before = marked(world);
    // The state is measured again in each pause, and a marker is due after eight commands.
    for pause_ms in [1500, 2500, 0] {
        world.write("a", 3).await;
        pass(pause_ms).await;
    }
    assert!(world.until(|| Some(marked(world)).filter(|it| *it != before)).await > before);
}

async fn a_lone_node_depends_on_backups_and_can_be_recovered(world: &mut World) {
    cluster(world, &["a"]).await;
    let status = world.node("a").status();
    assert!(status.depends_on_backups && status.problem.is_none());
    let image = cut_power(world, "a");
    world.open_on("a", image, Start::Recover(status.cluster.unwrap())).await.unwrap();
    world.write("a", 1).await;
    until_marker(world, "a", true).await;
    world.open_on("b", Image { free_bytes: Some(0), ..empty() }, Start::Join).await.unwrap();
    world.node("a").add("b").await.unwrap();
    world.until_problem("b", "can spare only 0").await;
    let depends = |world: &World| ["a", "b"].map(|it| world.node(it).status().depends_on_backups);
    assert_eq!(depends(world), [true, false]);
    world.disks["b"].image().free_bytes = None;
    world.verify(&["a", "b"]).await;
    world.until(|| (depends(world) == [false, false]).then_some(())).await;
}

/// Without the wait for the receiver, each marker would purge the entries after its snapshot.
#[synod_slow::slow]
#[test]
fn one_transfer_is_enough_under_load_on_a_slow_link() {
    for seed in 0..2 {
        run(seed, false, async |world| {
            cluster(world, &["a"]).await;
            world.network().one_way = std::time::Duration::from_millis(200);
            world.disks["a"].image().sync = std::time::Duration::from_millis(10);
            let load = Load::start(world, &["a"], 2, 8);
            world.open_on("b", empty(), Start::Join).await.unwrap();
            world.node("a").add("b").await.unwrap();
            world.until(|| (installed(world, &["b"]) > 0).then_some(())).await;
            let received = world.disks["a"].image().snapshot.clone().unwrap().0.at.index;
            world.until(|| (world.node("b").status().applied > received.plus(500)).then_some(())).await;
            load.end(world).await;
            assert_eq!([installed(world, &["a"]), installed(world, &["b"])], [1, 1]);
        });
    }
}

#[synod_slow::slow]
#[test]
fn a_snapshot_for_a_peer_that_has_died_is_removed() {
    run(0, false, async |world| {
        cluster(world, &["a"]).await;
        world.open_on("b", Image { free_bytes: Some(0), ..empty() }, Start::Join).await.unwrap();
        world.node("a").add("b").await.unwrap();
        until_marker(world, "a", false).await;
        pass(100_000).await;
        assert_eq!(installed(world, &["a"]), 1);
        world.crash("b");
        pass(31_000).await;
        assert!(world.disks["a"].image().snapshot.as_ref().unwrap().0.synced().is_some());
    });
}
