//! Changes of the leader that went wrong for users of other consensus libraries. They run with both protocols
//! and the default options, in virtual time.

use std::sync::Arc;
use std::time::Duration;

use synod_replica::{CallError, Replica, Start};
use synod_transport::ids::NodeId;
use tokio::time::{Instant, timeout};

use crate::common::disk::Journal;
use crate::common::load::{Load, pass};
use crate::common::node::Node;
use crate::common::{ABC, Address, World, founders, others, with_both_protocols};

const FIVE: [Address; 5] = ["a", "b", "c", "d", "e"];

/// Whatever takes less has waited for no election timeout.
const PROMPT_MS: u64 = 700;
const PROMPT: Duration = Duration::from_millis(PROMPT_MS);

/// <https://github.com/etcd-io/etcd/issues/15702>
#[synod_slow::slow]
#[test]
fn a_whole_cluster_stops_promptly_in_any_order() {
    with_both_protocols(false, async |world| {
        for turn in 0..3 {
            let leader = start(world, &ABC).await;
            let mut order = others(leader).to_vec();
            order.insert(turn, leader);
            for address in order {
                promptly(&format!("the leader stops in turn {turn}"), world.node(address).stop()).await;
                world.crash(address);
            }
        }
    });
}

/// <https://github.com/etcd-io/etcd/issues/15702>
#[synod_slow::slow]
#[test]
fn a_leader_stops_although_all_followers_hang() {
    with_both_protocols(false, async |world| {
        let leader = start(world, &ABC).await;
        world.network().isolated.extend(others(leader));
        let node = world.node(leader);
        let stop = timeout(Duration::from_secs(4), node.stop());
        tokio::join!(world.try_write(leader), stop).1.unwrap();
        assert!(!world.disks[leader].is_open());
    });
}

/// <https://github.com/canonical/go-dqlite/pull/118>
#[synod_slow::slow]
#[test]
fn the_only_voter_stops_without_waiting_for_its_learner() {
    with_both_protocols(false, async |world| {
        start(world, &["a"]).await;
        let id = join(world, "a", "b").await;
        world.verify(&["b"]).await;
        promptly("the stop", world.node("a").stop()).await;
        pass(3000).await;
        assert_ne!(world.node("b").status().leader, Some(id));
    });
}

/// <https://github.com/baidu/braft/issues/264>
#[synod_slow::slow]
#[test]
fn a_stopping_leader_passes_over_a_follower_that_has_just_died() {
    with_both_protocols(false, async |world| {
        for victim in 0..4 {
            let (leader, followers) = start_five(world).await;
            world.crash(followers[victim]);
            stop_and_write(world, leader, followers[(victim + 1) % 4]).await;
        }
    });
}

/// <https://github.com/databendlabs/openraft/issues/2088>
#[synod_slow::slow]
#[test]
fn a_stopping_leader_passes_over_a_follower_that_has_missed_heartbeats() {
    with_both_protocols(false, async |world| {
        for victim in 0..4 {
            let (leader, followers) = start_five(world).await;
            world.network().isolated.insert(followers[victim]);
            pass(500).await;
            stop_and_write(world, leader, followers[(victim + 1) % 4]).await;
            world.network().isolated.clear();
        }
    });
}

/// A deploy of five nodes may replace two at a time.
#[synod_slow::slow]
#[test]
fn the_leader_and_a_follower_stop_at_about_the_same_time() {
    with_both_protocols(false, async |world| {
        for (victim, delay_ms) in (0..4).flat_map(|it| [0, 2, 4, 8].map(|delay_ms| (it, delay_ms))) {
            let (leader, followers) = start_five(world).await;
            let follower = world.node(followers[victim]);
            tokio::join!(stop_and_write(world, leader, followers[(victim + 1) % 4]), async {
                pass(delay_ms).await;
                follower.stop().await;
            });
        }
    });
}

/// <https://github.com/rqlite/rqlite/issues/1132>
#[synod_slow::slow]
#[test]
fn the_callers_of_a_stopping_follower_learn_their_outcomes() {
    with_both_protocols(false, async |world| {
        let follower = others(start(world, &ABC).await)[0];
        world.network().one_way = Duration::from_millis(20);
        let (node, begun) = (world.node(follower), Instant::now());
        let (outcome, ()) = tokio::join!(world.try_write(follower), async {
            pass(10).await;
            node.stop().await;
        });
        assert_eq!(outcome, Ok(()));
        assert!(begun.elapsed() < PROMPT);
    });
}

