//! The loss of one node's stores never creates a second cluster, and a recovery stops no old node.

use std::time::Duration;

use synod_replica::Start;
use synod_transport::rng::Rng;
use tokio::time::timeout;

use crate::common::disk::{Image, Journal};
use crate::common::{ABC, Address, World, assert_says, founders, others, run, scenarios};

scenarios!(
    a_lone_founder_adds_no_member_until_it_is_restarted,
    an_emptied_founder_that_its_cluster_calls_acknowledges_nothing,
    a_founder_that_is_called_late_serves_no_longer,
    a_recovery_serves_only_while_no_old_leader_calls_it,
);

async fn a_lone_founder_adds_no_member_until_it_is_restarted(world: &mut World) {
    world.open("a", founders(&["a"])).await.unwrap();
    world.write("a", 3).await;
    world.open("b", Start::Join).await.unwrap();
    assert_says(world.node("a").add("b").await, "first restart it with `Start::Join`");
    assert_says(world.open("a", Start::Create).await, "restart it with `Start::Join`");
    world.open("a", Start::Join).await.unwrap();
    world.enrol("a", "b").await;
    world.verify(&["a", "b"]).await;
}

/// A cluster that has grown from "a", as it could in release 7 while that node listed only itself.
async fn grown(world: &mut World) {
    world.bootstrap(&["a"]).await;
    for address in others("a") {
        world.grow("a", address).await;
    }
    world.write("a", 3).await;
    world.verify(&ABC).await;
}

async fn an_emptied_founder_that_its_cluster_calls_acknowledges_nothing(world: &mut World) {
    grown(world).await;
    let old = world.id("a");
    world.crash("a");
    world.leader(&others("a")).await;
    world.open_on("a", Image::default(), founders(&["a"])).await.unwrap();
    assert_says(world.try_write("a").await, "remove it, and add this node");
    world.insist("b", async |node| node.remove(old).await).await;
    world.enrol("b", "a").await;
    world.verify(&ABC).await;
}

async fn a_founder_that_is_called_late_serves_no_longer(world: &mut World) {
    grown(world).await;
    world.network().isolated.insert("a");
    world.open_on("a", Image::default(), founders(&["a"])).await.unwrap();
    world.leader(&["a"]).await;
    world.network().isolated.clear();
    world.until_problem("a", "would be a second one").await;
    assert_says(world.try_write("a").await, "would be a second one");
    assert_says(world.node("a").read(Journal::numbers).await, "would be a second one");
    world.verify(&others("a")).await;
}

async fn a_recovery_serves_only_while_no_old_leader_calls_it(world: &mut World) {
    grown(world).await;
    let lost = world.node("a").status().cluster.unwrap();
    world.network().refused.extend([("a", "b"), ("a", "c")]);
    world.open("a", Start::Recover(lost)).await.unwrap();
    world.until_problem("a", "would be a second one").await;
    assert_says(world.try_write("a").await, "would be a second one");
    world.verify(&others("a")).await;
    for address in others("a") {
        world.crash(address);
    }
    world.write("a", 1).await;
}

#[test]
fn no_write_is_lost_to_one_emptied_node() {
    simulate(0..2);
}

#[synod_slow::slow]
#[test]
fn no_write_is_lost_to_one_emptied_node_in_2000_runs() {
    simulate(0..2000);
}

fn simulate(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        std::panic::catch_unwind(|| run(seed, false, history))
            .unwrap_or_else(|_| panic!("seed {seed} has failed"));
    }
}

/// The operator changes the founder's settings only if the cluster refuses to grow. Then one node is emptied or recovered, while
/// the others crash, and links fail or refuse in one direction.
async fn history(world: &mut World) {
    let (chaos, grows) = (Rng::new(world.rng.next_u64()), world.pick(&[true, false]));
    world.network().chaos = Some(chaos);
    let mut starts = ABC
        .map(|it| if grows && it != "a" { Start::Join } else { founders(if grows { &["a"] } else { &ABC }) });
    for (address, start) in ABC.into_iter().zip(starts.clone()) {
        world.open(address, start).await.unwrap();
    }
    world.write("a", 1).await;
    if grows {
        if world.node("a").add("b").await.is_err() {
            starts[0] = Start::Join;
            world.open("a", Start::Join).await.unwrap();
        }
        world.enrol("a", "b").await;
        world.enrol("a", "c").await;
    }
    world.verify(&ABC).await;
    let (at, recovers) = (world.pick(&[0, 1, 2]), world.pick(&[false, false, true]));
    let (victim, cluster) = (ABC[at], world.node("a").status().cluster.unwrap());
    world.crash(victim);
    strike(world, victim);
    // A recovery is the operator's declaration, so the node may open, and its writes are its own.
    let opened = match recovers {
        true => world.open(victim, Start::Recover(cluster)).await,
        false => world.open_on(victim, Image::default(), starts[at].clone()).await,
    };
    assert!(opened.is_ok() || recovers, "{opened:?}");
    for _ in 0..2 {
        if !recovers {
            assert!(
                world.try_write(victim).await.is_err()
                    || world.node(victim).status().cluster == Some(cluster)
            );
        }
        strike(world, victim);
        timeout(Duration::from_millis(world.rng.below(1500)), std::future::pending::<()>())
            .await
            .unwrap_err();
    }
    world.network().isolated.clear();
    world.network().refused.clear();
    for (address, start) in ABC.into_iter().zip(starts) {
        if address != victim && !world.network().nodes.contains_key(address) {
            world.open(address, start).await.unwrap();
        }
    }
    world.write(others(victim)[0], 1).await;
    world.verify(&others(victim)).await;
}

fn strike(world: &mut World, victim: Address) {
    let (others, one) = (others(victim), world.pick(&others(victim)));
    match world.rng.below(6) {
        0 => drop(world.crash(one)),
        1 => drop(others.map(|it| world.crash(it))),
        2 => drop(world.network().isolated.insert(victim)),
        3 => world.network().refused.extend(others.map(|it| (victim, it))),
        4 => world.network().refused.extend(others.map(|it| (it, victim))),
        _ => drop(world.network().refused.insert((one, victim))),
    }
}
