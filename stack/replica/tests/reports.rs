//! Situations that users of other consensus libraries have reported, and everyday operations around them.
//! They run with both protocols and the default timeouts, in virtual time.

use std::time::Duration;

use synod_replica::Start;
use synod_transport::ids::NodeId;
use tokio::time::{Instant, timeout};

use crate::common::disk::{Disk, Image, Journal};
use crate::common::load::pass;
use crate::common::{ABC, Address, World, assert_says, founders, others, with_both_protocols};

/// <https://github.com/databendlabs/openraft/issues/1535>
#[test]
fn every_node_always_starts_with_the_whole_list() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        world.write("a", 3).await;
        let (id, list) = (world.id("a"), founders(&["a", "b", "c", "d"]));
        world.open_with_defaults("b", list.clone()).await;
        world.open_with_defaults("c", list.clone()).await;
        for address in ["a", "d"] {
            open_on(world, address, Image::default(), list.clone()).await;
        }
        world.until_problem("a", "remove it, and add this node").await;
        world.node("b").remove(id).await.unwrap();
        for address in ["a", "d"] {
            let node = world.node("b");
            node.promote(node.add(address).await.unwrap()).await.unwrap();
        }
        world.verify(&["a", "b", "c", "d"]).await;
    });
}

/// <https://github.com/databendlabs/openraft/issues/918>
#[test]
fn two_members_get_each_others_addresses() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &["a", "b", "c", "d", "e"]).await;
        world.write("a", 3).await;
        let (ids, d, e) = ([world.id("d"), world.id("e")], world.crash("d"), world.crash("e"));
        open_on(world, "d", e, Start::Join).await;
        open_on(world, "e", d, Start::Join).await;
        world.until_problem("d", "is listed at \"e\"").await;
        assert_eq!([world.node("a").add("e").await, world.node("a").add("d").await], ids.map(Ok));
        world.verify(&["c", "d", "e"]).await;
        world.crash("a");
        world.crash("b");
        world.write("d", 1).await;
    });
}

/// <https://github.com/rqlite/rqlite/issues/897>
#[test]
fn all_addresses_change_and_the_cluster_is_recovered() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        world.write("a", 3).await;
        let moved = ["x", "y", "z"];
        for (address, image) in moved.into_iter().zip(ABC.map(|it| world.crash(it))) {
            open_on(world, address, image, founders(&moved)).await;
        }
        let best = moved.into_iter().max_by_key(|it| world.node(it).status().last).unwrap();
        assert_says(world.try_write("x").await, "nothing was done");
        world.open_with_defaults(best, recovery(world, best)).await;
        world.verify(&[best]).await;
    });
}

/// <https://github.com/moby/swarmkit/pull/547>
#[test]
fn a_member_returns_to_a_leader_that_it_has_never_heard_of() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        world.crash("c");
        for address in ["d", "e"] {
            let id = join(world, "a", address).await;
            world.node("a").promote(id).await.unwrap();
        }
        world.write("d", 3).await;
        world.crash("a");
        world.crash("b");
        world.open_with_defaults("c", founders(&ABC)).await;
        world.write("c", 1).await;
        world.verify(&["c", "d", "e"]).await;
    });
}

/// <https://github.com/tikv/raft-rs/issues/472>. Snapshots are more frequent than by default.
#[test]
fn the_snapshot_is_older_than_the_new_member() {
    with_both_protocols(false, async |world| {
        world.bootstrap(&["a"]).await;
        world.write("a", 20).await;
        assert!(world.disks["a"].image().summary().base.index.get() > 0);
        join(world, "a", "b").await;
        world.verify(&["b"]).await;
    });
}

/// <https://github.com/databendlabs/openraft/issues/846>
#[test]
fn several_nodes_are_added_and_promoted_at_once() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &["a"]).await;
        world.write("a", 100).await;
        for address in ["b", "c", "d"] {
            world.open_with_defaults(address, Start::Join).await;
        }
        let node = world.node("a");
        let enrol = async |address| node.promote(node.add(address).await.unwrap()).await.unwrap();
        tokio::join!(enrol("b"), enrol("c"), enrol("d"), enrol("b"));
        assert_eq!(node.members().await.unwrap().len(), 4);
        world.crash("a");
        world.verify(&["b", "c", "d"]).await;
    });
}

/// <https://github.com/hashicorp/raft/issues/235>
#[test]
fn a_member_that_was_removed_while_down_returns() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        let id = world.id("c");
        world.crash("c");
        world.node("a").remove(id).await.unwrap();
        let term = world.node("a").status().last.term;
        world.open_with_defaults("c", founders(&ABC)).await;
        assert_says(world.try_write("c").await, "was removed");
        assert_eq!(world.node("a").status().last.term, term);
        assert_ne!(join(world, "a", "c").await, id);
        world.verify(&ABC).await;
    });
}