/// <https://github.com/rqlite/rqlite/issues/1132>. The process exits as soon as `stop` returns.
#[synod_slow::slow]
#[test]
fn a_leader_that_exits_after_its_stop_has_answered_all_forwarded_writes() {
    with_both_protocols(false, async |world| {
        for one_way_ms in [0, 5, 40] {
            let leader = start(world, &ABC).await;
            world.network().one_way = Duration::from_millis(one_way_ms);
            let load = load(world, &others(leader)).await;
            world.node(leader).stop().await;
            world.crash(leader);
            finish(load, world, &others(leader)).await;
        }
    });
}

/// <https://github.com/lni/dragonboat/issues/270>. A node counts as ready once it has served a read.
#[synod_slow::slow]
#[test]
fn a_rolling_restart_without_pauses_needs_no_election_timeout() {
    with_both_protocols(false, async |world| {
        start(world, &ABC).await;
        join(world, "a", "d").await;
        let load = load(world, &["d"]).await;
        for address in ["a", "b", "c", "c", "b", "a", "b", "a", "c"] {
            world.node(address).stop().await;
            pass(50).await;
            world.open_with_defaults(address, Start::Join).await;
            world.verify(&[address]).await;
        }
        finish(load, world, &["d"]).await;
    });
}

/// <https://github.com/etcd-io/etcd/issues/9566>
#[synod_slow::slow]
#[test]
fn a_read_that_meets_a_handover_is_repeated_promptly() {
    with_both_protocols(false, async |world| {
        for delay_ms in 0..8 {
            let leader = start(world, &ABC).await;
            let read = async |address| {
                pass(delay_ms).await;
                promptly("the read", world.node(address).read(Journal::numbers)).await.unwrap();
            };
            let (node, [first, second]) = (world.node(leader), others(leader));
            tokio::join!(node.stop(), read(first), read(second));
        }
    });
}

/// <https://github.com/databendlabs/openraft/issues/1805>
#[synod_slow::slow]
#[test]
fn the_only_voter_is_replaced_right_after_a_promotion() {
    with_both_protocols(false, async |world| {
        start(world, &["a"]).await;
        let (old, new) = (world.id("a"), join(world, "a", "b").await);
        let load = load(world, &["b"]).await;
        world.node("a").promote(new).await.unwrap();
        promptly("the removal", world.node("a").remove(old)).await.unwrap();
        world.crash("a");
        finish(load, world, &["b"]).await;
    });
}

/// <https://github.com/tikv/tikv/pull/16239>
#[synod_slow::slow]
#[test]
fn the_only_follower_that_applies_succeeds_a_removed_leader() {
    with_both_protocols(false, async |world| {
        let (leader, mut followers) = start_five(world).await;
        let ready = followers.remove(2);
        for address in followers {
            world.disks[address].image().is_stalled = true;
        }
        world.write(leader, 3).await;
        pass(3000).await;
        let load = load(world, &[ready]).await;
        world.node(leader).remove(world.id(leader)).await.unwrap();
        finish(load, world, &[ready]).await;
        assert_eq!(world.node(ready).status().leader, Some(world.id(ready)));
    });
}

/// <https://github.com/kubernetes/kubeadm/issues/3287>, during a deploy.
#[synod_slow::slow]
#[test]
fn a_new_learner_is_promoted_in_one_call_while_the_leader_stops() {
    with_both_protocols(false, async |world| {
        for (address, delay_ms) in [("d", 0), ("e", 2), ("f", 4), ("g", 8)] {
            let leader = start(world, &ABC).await;
            let (id, node) = (join(world, leader, address).await, world.node(address));
            let (outcome, ()) = tokio::join!(promptly("the promotion", node.promote(id)), async {
                pass(delay_ms).await;
                world.node(leader).stop().await;
            });
            assert_eq!(outcome, Ok(()));
            world.open_with_defaults(leader, Start::Join).await;
            node.remove(id).await.unwrap();
        }
    });
}

/// <https://github.com/nats-io/nats-streaming-server/issues/1225>, with a host that runs two of the nodes.
#[synod_slow::slow]
#[test]
fn the_leader_and_a_follower_are_killed_together() {
    with_both_protocols(false, async |world| {
        for victim in 0..4 {
            let (leader, followers) = start_five(world).await;
            world.crash(leader);
            world.crash(followers[victim]);
            promptly("the failover", world.try_write(followers[(victim + 1) % 4])).await.unwrap();
        }
    });
}

