//! A firewall silently drops all open connections, while new ones work. Time is virtual.

use std::time::Duration;

use futures_util::future::join_all;
use synod::groups::GroupSpec;
use synod::testing::Cluster;
use synod::{Client, Node, Protocol};
use tokio::time::{Instant, timeout};

use super::{Length, List, PROTOCOLS, stays_pending};
use crate::support::{pass, simulate};

const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

async fn cluster(protocol: Protocol, election_timeout: Duration) -> Cluster<List> {
    let build = move |storage| {
        Node::builder(storage, List::default()).group_kind("list", List::default).options(|it| {
            it.protocol = protocol;
            it.consensus.election_timeout = election_timeout;
            it.consensus.heartbeat_interval = election_timeout / 10;
        })
    };
    let cluster = simulate(3, build).await;
    cluster.network(0).set_latency(Duration::from_millis(1));
    cluster
}

async fn all_write(clients: &[Client<List>]) {
    let calls = join_all(clients.iter().map(async |it| it.call(&0).await.unwrap()));
    timeout(3 * ELECTION_TIMEOUT, calls).await.expect("writes must resume within three election timeouts");
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn clients_forwarded_calls_sleeping_groups_watches_and_locks_go_on() {
    for protocol in PROTOCOLS {
        let cluster = cluster(protocol, ELECTION_TIMEOUT).await;
        let remote = cluster.remote();
        remote.groups().create("sleeper", GroupSpec::new("list").protocol(protocol)).await.unwrap();
        let mut clients = vec![remote.client(), cluster.remote().groups().open("sleeper").await.unwrap()];
        for at in 0..3 {
            clients.extend([
                cluster.node(at).client(),
                cluster.node(at).groups().open("sleeper").await.unwrap(),
            ]);
        }
        all_write(&clients).await;
        pass(5 * ELECTION_TIMEOUT).await;
        let lock = cluster.remote().locks().with_ttl(4 * ELECTION_TIMEOUT).lock("held").await.unwrap();
        let mut watch = cluster.remote().client::<List>().watch_from_now().await.unwrap();
        stays_pending(ELECTION_TIMEOUT / 10, watch.next()).await;
        let term = cluster.node(0).status().term;

        cluster.network(0).forget_connections();
        let (_, change) = tokio::join!(all_write(&clients), timeout(3 * ELECTION_TIMEOUT, watch.next()));
        change.unwrap().unwrap();
        stays_pending(5 * ELECTION_TIMEOUT, lock.lost()).await;
        assert_eq!(remote.client::<List>().ask(&Length).await, Ok(8), "each call takes effect once");
        assert_eq!(cluster.node(0).status().term, term, "{protocol:?} needs no election");
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn an_election_finds_the_idle_connections_between_followers_working() {
    for protocol in PROTOCOLS {
        let mut cluster = cluster(protocol, ELECTION_TIMEOUT).await;
        let leader = cluster.leader().await;
        let clients = [cluster.remote().client(), cluster.node((leader + 1) % 3).client()];
        all_write(&clients).await;
        cluster.network(leader).forget_connections();
        cluster.crash(leader);
        all_write(&clients).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_does_not_wait_for_each_of_its_dead_connections_in_turn() {
    let cluster = cluster(Protocol::Raft, ELECTION_TIMEOUT).await;
    let client = cluster.remote().client::<List>();
    client.call(&0).await.unwrap();
    let begun = Instant::now();
    cluster.network(0).forget_connections();
    client.call(&0).await.unwrap();
    assert!(begun.elapsed() < 2 * ELECTION_TIMEOUT, "{:?}", begun.elapsed());
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_follower_gives_up_an_idle_connection_before_a_call_needs_it() {
    let cluster = cluster(Protocol::Raft, ELECTION_TIMEOUT).await;
    let follower = cluster.node((cluster.leader().await + 1) % 3);
    follower.call(&0).await.unwrap();
    cluster.network(0).forget_connections();
    pass(2 * ELECTION_TIMEOUT).await;
    timeout(ELECTION_TIMEOUT / 10, follower.call(&0)).await.unwrap().unwrap();
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_shorter_election_timeout_shortens_the_outage() {
    let election_timeout = Duration::from_millis(500);
    let cluster = cluster(Protocol::Raft, election_timeout).await;
    let leader = cluster.node(cluster.leader().await);
    leader.call(&0).await.unwrap();
    cluster.network(0).forget_connections();
    // With the default `silence_timeout`, the first check would only begin at this deadline.
    timeout(election_timeout, leader.call(&0)).await.unwrap().unwrap();
}