/// <https://github.com/databendlabs/openraft/issues/911>
#[test]
fn a_removed_learner_is_told_and_then_left_alone() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &["a"]).await;
        let id = join(world, "a", "b").await;
        world.verify(&["b"]).await;
        world.node("a").remove(id).await.unwrap();
        world.until_problem("b", "was removed").await;
        world.node("b").stop().await;
        world.network().tap = Some(Vec::new());
        pass(5000).await;
        assert_eq!(world.network().tap, Some(Vec::new()));
    });
}

/// <https://github.com/databendlabs/openraft/pull/951>
#[test]
fn catching_up_stays_within_the_request_limit() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &["a"]).await;
        for _ in 0..40 {
            world.node("a").propose(vec![0; 65_500]).await.unwrap();
        }
        world.network().tap = Some(Vec::new());
        let id = join(world, "a", "b").await;
        world.node("a").promote(id).await.unwrap();
        let longest = world.network().tap.take().unwrap().iter().map(bytes::Bytes::len).max().unwrap();
        assert!((65_500..=(1 << 20) + 1024).contains(&longest), "{longest}");
    });
}

/// <https://github.com/openziti/ziti/pull/3850>
#[test]
fn two_survivors_recover_and_the_setting_stays() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        world.write("a", 3).await;
        world.verify(&ABC).await;
        let start = recovery(world, "a");
        world.crash("b");
        for address in ["a", "b"] {
            world.open_with_defaults(address, start.clone()).await;
        }
        for address in ["b", "c"] {
            assert_says(world.node("a").add(address).await, "another cluster");
            let id = join(world, "a", address).await;
            world.node("a").promote(id).await.unwrap();
        }
        for address in ABC {
            world.open_with_defaults(address, start.clone()).await;
            world.write(address, 1).await;
        }
        world.verify(&ABC).await;
    });
}

#[test]
fn a_trial_recovery_leaves_the_running_cluster_alone() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        world.write("a", 3).await;
        let copy = world.disks["a"].image().clone();
        open_on(world, "x", copy, recovery(world, "a")).await;
        world.node("x").propose(vec![0; 8]).await.unwrap();
        pass(5000).await;
        world.try_write("b").await.unwrap();
        world.verify(&ABC).await;
    });
}

/// <https://github.com/tidwall/summitdb/issues/5>
#[test]
fn writes_get_true_answers_when_the_leader_is_cut_off() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        for is_forwarded in [false, true] {
            let leader = world.leader(&ABC).await;
            world.network().isolated.insert(leader);
            world.try_write(if is_forwarded { others(leader)[0] } else { leader }).await.unwrap_err();
            world.write(others(leader)[0], 1).await;
            world.network().isolated.clear();
            world.verify(&ABC).await;
        }
    });
}

#[test]
fn a_read_outlasts_a_hanging_leader() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        let leader = world.leader(&ABC).await;
        world.network().isolated.insert(leader);
        world.node(others(leader)[0]).read(Journal::numbers).await.unwrap();
    });
}

/// <https://github.com/restatedev/restate/pull/5191>
#[test]
fn a_waiting_a_refused_and_a_failed_node_release_their_stores() {
    with_both_protocols(false, async |world| {
        world.open_with_defaults("a", founders(&ABC)).await;
        world.node("a").stop().await;
        assert!(!world.disks["a"].is_open());
        world.open("b", founders(&["a"])).await.unwrap_err();
        assert!(!world.disks["b"].is_open());
        bootstrap(world, &["c"]).await;
        world.disks["c"].image().writes_left = Some(0);
        world.try_write("c").await.unwrap_err();
        world.node("c").stop().await;
        assert!(!world.disks["c"].is_open());
    });
}

#[test]
fn each_node_removes_itself_until_one_is_left() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        let leader = world.leader(&ABC).await;
        let [follower, last] = others(leader);
        for address in [follower, leader] {
            world.node(address).remove(world.id(address)).await.unwrap();
            world.node(address).stop().await;
        }
        world.try_write(last).await.unwrap();
    });
}

#[test]
fn a_cancelled_removal_can_be_repeated() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        for delay_ms in 0..12 {
            let (id, node) = (join(world, "a", "d").await, world.node("a"));
            node.promote(id).await.unwrap();
            let _cancelled = timeout(Duration::from_millis(delay_ms), node.remove(id)).await;
            node.remove(id).await.unwrap();
            assert_eq!(node.members().await.unwrap().len(), 3);
        }
    });
}

#[test]
fn all_services_stall_and_return() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        for address in ABC {
            world.disks[address].image().is_stalled = true;
        }
        world.try_write("a").await.unwrap_err();
        for address in ABC {
            world.disks[address].image().is_stalled = false;
        }
        world.write("a", 1).await;
        world.verify(&ABC).await;
    });
}

#[test]
fn a_founder_restarts_at_any_moment_of_the_bootstrap() {
    with_both_protocols(false, async |world| {
        for (delay_ms, victim) in (0..8).flat_map(|it| [(it, "a"), (it, "b")]) {
            for address in ABC {
                world.crash(address);
            }
            for address in ABC {
                open_on(world, address, Image::default(), founders(&ABC)).await;
            }
            pass(delay_ms).await;
            world.open_with_defaults(victim, founders(&ABC)).await;
            world.leader(&ABC).await;
        }
    });
}