/// No connection is refused, because a supervisor restarts the process at once.
#[synod_slow::slow]
#[test]
fn a_killed_leader_that_is_back_at_once_is_replaced_promptly() {
    with_both_protocols(false, async |world| {
        let leader = start(world, &ABC).await;
        world.open_with_defaults(leader, Start::Join).await;
        promptly("the failover", world.write(others(leader)[0], 1)).await;
    });
}

/// <https://github.com/etcd-io/etcd/issues/9333>
#[synod_slow::slow]
#[test]
fn followers_that_are_killed_and_return_cause_no_election() {
    with_both_protocols(false, async |world| {
        let leader = start(world, &ABC).await;
        let term = world.node(leader).status().last.term;
        for (address, down_ms) in others(leader).into_iter().flat_map(|it| [(it, 0), (it, 3000)]) {
            world.crash(address);
            pass(down_ms).await;
            world.open_with_defaults(address, Start::Join).await;
            world.write(address, 1).await;
        }
        assert_eq!(world.node(leader).status().last.term, term);
    });
}

/// <https://github.com/redpanda-data/redpanda/issues/2606>, <https://github.com/hashicorp/raft/pull/487>
#[synod_slow::slow]
#[test]
fn under_load_a_transfer_through_any_member_returns_once_its_target_leads() {
    with_both_protocols(false, async |world| {
        start(world, &ABC).await;
        let load = load(world, &ABC).await;
        for (via, to) in ABC.into_iter().flat_map(|via| ABC.map(|to| (via, world.id(to)))) {
            promptly("the transfer", world.node(via).transfer(Some(to))).await.unwrap();
            assert_eq!(world.node(via).status().leader, Some(to));
        }
        finish(load, world, &ABC).await;
    });
}

/// <https://github.com/redpanda-data/redpanda/pull/3446>, <https://github.com/hashicorp/raft/pull/398>,
/// <https://github.com/rqlite/rqlite/pull/2384>
#[synod_slow::slow]
#[test]
fn a_needless_or_impossible_transfer_is_answered_at_once() {
    with_both_protocols(false, async |world| {
        start(world, &["a"]).await;
        let (learner, node) = (join(world, "a", "b").await, world.node("b"));
        let (term, own) = (replica(world, "a").elected().await.unwrap(), world.id("a"));
        assert_eq!(promptly("the transfer", node.transfer(Some(own))).await, Ok(()));
        for to in [Some(learner), Some(9.into()), None] {
            let outcome = promptly("the refusal", node.transfer(to)).await;
            assert!(matches!(outcome, Err(CallError::Refused(_))), "{to:?}: {outcome:?}");
        }
        assert!(matches!(promptly("the refusal", node.demote(own)).await, Err(CallError::Refused(_))));
        assert_eq!(promptly("the notification", replica(world, "a").elected()).await, Ok(term));
    });
}

/// <https://github.com/baidu/braft/issues/264>, <https://github.com/hashicorp/raft/pull/493>
#[synod_slow::slow]
#[test]
fn a_transfer_to_a_dead_or_hanging_voter_holds_up_no_write() {
    with_both_protocols(false, async |world| {
        let (leader, followers) = start_five(world).await;
        let ids = [0, 1, 2].map(|it| Some(world.id(followers[it])));
        world.crash(followers[0]);
        world.network().isolated.insert(followers[1]);
        let (node, load) = (world.node(leader), load(world, &[leader]).await);
        node.transfer(ids[0]).await.unwrap_err();
        node.transfer(ids[1]).await.unwrap_err();
        promptly("the next transfer", node.transfer(ids[2])).await.unwrap();
        finish(load, world, &[leader]).await;
    });
}

/// <https://github.com/etcd-io/etcd/issues/11326>
#[synod_slow::slow]
#[test]
fn the_target_of_a_transfer_is_demoted_meanwhile() {
    with_both_protocols(false, async |world| {
        let leader = start(world, &ABC).await;
        let load = load(world, &ABC).await;
        let (node, id) = (world.node(leader), world.id(others(leader)[0]));
        for delay_ms in 0..8 {
            let (transfer, demotion) = tokio::join!(node.transfer(Some(id)), async {
                pass(delay_ms).await;
                node.demote(id).await
            });
            assert_eq!(demotion, Ok(()), "after {delay_ms} ms, the transfer: {transfer:?}");
            assert_ne!(world.id(world.leader(&ABC).await), id);
            node.promote(id).await.unwrap();
        }
        finish(load, world, &ABC).await;
    });
}

