//! Wrong wall clocks, and timers across changes of the leader, in the default group and in another one.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use synod::groups::GroupSpec;
use synod::testing::Cluster;
use synod::{App, ApplyError, Client, Context, Node, Protocol};
use tokio::time::Instant;

use super::PROTOCOLS;
use super::timers::{SECOND, assert_rung, set, start};
use crate::support::{pass, simulate};

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

/// Replies with the time.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Clock;

impl App for Clock {
    type Command = ();
    type Reply = SystemTime;
    const USES_TIME: bool = true;

    fn execute(&mut self, (): (), cx: &mut Context<Self>) -> Result<SystemTime, ApplyError> {
        Ok(cx.now())
    }
}

/// Clients of both groups, and the right time at some instant.
struct Clocks([Client<Clock>; 2], SystemTime, Instant);

impl Clocks {
    async fn start(nodes: usize, protocol: Protocol) -> (Cluster<Clock>, Self) {
        let build = move |storage| {
            Node::builder(storage, Clock).group_kind("clock", || Clock).options(|it| it.protocol = protocol)
        };
        let cluster = simulate(nodes, build).await;
        let remote = cluster.remote();
        remote.groups().create("a", GroupSpec::new("clock").protocol(protocol)).await.unwrap();
        let clients = [remote.client(), remote.groups().open("a").await.unwrap()];
        let now = clients[0].call(&()).await.unwrap();
        (cluster, Self(clients, now, Instant::now()))
    }

    /// Checks that the time in both groups is ahead by this much, or by at most a second more.
    async fn assert_ahead(&self, expected: Duration) {
        for client in &self.0 {
            let (earliest, now) = (self.1 + self.2.elapsed() + expected, client.call(&()).await.unwrap());
            let latest = self.1 + self.2.elapsed() + expected + SECOND;
            assert!((earliest..=latest).contains(&now), "{now:?} instead of {earliest:?}");
        }
    }
}

/// Makes the leader of the other group lead the default group too, and returns its number.
async fn one_leader<A: App>(cluster: &Cluster<A>) -> usize {
    let leader = cluster.remote().groups().leader("a").await.unwrap();
    cluster.remote().admin().transfer(Some(leader)).await.unwrap();
    cluster.leader().await
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn one_clock_that_is_a_year_ahead_does_not_stop_the_time() {
    for (nodes, protocol) in [(3, Protocol::Raft), (3, Protocol::Paxos), (2, Protocol::Raft)] {
        let (cluster, clocks) = Clocks::start(nodes, protocol).await;
        let leader = cluster.network(one_leader(&cluster).await);
        for ahead in [YEAR, YEAR, Duration::ZERO] {
            leader.set_clock_ahead(ahead);
            clocks.assert_ahead(Duration::ZERO).await;
            pass(10 * SECOND).await;
        }
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_that_starts_with_a_wrong_clock_does_not_use_it() {
    let (mut cluster, clocks) = Clocks::start(3, Protocol::Raft).await;
    let at = one_leader(&cluster).await;
    cluster.network(at).set_clock_ahead(YEAR);
    cluster.restart(at).await.unwrap();
    pass(20 * SECOND).await;
    assert_eq!(one_leader(&cluster).await, at);
    clocks.assert_ahead(Duration::ZERO).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn an_operator_sets_the_time_back_while_commands_go_on() {
    for protocol in PROTOCOLS {
        let (cluster, clocks) = Clocks::start(3, protocol).await;
        for ahead in [YEAR, Duration::ZERO] {
            (0..3).for_each(|at| cluster.network(at).set_clock_ahead(ahead));
            pass(10 * SECOND).await;
            for client in &clocks.0 {
                assert!(client.call(&()).await.unwrap() > clocks.1 + YEAR);
            }
        }
        cluster.network(0).set_latency(Duration::from_millis(2));
        let load = (0..8).map(async |caller: usize| {
            pass(Duration::from_millis(caller as u64)).await;
            for _ in 0..50 {
                clocks.0[caller % 2].call(&()).await.unwrap();
            }
        });
        let admin = cluster.remote().admin();
        assert_eq!(tokio::join!(admin.reset_time(), futures_util::future::join_all(load)).0, Ok(2));
        clocks.assert_ahead(Duration::ZERO).await;
        assert_eq!(admin.reset_time().await, Ok(0));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_timer_never_sees_a_time_before_its_deadline() {
    for protocol in PROTOCOLS {
        let (mut cluster, clients) = start(protocol).await;
        let leader = one_leader(&cluster).await;
        cluster.network(leader).set_clock_ahead(SECOND);
        set(&clients, 20 * SECOND, 1).await;
        cluster.crash(leader);
        pass(30 * SECOND).await;
        assert_rung(&clients, 1, 20 * SECOND..21 * SECOND).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_rolling_restart_keeps_the_time_that_has_elapsed() {
    for protocol in PROTOCOLS {
        let (mut cluster, clients) = start(protocol).await;
        let leader = one_leader(&cluster).await;
        set(&clients, 40 * SECOND, 1).await;
        for at in [leader + 1, leader + 2, leader] {
            pass(10 * SECOND).await;
            cluster.node(at % 3).stop().await;
            cluster.restart(at % 3).await.unwrap();
        }
        pass(60 * SECOND).await;
        assert_rung(&clients, 1, 40 * SECOND..41 * SECOND).await;
    }
}
