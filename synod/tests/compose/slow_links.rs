//! A node catches up while all hosts send slowly. Heartbeats wait in the same queue as entries and snapshots. Time is virtual.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::groups::GroupSpec;
use synod::testing::Cluster;
use synod::{App, Node, Protocol};
use tokio::time::{Instant, timeout};

use super::{PROTOCOLS, cluster_of};
use crate::support::{Texts, pass, simulate, simulate_with};

const MIB: usize = 1 << 20;
const MBIT: u64 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Source {
    Snapshot,
    Log,
    /// The leader has read its log from the disk.
    RestoredLog,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    source: Source,
    payload: usize,
    entry: usize,
    bits_per_second: u64,
    round_trip_ms: u64,
}

fn slow_down<A: App>(cluster: &Cluster<A>, bits_per_second: u64, round_trip_ms: u64) {
    (0..3).for_each(|at| cluster.network(at).set_bandwidth(Some(bits_per_second)));
    cluster.network(0).set_latency(Duration::from_millis(round_trip_ms / 2));
}

/// Node 2 is down, and has missed the payload.
async fn with_a_lagging_node(protocol: Protocol, case: Case) -> Cluster<Texts> {
    let mut cluster =
        simulate_with(3, move |it| (it.protocol, it.consensus.keep_entries) = (protocol, 0)).await;
    cluster.crash(2);
    let (client, file) = (cluster.remote().client::<Texts>(), "x".repeat(case.entry));
    for _ in 0..case.payload / case.entry {
        client.call(&file).await.unwrap();
    }
    for at in 0..2 {
        match case.source {
            Source::Snapshot => drop(cluster.node(at).handle().snapshot().await.unwrap()),
            Source::Log => {}
            Source::RestoredLog => cluster.restart(at).await.unwrap(),
        }
    }
    // Nothing may pile up for the node meanwhile.
    pass(Duration::from_secs(10)).await;
    cluster
}

async fn catches_up(case: Case) {
    for protocol in PROTOCOLS {
        let mut cluster = with_a_lagging_node(protocol, case).await;
        let leader = cluster.leader().await;
        slow_down(&cluster, case.bits_per_second, case.round_trip_ms);
        let (before, sent) = (cluster.node(leader).status(), cluster.network(leader).sent_bytes());
        let start = Instant::now();
        cluster.restart(2).await.unwrap();
        let mut status = cluster.node(2).handle().watch();
        let caught_up = status.wait_for(|it| it.applied_index.get() >= before.committed);
        let is_done = timeout(Duration::from_secs(120), caught_up).await.is_ok();
        let ratio = (cluster.network(leader).sent_bytes() - sent) as f64 / case.payload as f64;
        let result = format!("{protocol:?}, {case:?}: {ratio:.2} times the payload in {:?}", start.elapsed());
        println!("{result}");
        assert!(is_done && ratio <= 1.2, "{result}");
        let after = cluster.node(leader).status();
        assert_eq!((after.term, after.leader), (before.term, before.leader), "{result}");
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_snapshot_of_20_mib_arrives_at_20_mbit() {
    let (payload, bits_per_second) = (20 * MIB, 20 * MBIT);
    catches_up(Case { source: Source::Snapshot, payload, entry: MIB / 2, bits_per_second, round_trip_ms: 2 })
        .await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_log_of_10_mib_arrives_at_8_mbit() {
    let (payload, bits_per_second) = (10 * MIB, 8 * MBIT);
    catches_up(Case { source: Source::Log, payload, entry: MIB / 16, bits_per_second, round_trip_ms: 2 })
        .await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn little_is_sent_twice_on_any_link() {
    for source in [Source::Snapshot, Source::Log, Source::RestoredLog] {
        for (mbit, round_trip_ms) in [(2, 2), (2, 200), (1000, 200)] {
            catches_up(Case {
                source,
                payload: 2 * MIB,
                entry: MIB / 64,
                bits_per_second: mbit * MBIT,
                round_trip_ms,
            })
            .await;
        }
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn more_writes_than_the_link_can_carry_cause_no_election() {
    for protocol in PROTOCOLS {
        let cluster = cluster_of::<Texts>(3, protocol).await;
        let leader = cluster.node(cluster.leader().await);
        slow_down(&cluster, 2 * MBIT, 200);
        let (term, file) = (leader.status().term, "x".repeat(MIB / 128));
        let client = leader.client().with_timeout(Duration::from_secs(60));
        let calls = futures_util::future::join_all((0..96).map(|_| client.call(&file))).await;
        assert_eq!(calls.into_iter().map(|it| it.unwrap().0).max(), Some(96), "{protocol:?}");
        assert_eq!(leader.status().term, term, "{protocol:?}");
    }
}

/// Keeps nothing, so that its snapshots stay small.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Sink;

impl App for Sink {
    type Command = String;
    type Reply = ();

    fn apply(&mut self, _text: String, _index: u64) {}
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn no_write_fails_when_long_links_lose_most_of_their_bandwidth() {
    for (protocol, is_default) in PROTOCOLS.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let build = move |storage| {
            Node::builder(storage, Sink).options(|it| it.protocol = protocol).group_kind("sink", || Sink)
        };
        let cluster = simulate(3, build).await;
        let groups = cluster.remote().groups();
        groups.create("a", GroupSpec::new("sink").protocol(protocol)).await.unwrap();
        slow_down(&cluster, 1000 * MBIT, 200);
        // The leader remembers the short round trip for a while.
        pass(Duration::from_secs(15)).await;
        let leader = async || match is_default {
            true => cluster.leader().await,
            false => usize::try_from(groups.leader("a").await.unwrap()).unwrap() - 1,
        };
        let before = leader().await;
        let node = cluster.node(before);
        let client = if is_default { node.client() } else { node.groups().open("a").await.unwrap() };
        let (term, text) = (node.status().term, "x".repeat(MIB / 4));
        let callers = futures_util::future::join_all((0..32).map(async |_| {
            loop {
                let outcome = client.call(&text).await;
                assert_eq!(outcome, Ok(()), "{protocol:?}, {is_default}");
            }
        }));
        let network = async {
            pass(Duration::from_secs(7)).await;
            slow_down(&cluster, 32 * MBIT, 200);
            pass(Duration::from_secs(15)).await;
        };
        tokio::select! {
            _ = callers => {}
            () = network => {}
        }
        assert_eq!((leader().await, node.status().term), (before, term), "{protocol:?}, {is_default}");
    }
}