/// <https://github.com/tarantool/tarantool/issues/9855>
#[synod_slow::slow]
#[test]
fn a_transfer_without_a_target_moves_the_leadership_once() {
    with_both_protocols(false, async |world| {
        let before = start(world, &["a", "b"]).await;
        let follower = if before == "a" { "b" } else { "a" };
        world.network().repeats = true;
        world.node(follower).transfer(None).await.unwrap();
        pass(3000).await;
        assert_eq!(world.leader(&["a", "b"]).await, follower);
    });
}

/// <https://github.com/hashicorp/raft/issues/524>
#[synod_slow::slow]
#[test]
fn a_voter_that_was_demoted_while_cut_off_returns_quietly() {
    with_both_protocols(false, async |world| {
        let leader = start(world, &ABC).await;
        let (absent, term) = (others(leader)[0], replica(world, leader).elected().await.unwrap());
        world.network().isolated.insert(absent);
        for _ in 0..2 {
            world.node(leader).demote(world.id(absent)).await.unwrap();
            pass(3000).await;
        }
        world.network().isolated.clear();
        world.write(absent, 1).await;
        assert_eq!(promptly("the notification", replica(world, leader).elected()).await, Ok(term));
    });
}

/// <https://github.com/hashicorp/raft/pull/384>, <https://github.com/hashicorp/vault/pull/8547>
#[synod_slow::slow]
#[test]
fn a_late_listener_learns_that_the_leadership_was_lost_and_regained() {
    with_both_protocols(false, async |world| {
        let leader = start(world, &ABC).await;
        let node = replica(world, leader);
        let first = promptly("the notification", node.elected()).await.unwrap();
        node.transfer(None).await.unwrap();
        node.transfer(Some(world.id(leader))).await.unwrap();
        let second = promptly("the notification", node.elected()).await.unwrap();
        promptly("the loss", node.deposed(first)).await;
        assert!(second > first && timeout(Duration::from_secs(5), node.deposed(second)).await.is_err());
    });
}

/// <https://github.com/hashicorp/raft/issues/509>, <https://github.com/eBay/NuRaft/pull/662>
#[synod_slow::slow]
#[test]
fn the_leadership_begins_after_the_log_is_replayed() {
    with_both_protocols(false, async |world| {
        start(world, &["a"]).await;
        world.write("a", 5).await;
        world.disks["a"].image().state = Default::default();
        world.disks["a"].image().is_stalled = true;
        world.open_with_defaults("a", Start::Join).await;
        let node = replica(world, "a");
        let lead = async { node.elected().await.map(|_| world.disks["a"].image().state.1.clone()) };
        let (journal, ()) = tokio::join!(lead, async {
            pass(15_000).await;
            world.disks["a"].image().is_stalled = false;
        });
        world.verify_journal(&journal.unwrap());
    });
}

#[synod_slow::slow]
#[test]
fn being_cut_off_or_stopped_ends_the_leadership_and_all_waiting() {
    with_both_protocols(false, async |world| {
        let leader = start(world, &ABC).await;
        let node = replica(world, leader);
        let first = node.elected().await.unwrap();
        world.network().isolated.insert(leader);
        timeout(Duration::from_secs(3), node.deposed(first)).await.unwrap();
        let (waited, ()) = promptly("the stop", async { tokio::join!(node.elected(), node.stop()) }).await;
        assert_eq!(waited.err(), Some(CallError::Stopped));
        start(world, &["x"]).await;
        let second = replica(world, "x").elected().await.unwrap();
        promptly("the stop", world.node("x").stop()).await;
        assert!(!world.disks["x"].is_open());
        promptly("the loss", replica(world, "x").deposed(second)).await;
    });
}

