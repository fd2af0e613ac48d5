//! A transfer that is refused, stuck or slow costs the cluster nothing, and a requested snapshot doesn't end one that advances.

use std::time::Duration;

use synod_replica::Start;
use synod_transport::ids::LogIndex;
use tokio::time::timeout;

use crate::common::disk::Image;
use crate::common::load::{Load, pass};
use crate::common::{Address, World, run, scenarios};

scenarios!(
    a_refusing_receiver_is_named_and_holds_back_no_marker,
    a_stuck_transfer_gives_way_once_the_disk_is_down_to_its_reserve,
    a_stuck_transfer_of_a_snapshot_file_gives_way_too,
    a_stuck_transfer_delays_a_requested_snapshot_only_for_a_while,
    an_export_ends_on_a_full_disk_and_not_on_a_small_one,
    a_transfer_outlasts_frequent_snapshots_on_both_sides,
    a_due_snapshot_answers_a_request_that_waits_for_a_transfer,
    a_large_state_whose_sync_lags_is_seldom_written,
);

/// The numbers that "a" starts with. A snapshot of them takes several chunks.
const NUMBERS: u64 = 200_000;
/// The free space that a transfer leaves on a large disk.
const RESERVE: u64 = 128 << 20;

fn empty(uses_markers: bool) -> Image {
    Image { synced: uses_markers.then(Default::default), ..Image::default() }
}

/// Creates a cluster of "a", whose log is purged.
async fn sender(world: &mut World, uses_markers: bool) {
    let state = (LogIndex::ZERO, Vec::from_iter((0..NUMBERS).map(|it| it + (1 << 32))));
    world.open_on("a", Image { state, ..empty(uses_markers) }, Start::Create).await.unwrap();
    world.write("a", 10).await;
    world.node("a").snapshot().await.unwrap();
}

async fn add(world: &mut World, image: Image) {
    world.open_on("b", image, Start::Join).await.unwrap();
    world.node("a").add("b").await.unwrap();
}

/// Adds a receiver that never gets further than a part of the snapshot.
async fn add_stuck(world: &mut World, uses_markers: bool) {
    world.disks["a"].image().free_bytes = Some(1 << 40);
    add(world, Image { snapshot_room: Some(NUMBERS * 4), ..empty(uses_markers) }).await;
    world.until(|| (world.disks["b"].image().furthest_offset > 0).then_some(())).await;
    pass(200).await;
    world.write("a", 1).await;
    pass(200).await;
}

fn latest(world: &World, address: Address) -> LogIndex {
    world.disks[address].image().snapshot.as_ref().unwrap().0.at.index
}

/// Makes a snapshot due twice. Returns whether one was taken.
async fn write_and_see_snapshot(world: &mut World) -> bool {
    let before = latest(world, "a");
    world.write("a", 20).await;
    pass(300).await;
    latest(world, "a") > before
}

async fn until_healthy(world: &mut World) {
    world.verify(&["b"]).await;
    world.write("a", 1).await;
    world.until(|| ["a", "b"].iter().all(|it| world.node(it).status().problem.is_none()).then_some(())).await;
}

async fn a_refusing_receiver_is_named_and_holds_back_no_marker(world: &mut World) {
    sender(world, true).await;
    add(world, Image { free_bytes: Some(0), ..empty(true) }).await;
    world.until_problem("b", "can spare only 0").await;
    pass(31_000).await;
    world.until_problem("a", "node 2 doesn't accept this node's snapshot").await;
    assert!(write_and_see_snapshot(world).await);
    world.disks["b"].image().free_bytes = None;
    until_healthy(world).await;
}

async fn a_stuck_transfer_gives_way_once_the_disk_is_down_to_its_reserve(world: &mut World) {
    sender(world, true).await;
    add_stuck(world, true).await;
    world.disks["a"].image().free_bytes = Some(RESERVE + 1);
    assert!(!write_and_see_snapshot(world).await);

    world.disks["a"].image().free_bytes = Some(RESERVE);
    world.write("a", 1).await;
    world.until_problem("a", "writes need the rest of this node's disk").await;
    assert!(world.disks["a"].image().snapshot.as_ref().unwrap().0.synced().is_some());
    world.disks["a"].image().free_bytes = None;
    world.disks["b"].image().snapshot_room = None;
    until_healthy(world).await;
}

async fn a_stuck_transfer_of_a_snapshot_file_gives_way_too(world: &mut World) {
    sender(world, false).await;
    add_stuck(world, false).await;
    let next_len = world.disks["a"].image().snapshot.as_ref().unwrap().0.len;
    for (spare, gives_way) in [(1, false), (0, true)] {
        world.disks["a"].image().free_bytes = Some(RESERVE + next_len + spare);
        assert_eq!(write_and_see_snapshot(world).await, gives_way);
    }
}

async fn a_stuck_transfer_delays_a_requested_snapshot_only_for_a_while(world: &mut World) {
    sender(world, true).await;
    add_stuck(world, true).await;
    pass(31_000).await;
    let applied = world.node("a").status().applied;
    let taken = timeout(Duration::from_secs(20), world.node("a").snapshot()).await;
    assert!(taken.unwrap().unwrap() >= applied);
}

