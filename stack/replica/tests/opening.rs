//! Which starts go on, and which are refused.

use synod_replica::{OpenError, Start};
use synod_transport::ids::{ClusterId, Position};
use synod_transport::log::{Entry, EntryKind};
use synod_transport::replication::RestoreError;
use synod_transport::store::{Batch, HardState, LogStore as _};

use crate::common::disk::Image;
use crate::common::{ABC, World, assert_says, founders, others, scenarios};

scenarios!(
    the_founder_keeps_the_members_of_a_purged_log,
    an_edited_list_of_founders_changes_nothing,
    founders_wait_until_their_lists_agree,
    stores_that_do_not_belong_together_are_refused,
    a_crash_while_a_snapshot_is_installed_is_harmless,
    a_wiped_founder_neither_votes_nor_bootstraps_again,
    a_node_that_has_lost_entries_stays_refused,
    a_survivor_recovers_once,
    a_recovery_replaces_no_member_of_a_running_majority,
    an_interrupted_recovery_is_finished_by_any_start,
    a_recovery_needs_data_but_no_log,
    invalid_options_are_refused,
    a_node_whose_log_is_deleted_ends,
    the_first_format_opens,
    short_lived_processes_purge_their_log,
);

async fn the_founder_keeps_the_members_of_a_purged_log(world: &mut World) {
    world.bootstrap(&["a"]).await;
    world.grow("a", "b").await;
    world.grow("b", "c").await;
    world.write("a", 30).await;
    assert_eq!(world.crash("a").summary().configurations, []);
    assert_not_alone(world).await;
}

async fn an_edited_list_of_founders_changes_nothing(world: &mut World) {
    world.bootstrap(&ABC).await;
    world.write("a", 1).await;
    assert_eq!(world.crash("a").snapshot, None);
    assert_not_alone(world).await;
}

/// Restarts the first node as the only founder, cut off from the others.
async fn assert_not_alone(world: &mut World) {
    world.network().isolated.insert("a");
    world.open("a", founders(&["a"])).await.unwrap();
    assert_says(world.try_write("a").await, "no leader");
    world.write("b", 1).await;
    world.network().isolated.clear();
    world.verify(&ABC).await;
}

async fn founders_wait_until_their_lists_agree(world: &mut World) {
    world.open("a", founders(&ABC)).await.unwrap();
    world.open("b", founders(&["c", "b", "a"])).await.unwrap();
    world.until_problem("a", "\"c\" can't be reached").await;
    world.open("c", founders(&["b", "c"])).await.unwrap();
    world.until_problem("a", "\"c\" has another list").await;
    world.open("c", founders(&ABC)).await.unwrap();
    world.write("c", 1).await;
    world.verify(&ABC).await;
}

async fn stores_that_do_not_belong_together_are_refused(world: &mut World) {
    world.bootstrap(&["x"]).await;
    world.write("x", 30).await;
    let foreign = world.crash("x");
    world.acknowledged.clear();
    world.bootstrap(&["a"]).await;
    world.write("a", 10).await;
    let old = world.disks["a"].image().clone();
    world.write("a", 20).await;
    let (own, none) = (world.crash("a"), Image::default());
    for (log, snapshot, state, refusal) in [
        (&none, &none, &own, Some("the log ends at entry 0")),
        (&none, &own, &none, Some("the log ends at entry 0")),
        (&old, &own, &none, Some("the log ends at")),
        (&old, &old, &own, Some("the log ends at")),
        (&own, &none, &own, Some("the log is purged")),
        (&own, &old, &own, Some("the log is purged")),
        (&own, &foreign, &own, Some("but the snapshot doesn't")),
        (&own, &own, &old, None),
        (&own, &own, &none, None),
    ] {
        let image = Image { snapshot: snapshot.snapshot.clone(), state: state.state.clone(), ..log.clone() };
        let opened = world.open_on("a", image.clone(), founders(&["a"])).await;
        if let Some(refusal) = refusal {
            assert_says(opened, refusal);
            assert_eq!(world.crash("a"), image);
        } else {
            opened.unwrap();
            world.verify(&["a"]).await;
        }
    }
    world.is_paxos ^= true;
    assert!(matches!(world.open("a", Start::Join).await, Err(OpenError::Protocol(RestoreError::HardState))));
}