/// <https://github.com/hashicorp/consul/pull/5247>, <https://github.com/hashicorp/consul/pull/2911>
#[synod_slow::slow]
#[test]
fn a_leaders_task_that_cannot_start_passes_the_leadership_on() {
    with_both_protocols(false, async |world| {
        let able = others(start(world, &ABC).await)[1];
        let running = Arc::new(());
        let serve = async |address| loop {
            let node = replica(world, address);
            let task = node.while_leader(async |_| {
                let _running = Arc::clone(&running);
                assert_eq!(Arc::strong_count(&running), 2, "two tasks run at once");
                if address != able {
                    node.transfer(None).await.unwrap();
                }
                std::future::pending::<()>().await;
            });
            let _ended = task.await;
            pass(1).await;
        };
        tokio::select! {
            _ = async { tokio::join!(serve("a"), serve("b"), serve("c")) } => {}
            () = pass(2000) => {}
        }
        assert_eq!(world.leader(&ABC).await, able);
    });
}

/// <https://github.com/hashicorp/raft/issues/56>, <https://github.com/hashicorp/raft/issues/637>
#[synod_slow::slow]
#[test]
fn a_snapshot_succeeds_with_nothing_new_and_right_after_a_restart() {
    with_both_protocols(false, async |world| {
        let follower = others(start(world, &ABC).await)[0];
        let (node, index) = (world.node(follower), world.node(follower).status().applied);
        assert_eq!([node.snapshot().await, node.snapshot().await], [Ok(index), Ok(index)]);
        assert!(world.disks[follower].image().snapshot.is_some());
        world.network().isolated.insert(follower);
        world.open_with_defaults(follower, Start::Join).await;
        assert_eq!(promptly("the snapshot", world.node(follower).snapshot()).await, Ok(index));
    });
}

/// <https://github.com/ipfs-cluster/ipfs-cluster/issues/275>,
/// <https://github.com/databendlabs/openraft/issues/1829>
#[synod_slow::slow]
#[test]
fn snapshots_that_overlap_each_other_and_a_promotion_cover_what_was_applied() {
    with_both_protocols(false, async |world| {
        start(world, &ABC).await;
        let (id, node) = (join(world, "a", "d").await, world.node("a"));
        let load = load(world, &["a"]).await;
        let snapshots = async || {
            for _ in 0..10 {
                let applied = node.status().applied;
                assert!(node.snapshot().await.unwrap() >= applied);
                pass(1).await;
            }
        };
        tokio::join!(node.promote(id), snapshots(), snapshots()).0.unwrap();
        finish(load, world, &["a"]).await;
        world.open_with_defaults("a", Start::Join).await;
        world.verify(&["a"]).await;
    });
}

/// Three callers on each of these nodes.
async fn load(world: &World, via: &[Address]) -> Load {
    let load = Load::start(world, via, 3 * via.len(), 8);
    pass(100).await;
    load
}

/// Each write must have succeeded, without a long gap.
async fn finish(load: Load, world: &mut World, via: &[Address]) {
    pass(100).await;
    load.end(world).await.assert_undisturbed(PROMPT_MS);
    world.verify(via).await;
}

async fn stop_and_write(world: &mut World, leader: Address, via: Address) {
    let handover = async {
        world.node(leader).stop().await;
        world.try_write(via).await
    };
    promptly("the handover", handover).await.unwrap();
}

async fn promptly<T>(what: &str, call: impl Future<Output = T>) -> T {
    let begun = Instant::now();
    let output = timeout(Duration::from_secs(60), call).await.unwrap_or_else(|_| panic!("{what} hangs"));
    assert!(begun.elapsed() < PROMPT, "{what} took {:?}", begun.elapsed());
    output
}

/// Starts or restarts these nodes, lets them settle, and returns the leader.
async fn start(world: &mut World, list: &[Address]) -> Address {
    for address in list {
        let start =
            if world.disks.contains_key(address) { founders(list) } else { crate::common::first_start(list) };
        world.open_with_defaults(address, start).await;
    }
    world.write(list[0], 1).await;
    pass(1000).await;
    world.leader(list).await
}

/// Returns the leader and its followers.
async fn start_five(world: &mut World) -> (Address, Vec<Address>) {
    let leader = start(world, &FIVE).await;
    (leader, FIVE.into_iter().filter(|it| *it != leader).collect())
}

async fn join(world: &mut World, via: Address, address: Address) -> NodeId {
    world.open_with_defaults(address, Start::Join).await;
    world.node(via).add(address).await.unwrap()
}

fn replica(world: &World, address: Address) -> Replica<Journal> {
    let Node::Tokio(replica) = world.node(address) else { panic!("another driver") };
    replica
}