async fn an_export_ends_on_a_full_disk_and_not_on_a_small_one(world: &mut World) {
    sender(world, true).await;
    world.disks["a"].image().free_bytes = Some(0);
    add(world, empty(true)).await;
    world.until_problem("a", "writes need the rest of this node's disk").await;
    assert_eq!(world.disks["a"].image().installed, 0);
    world.disks["a"].image().free_bytes = Some(2 * 8 * NUMBERS);
    until_healthy(world).await;
}

async fn a_transfer_outlasts_frequent_snapshots_on_both_sides(world: &mut World) {
    for uses_markers in [true, false] {
        world.crash("b");
        world.acknowledged.clear();
        sender(world, uses_markers).await;
        add(world, empty(uses_markers)).await;
        world.verify(&["b"]).await;
        let image = world.crash("b");
        pass(if world.is_blocking { 0 } else { 1000 }).await;
        world.write("a", 20).await;
        world.node("a").snapshot().await.unwrap();

        // A transfer takes over a second.
        world.network().rate = Some(1 << 20);
        let chunk_time = Duration::from_millis(if world.is_blocking { 200 } else { 0 });
        world
            .open_on("b", Image { chunk_time, installed: 0, furthest_offset: 0, ..image }, Start::Join)
            .await
            .unwrap();
        let jobs = ["a", "b"].map(|it| world.node(it)).map(|node| {
            tokio::spawn(async move {
                loop {
                    pass(300).await;
                    // On threads, the call may time out.
                    drop(node.snapshot().await);
                }
            })
        });
        let goal = world.node("a").status().applied;
        for _ in 0..100 {
            if world.node("b").status().applied < goal {
                world.write("a", 1).await;
                pass(100).await;
            }
        }
        assert!(world.node("b").status().applied >= goal, "{:?}", world.node("b").status());
        jobs.iter().for_each(tokio::task::JoinHandle::abort);
        world.network().rate = None;
        world.verify(&["b"]).await;
    }
}

async fn a_due_snapshot_answers_a_request_that_waits_for_a_transfer(world: &mut World) {
    world.tune = Some(|it| (it.snapshot_after_bytes, it.timeout) = (1000, Duration::from_secs(60)));
    sender(world, false).await;
    add_stuck(world, false).await;
    // The receiver begins again with each snapshot, and so keeps advancing.
    let (applied, load) = (world.node("a").status().applied, Load::start(world, &["a"], 1, 100_000));
    let taken = timeout(Duration::from_secs(10), world.node("a").snapshot()).await;
    load.end(world).await;
    assert!(taken.unwrap().unwrap() >= applied);
}

async fn a_large_state_whose_sync_lags_is_seldom_written(world: &mut World) {
    world.tune = Some(|it| it.snapshot_after_bytes = 1000);
    sender(world, true).await;
    world.disks["a"].image().syncs_late = true;
    world.write("a", 40).await;
    pass(300).await;
    assert_eq!(world.disks["a"].image().installed, 1);
}

/// Gives the service and the snapshot store their own threads, which need real time.
fn use_threads(world: &mut World) {
    if !world.is_blocking {
        tokio::time::resume();
        world.tune = Some(|it| (it.simulation_seed, it.fast_service) = (None, false));
    }
}

#[synod_slow::slow]
#[test]
fn measuring_the_disk_leaves_time_for_the_transfer() {
    run(0, false, async |world| {
        use_threads(world);
        sender(world, true).await;
        world.disks["a"].image().chunk_time = Duration::from_millis(30);
        let load = Load::start(world, &["a"], 4, 8);
        add(world, empty(true)).await;
        world.until(|| (world.disks["b"].image().installed > 0).then_some(())).await;
        load.end(world).await;
        world.verify(&["b"]).await;
    });
}

/// An export that runs until a write fails.
async fn begin_endless_export(world: &mut World) {
    use_threads(world);
    sender(world, true).await;
    world.disks["a"].image().has_endless_export = true;
    add(world, empty(true)).await;
    world.until(|| world.disks["a"].image().is_exporting.then_some(())).await;
}

#[synod_slow::slow]
#[test]
fn a_stop_ends_an_export() {
    for (seed, is_blocking) in [(0, false), (1, false), (0, true), (1, true)] {
        run(seed, is_blocking, async |world| {
            begin_endless_export(world).await;
            let stopped = timeout(Duration::from_secs(20), world.node("a").stop()).await;
            let is_exporting = end_export(world);
            assert!(stopped.is_ok() && !is_exporting);
        });
    }
}

#[synod_slow::slow]
#[test]
fn an_export_goes_on_only_while_its_receiver_is_a_member() {
    for (seed, is_blocking) in [(0, false), (1, true)] {
        run(seed, is_blocking, async |world| {
            begin_endless_export(world).await;
            pass(32_000).await;
            let has_gone_on = world.disks["a"].image().exports == 1 && world.disks["a"].image().is_exporting;
            world.node("a").remove(world.id("b")).await.unwrap();
            pass(40_000).await;
            assert_eq!((has_gone_on, end_export(world)), (true, false));
            assert_eq!(world.node("a").status().problem, None);
        });
    }
}

/// Returns whether it was still running. A failing test would otherwise wait for it.
fn end_export(world: &World) -> bool {
    let mut image = world.disks["a"].image();
    image.has_endless_export = false;
    image.is_exporting
}