async fn a_crash_while_a_snapshot_is_installed_is_harmless(world: &mut World) {
    world.bootstrap(&["a"]).await;
    world.write("a", 20).await;
    let mut was_ahead = false;
    for writes in 2..5 {
        let image = Image { writes_left: Some(writes), ..Image::default() };
        world.open_on("b", image, Start::Join).await.unwrap();
        let id = world.node("a").add("b").await.unwrap();
        world.node("b").failed().await;
        let image = Image { writes_left: None, ..world.crash("b") };
        was_ahead |= image.snapshot.is_some() && image.summary().last() == Position::ZERO;
        world.open_on("b", image, Start::Join).await.unwrap();
        world.verify(&["b"]).await;
        world.node("a").remove(id).await.unwrap();
    }
    assert!(was_ahead);
}

async fn a_wiped_founder_neither_votes_nor_bootstraps_again(world: &mut World) {
    world.bootstrap(&ABC).await;
    let old = world.id("a");
    world.crash("c");
    world.write("a", 3).await;
    world.crash("b");
    world.open_on("a", Image::default(), founders(&ABC)).await.unwrap();
    world.open("c", founders(&ABC)).await.unwrap();
    assert_says(world.try_write("c").await, "has lost the stores of member 1");
    world.until_problem("a", "remove it, and add this node").await;
    world.open("b", founders(&ABC)).await.unwrap();
    world.leader(&["b", "c"]).await;
    assert_says(world.node("b").add("a").await, "remove it first");
    world.node("b").remove(old).await.unwrap();
    assert_eq!(world.node("b").add("a").await, Ok(4.into()));
    world.verify(&ABC).await;
}

async fn a_node_that_has_lost_entries_stays_refused(world: &mut World) {
    world.bootstrap(&ABC).await;
    let [follower, _] = others(world.leader(&ABC).await);
    let old = world.disks[follower].image().clone();
    world.write(follower, 3).await;
    world.verify(&ABC).await;
    let failure = world.open_on(follower, old, Start::Join).await.unwrap().failed().await;
    assert_says(Err::<(), _>(failure), "has lost entries");
    assert_says(world.open(follower, founders(&ABC)).await, "has lost entries");
}

async fn a_survivor_recovers_once(world: &mut World) {
    world.bootstrap(&ABC).await;
    world.write("a", 20).await;
    world.verify(&ABC).await;
    let lost = world.node("b").status().cluster.unwrap();
    world.crash("a");
    assert_says(world.open("b", Start::Recover(ClusterId(8))).await, &format!("belong to {lost:?}"));
    let cluster = world.open("b", Start::Recover(lost)).await.unwrap().status().cluster;
    world.write("b", 1).await;
    assert_says(world.node("b").add("c").await, "the data of another cluster");
    world.until_problem("c", "and not our member 2").await;
    world.grow("b", "a").await;
    world.grow("b", "c").await;
    assert_eq!(world.id("a"), 4.into());
    assert_eq!(world.open("b", Start::Recover(lost)).await.unwrap().status().cluster, cluster);
    world.write("b", 1).await;
    world.verify(&ABC).await;
}

async fn a_recovery_replaces_no_member_of_a_running_majority(world: &mut World) {
    world.bootstrap(&ABC).await;
    world.write("a", 3).await;
    let (start, backup) = (Start::Recover(world.node("a").status().cluster.unwrap()), world.crash("a"));
    world.leader(&["b", "c"]).await;
    world.write("b", 1).await;
    assert_says(world.open("a", start.clone()).await, "a majority of");
    assert_eq!(world.crash("a"), backup);
    world.verify(&["b", "c"]).await;

    // The others have lost their majority, although one of them may still believe that it leads.
    world.crash("c");
    world.open("a", start).await.unwrap().propose(vec![0; 8]).await.unwrap();
}