#[test]
fn two_hanging_voters_of_five_are_removed() {
    with_both_protocols(false, async |world| {
        let all = ["a", "b", "c", "d", "e"];
        bootstrap(world, &all).await;
        world.network().isolated.extend(["a", "b"]);
        world.leader(&all[2..]).await;
        for address in ["b", "a"] {
            world.node("e").remove(world.id(address)).await.unwrap();
        }
    });
}

/// <https://github.com/moby/swarmkit/issues/1148>
#[test]
fn a_copy_of_the_only_voter_leaves_its_learner_alone() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &["a"]).await;
        join(world, "a", "b").await;
        world.write("b", 2).await;
        let copy = world.disks["a"].image().clone();
        assert_says(world.open_on("x", copy, Start::Join).await, "the only voter is listed at");
        world.write("a", 1).await;
        world.write("b", 1).await;
        world.verify(&["a", "b"]).await;
    });
}

#[test]
fn a_founder_listed_by_a_later_node_gets_advice() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        world.open_with_defaults("d", founders(&["a", "b", "c", "d"])).await;
        assert_says(world.try_write("d").await, "add");
    });
}

#[test]
fn a_hanging_leader_is_removed_in_one_call() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        let leader = world.leader(&ABC).await;
        world.network().isolated.insert(leader);
        world.node(others(leader)[0]).remove(world.id(leader)).await.unwrap();
    });
}

/// <https://github.com/lni/dragonboat/issues/373>
#[synod_slow::slow]
#[test]
fn a_new_node_restarts_at_any_moment_of_its_join() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        for delay_ms in 0..20 {
            open_on(world, "d", Image::default(), Start::Join).await;
            let node = world.node("a");
            let enrol = async || node.promote(node.add("d").await?).await;
            let _interrupted = tokio::join!(enrol(), async {
                pass(delay_ms).await;
                world.open_with_defaults("d", Start::Join).await;
            });
            assert_eq!(enrol().await, Ok(()), "after {delay_ms} ms");
            node.remove(world.id("d")).await.unwrap();
        }
    });
}

#[test]
fn a_refused_survivor_shows_the_cluster_to_recover() {
    with_both_protocols(false, async |world| {
        world.bootstrap(&ABC).await;
        world.write("a", 20).await;
        let cluster = world.node("a").status().cluster.unwrap();
        let image = Image { log: Vec::new(), ..world.crash("a") };
        assert_says(world.open_on("a", image, Start::Join).await, &format!("{cluster:?}"));
    });
}

#[test]
fn a_stalled_learner_is_not_promoted() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &["a"]).await;
        let id = join(world, "a", "b").await;
        world.disks["b"].image().is_stalled = true;
        world.write("a", 3).await;
        world.until_problem("b", "the database is down").await;
        assert_says(world.node("a").promote(id).await, "the database is down");
    });
}

#[test]
fn a_write_after_a_quick_restart_of_the_leader_succeeds() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        let leader = world.leader(&ABC).await;
        world.open_with_defaults(leader, Start::Join).await;
        pass(300).await;
        world.try_write(others(leader)[0]).await.unwrap();
    });
}

#[test]
fn all_addresses_change_and_the_status_says_so() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        let moved = ["x", "y", "z"];
        for (address, image) in moved.into_iter().zip(ABC.map(|it| world.crash(it))) {
            open_on(world, address, image, founders(&moved)).await;
        }
        assert_says(world.try_write("x").await, "is listed at");
    });
}

#[test]
fn deploys_under_load_fail_no_write() {
    with_both_protocols(false, async |world| {
        bootstrap(world, &ABC).await;
        for deploy in 0..10 {
            let leader = world.leader(&ABC).await;
            let (node, begun) = (world.node(leader), Instant::now());
            tokio::join!(
                async {
                    pass(deploy).await;
                    node.stop().await;
                },
                async {
                    for _ in 0..12 {
                        assert_eq!(world.try_write(others(leader)[0]).await, Ok(()), "deploy {deploy}");
                    }
                }
            );
            assert!(begun.elapsed() < Duration::from_secs(1), "deploy {deploy}: {:?}", begun.elapsed());
            world.open_with_defaults(leader, founders(&ABC)).await;
            pass(500).await;
        }
        world.verify(&ABC).await;
    });
}

async fn bootstrap(world: &mut World, list: &[Address]) {
    for address in list {
        world.open_with_defaults(address, crate::common::first_start(list)).await;
    }
    world.leader(list).await;
}

/// Adds an empty node as a learner, without repeating the call.
async fn join(world: &mut World, via: Address, address: Address) -> NodeId {
    open_on(world, address, Image::default(), Start::Join).await;
    world.node(via).add(address).await.unwrap()
}

async fn open_on(world: &mut World, address: Address, image: Image, start: Start) {
    world.disks.insert(address, Disk::with(image));
    world.open_with_defaults(address, start).await;
}

fn recovery(world: &World, survivor: Address) -> Start {
    Start::Recover(world.node(survivor).status().cluster.unwrap())
}
