//! Members that start and stop, over UDP and on the port of a node.

use std::net::Ipv4Addr;
use std::time::Duration;

use synod_gossip::internal::run_on_tcp;
use synod_gossip::{Change, Event, Members, MembersError, State};
use synod_membership::gossip::Options;
use synod_tcp::{TcpOptions, TcpTransport};
use synod_transport::ids::{ClusterId, Incarnation, NodeId};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{event, options};

/// So long that no probe and no gossip helps during a test.
const PERIOD: Duration = Duration::from_secs(3600);

async fn over_udp(id: u64, seeds: &[&Members]) -> Members {
    let mut options = options(id, seeds);
    // The first member waits a period for others.
    options.period = if seeds.is_empty() { options.period } else { PERIOD };
    Members::start(options).await.unwrap()
}

async fn over_tcp(id: u64, seeds: &[&Members]) -> Members {
    let (id, incarnation) = (NodeId::new(id), Incarnation::new(1));
    let options = TcpOptions::new(ClusterId(7), id, incarnation, (Ipv4Addr::LOCALHOST, 0).into());
    let network = TcpTransport::bind(options).await.unwrap();
    let (mut options, peers) =
        (Options::new(id, Duration::from_secs(1), network.local_addr()), network.peers());
    options.period = PERIOD;
    for seed in seeds {
        options.seeds.push(NodeId::new(seed.id()));
        peers.set(NodeId::new(seed.id()), seed.address()).unwrap();
    }
    run_on_tcp(options, network, peers, false).await
}

async fn values_are_there_after_the_start(start: impl AsyncFn(u64, &[&Members]) -> Members) {
    let seed = start(1, &[]).await;
    for key in 0..100 {
        seed.set(key.to_string(), vec![7; 512]).await.unwrap();
    }
    for id in 2..5 {
        let newcomer = start(id, &[&seed]).await;
        assert_eq!(newcomer.values().len(), 100);
        newcomer.leave().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn values_are_there_after_a_start_over_udp() {
    values_are_there_after_the_start(over_udp).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn values_are_there_after_a_start_over_tcp() {
    values_are_there_after_the_start(over_tcp).await;
}

async fn the_last_member_hears_every_goodbye(start: impl AsyncFn(u64, &[&Members]) -> Members) {
    let mut leaving = vec![start(1, &[]).await];
    for id in 2..12 {
        leaving.push(start(id, &[&leaving[0]]).await);
    }
    let mut last = start(12, &[&leaving[0]]).await;
    for members in leaving.iter_mut().chain([&mut last]) {
        while members.list().len() < 12 {
            event(members, |_| true).await;
        }
    }
    let _goodbyes: JoinSet<()> = leaving.into_iter().map(Members::leave).collect();
    while last.list().iter().filter(|it| it.state == State::Left).count() < 11 {
        event(&mut last, |it| matches!(it, Event::Member(Change::Left, _))).await;
    }
}

#[tokio::test]
async fn the_last_member_hears_every_goodbye_over_udp() {
    the_last_member_hears_every_goodbye(over_udp).await;
}

#[tokio::test]
async fn the_last_member_hears_every_goodbye_over_tcp() {
    the_last_member_hears_every_goodbye(over_tcp).await;
}

#[tokio::test]
async fn one_task_waits_for_events_while_others_use_clones() {
    let mut members = over_udp(1, &[]).await;
    let (handler, mut subscriber) = (members.clone(), members.clone());
    let events = tokio::spawn(async move { while members.next().await.is_some() {} });
    drop(handler.clone());
    let _other = over_udp(2, &[&handler]).await;
    event(&mut subscriber, |it| matches!(it, Event::Member(Change::Joined, _))).await;
    assert_eq!(handler.list().len(), 2);
    handler.leave().await;
    events.await.unwrap();
    assert_eq!(subscriber.set("key", "value").await, Err(MembersError::Stopped));
    assert_eq!(subscriber.clone().next().await, None);
}

#[tokio::test]
async fn a_second_leave_does_not_cut_the_goodbye_short() {
    let seed_runtime = tokio::runtime::Runtime::new().unwrap();
    let seed = seed_runtime.spawn(async { over_tcp(1, &[]).await }).await.unwrap();
    let members = over_tcp(2, &[&seed]).await;
    // Nobody confirms the goodbye, so it lasts for a period.
    tokio::task::spawn_blocking(|| drop(seed_runtime)).await.unwrap();
    let (first, second) = (members.clone().leave(), members.leave());
    let either = async {
        tokio::select! { () = first => {}, () = second => {} }
    };
    assert!(timeout(Duration::from_millis(100), either).await.is_err(), "the instance has stopped");
}