async fn an_interrupted_recovery_is_finished_by_any_start(world: &mut World) {
    world.bootstrap(&ABC).await;
    world.write("a", 13).await;
    world.verify(&ABC).await;
    let lost = world.node("a").status().cluster.unwrap();
    let [survivor, ..] = ABC.map(|it| world.crash(it));
    for writes in 1.. {
        let image = Image { writes_left: Some(writes), state: Default::default(), ..survivor.clone() };
        if world.open_on("a", image, Start::Recover(lost)).await.is_ok() {
            return assert!(writes > 3);
        }
        world.disks["a"].image().writes_left = None;
        assert_ne!(world.open("a", founders(&ABC)).await.unwrap().status().cluster, Some(lost));
        world.verify(&["a"]).await;
    }
}

async fn a_recovery_needs_data_but_no_log(world: &mut World) {
    world.bootstrap(&["a"]).await;
    world.write("a", 13).await;
    let start = Start::Recover(world.node("a").status().cluster.unwrap());
    let own = world.crash("a");
    assert_says(world.open_on("a", Image::default(), start.clone()).await, "nothing to recover");
    let state = Image { state: own.state.clone(), ..Image::default() };
    assert_says(world.open_on("a", state.clone(), start.clone()).await, "recover cluster 0");
    for (snapshot, start) in [(own.snapshot, start), (None, Start::Recover(ClusterId(0)))] {
        world.open_on("a", Image { snapshot, ..state.clone() }, start).await.unwrap();
        world.verify(&["a"]).await;
    }
    world.grow("a", "b").await;
    world.verify(&["b"]).await;
}

async fn invalid_options_are_refused(world: &mut World) {
    let many = (0..20).map(|it| format!("{it:200}")).chain(["a".to_owned()]);
    for (start, refusal) in [
        (founders(&[]), "lacks this node's address"),
        (founders(&["a", "b", "b"]), "\"b\" twice"),
        (founders(&["a", ""]), "1 to 255 bytes"),
        (Start::Bootstrap(many.collect()), "exceed 4000 bytes"),
        (Start::Adopt(vec![(1.into(), "a".to_owned())]), "the stores are empty"),
    ] {
        assert_says(world.open("a", start).await, refusal);
        assert_eq!(world.crash("a"), Image::default());
    }
}

async fn a_node_whose_log_is_deleted_ends(world: &mut World) {
    world.bootstrap(&["a"]).await;
    world.write("a", 1).await;
    world.disks["a"].image().log.clear();
    world.until_problem("a", "the log was deleted").await;
    assert_says(world.try_write("a").await, "the node has failed");
}

/// The stores of member 3 of cluster 6, which has the store 9, byte by byte.
async fn the_first_format_opens(world: &mut World) {
    let long = |it: u64| it.to_le_bytes().to_vec();
    let stamp = [long(6), long(9), vec![3, 0, 0, 0, 0xa0]].concat();
    let members = [long(4), vec![0, 1, 0, 0, 0], long(3), long(9), vec![1], vec![0; 7]].concat();
    let contacts = [vec![1, 0, 0, 0], long(3), long(9), vec![1, 0, 0, 0, b'a']].concat();
    let payload = [long(0), vec![1], long(6), members, contacts].concat().into();
    let append = &mut vec![Entry { position: Position::new(1, 1), kind: EntryKind::Configuration, payload }];
    let batch = Batch {
        id: 1.into(),
        truncate_from: None,
        append,
        hard_state: HardState::new(&stamp),
        purge_through: None,
    };
    world.disks.entry("a").or_default().open().0.submit(batch).unwrap();
    let status = world.open("a", Start::Join).await.unwrap().status();
    assert_eq!((status.cluster, status.id), (Some(ClusterId(6)), Some(3.into())));
    world.grow("a", "b").await;
    assert_eq!(world.id("b"), 4.into());
}

/// No process lives for the 8 commands after which a snapshot is due.
async fn short_lived_processes_purge_their_log(world: &mut World) {
    for _ in 0..5 {
        world.open("a", founders(&["a"])).await.unwrap();
        world.write("a", 3).await;
    }
    world.until(|| (world.disks["a"].image().summary().base > Position::ZERO).then_some(())).await;
}
