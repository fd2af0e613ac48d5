//! A simulated cluster runs on one thread, so each test has a recorder of its own. It is always installed after the start.

use std::time::Duration;

use futures_util::future::join_all;
use metrics::set_default_local_recorder;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};
use serde::{Deserialize, Serialize, Serializer};
use synod::testing::Cluster;
use synod::{App, Node};

use super::{Sum, pass, value};
use crate::support::{PROTOCOLS, simulate};

/// Long enough for an election and a sample.
const SETTLE: Duration = Duration::from_secs(10);

struct Scraper(PrometheusRecorder);

/// Nodes are numbered as in [`Cluster`].
impl Scraper {
    fn new() -> Self {
        Self(PrometheusBuilder::new().build_recorder())
    }

    fn of(&self, at: usize, name: &str) -> f64 {
        value(&self.0.handle().render(), name, &[("node", &(at + 1).to_string())])
    }

    fn lag(&self, leader: usize, peer: usize) -> f64 {
        let (node, peer) = ((leader + 1).to_string(), (peer + 1).to_string());
        value(&self.0.handle().render(), "synod_follower_lag_entries", &[("node", &node), ("peer", &peer)])
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn gauges_follow_the_leadership() {
    for protocol in PROTOCOLS {
        let build = move |storage| Node::builder(storage, Sum(0)).options(|it| it.protocol = protocol);
        let (cluster, scraper) = (simulate(3, build).await, Scraper::new());
        let _recorder = set_default_local_recorder(&scraper.0);
        let old = cluster.leader().await;
        let (new, other) = ((old + 1) % 3, (old + 2) % 3);
        let _lock = cluster.node(old).locks().lock("job").await.unwrap();
        pass(SETTLE).await;
        assert_eq!([old, new, other].map(|at| scraper.of(at, "synod_is_leader")), [1.0, 0.0, 0.0]);
        assert_eq!([new, other].map(|at| scraper.lag(old, at)), [0.0; 2]);
        assert_eq!(scraper.of(old, "synod_lock_claims"), 1.0);

        cluster.node(old).transfer(Some(new as u64 + 1)).await.unwrap();
        pass(SETTLE).await;
        assert_eq!([old, new, other].map(|at| scraper.of(at, "synod_is_leader")), [0.0, 1.0, 0.0]);
        assert!(scraper.lag(old, new).is_nan() && scraper.lag(old, other).is_nan());
        assert_eq!([old, new].map(|at| scraper.of(at, "synod_lock_claims")), [0.0, 1.0]);
        for at in 0..3 {
            let status = cluster.node(at).status();
            assert_eq!(scraper.of(at, "synod_has_leader"), 1.0);
            assert_eq!(scraper.of(at, "synod_leader_changes_total"), 1.0);
            assert_eq!(scraper.of(at, "synod_term"), status.term as f64);
            assert_eq!(scraper.of(at, "synod_commit_index"), status.committed as f64);
            assert_eq!(scraper.of(at, "synod_applied_index"), status.applied as f64);
        }
        join_all((0..3).map(|at| cluster.node(at).stop())).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_peer_lags_until_it_is_removed_and_a_stopped_node_has_no_values() {
    let (mut cluster, scraper) = (Cluster::start(3, Sum::default).await.unwrap(), Scraper::new());
    let _recorder = set_default_local_recorder(&scraper.0);
    pass(SETTLE).await;
    cluster.crash(2);
    let (leader, before) = (cluster.node(0), cluster.node(0).status().committed);
    for number in 0..20 {
        leader.call(&number).await.unwrap();
    }
    pass(SETTLE).await;
    assert_eq!([1, 2].map(|at| scraper.lag(0, at)), [0.0, (leader.status().committed - before) as f64]);
    leader.admin().remove(3).await.unwrap();
    pass(SETTLE).await;
    assert!(scraper.lag(0, 2).is_nan());
    leader.stop().await;
    assert_eq!(["synod_is_leader", "synod_has_leader"].map(|name| scraper.of(0, name)), [0.0; 2]);
    assert!(scraper.lag(0, 1).is_nan() && scraper.of(0, "synod_commit_index").is_nan());
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn nobody_has_a_leader_without_a_quorum() {
    for survivor in [0, 1] {
        let (mut cluster, scraper) = (Cluster::start(3, Sum::default).await.unwrap(), Scraper::new());
        let _recorder = set_default_local_recorder(&scraper.0);
        (0..3).filter(|at| *at != survivor).for_each(|at| cluster.crash(at));
        pass(SETTLE).await;
        assert_eq!(scraper.of(survivor, "synod_has_leader"), 0.0, "node {survivor}");
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_commit_takes_a_round_trip_and_is_timed_once_per_batch() {
    let (cluster, scraper) = (Cluster::start(3, Sum::default).await.unwrap(), Scraper::new());
    let leader = cluster.node(cluster.leader().await);
    leader.call(&1).await.unwrap();
    cluster.network(0).set_latency(Duration::from_millis(20));
    pass(SETTLE).await;
    let _recorder = set_default_local_recorder(&scraper.0);
    assert!(join_all((0..50).map(|_| leader.call(&1))).await.iter().all(Result::is_ok));
    let batches = scraper.of(0, "synod_commit_duration_seconds_count");
    let mean = scraper.of(0, "synod_commit_duration_seconds_sum") / batches;
    assert!((1.0..10.0).contains(&batches) && (0.039..0.1).contains(&mean), "{batches} batches of {mean} s");
    assert!((1.0..10.0).contains(&scraper.of(1, "synod_fsync_duration_seconds_count")));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn snapshots_are_counted_and_all_metrics_are_described() {
    let (cluster, scraper) = (Cluster::start(3, Sum::default).await.unwrap(), Scraper::new());
    let _recorder = set_default_local_recorder(&scraper.0);
    cluster.node(0).call(&1).await.unwrap();
    let snapshot = cluster.node(0).handle().snapshot().await.unwrap();
    pass(SETTLE).await;
    assert_eq!([0, 1].map(|at| scraper.of(at, "synod_snapshots_total")), [1.0, 0.0]);
    assert_eq!(scraper.of(0, "synod_snapshot_bytes_total"), snapshot.len as f64);
    assert_eq!(scraper.of(0, "synod_snapshot_duration_seconds_count"), 1.0);
    let text = scraper.0.handle().render();
    for name in text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()) {
        assert!(text.contains(&format!("# HELP {name} ")), "{name} has no description");
    }
}

/// A state that can't be written while it is true.
#[derive(Clone, Default, Deserialize)]
struct Brittle(bool);

impl Serialize for Brittle {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        if self.0 { Err(serde::ser::Error::custom("it is broken")) } else { out.serialize_bool(false) }
    }
}

impl App for Brittle {
    type Command = bool;
    type Reply = ();

    fn apply(&mut self, is_broken: bool, _index: u64) {
        self.0 = is_broken;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn failing_snapshots_of_any_group_are_reported_until_one_succeeds() {
    let build = |storage| {
        let builder = Node::builder(storage, Brittle(false)).group_kind("brittle", Brittle::default);
        builder.options(|it| it.driver.snapshot_after_commands = 1)
    };
    let (cluster, scraper) = (simulate(1, build).await, Scraper::new());
    let (node, _recorder) = (cluster.node(0), set_default_local_recorder(&scraper.0));
    node.groups().create("a", "brittle").await.unwrap();
    let (default, group) = (node.client(), node.groups().open::<Brittle>("a").await.unwrap());
    for (client, is_broken, count, blamed) in [
        (&group, false, 0, None),
        (&group, true, 1, Some("the group \"a\"")),
        (&default, true, 2, Some("the default group")),
        (&group, false, 1, Some("the default group")),
        (&default, false, 0, None),
    ] {
        pass(SETTLE).await;
        client.call(&is_broken).await.unwrap();
        pass(SETTLE).await;
        assert_eq!(scraper.of(0, "synod_snapshots_failing"), f64::from(count));
        let failure = node.admin().details().await.unwrap().snapshot_failure;
        assert_eq!(failure.as_ref().and_then(|it| it.split(':').next()), blamed);
        assert!(failure.as_ref().is_none_or(|it| it.contains("it is broken")), "{failure:?}");
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn failed_snapshots_are_repeated_once_a_full_disk_has_room_again() {
    let build = |storage| Node::builder(storage, Brittle(false)).group_kind("brittle", Brittle::default);
    let (cluster, scraper) = (simulate(1, build).await, Scraper::new());
    let (node, _recorder) = (cluster.node(0), set_default_local_recorder(&scraper.0));
    node.groups().create("a", "brittle").await.unwrap();
    // In memory, only the default group's snapshots need room, so the other group fails in its own way.
    let group = node.groups().open::<Brittle>("a").await.unwrap();
    group.call(&true).await.unwrap();
    node.admin().snapshot(node.identity().id.get()).await.unwrap_err();
    group.call(&false).await.unwrap();
    node.client().call(&false).await.unwrap();
    cluster.storage(0).set_full(true);
    pass(SETTLE).await;
    assert_eq!(scraper.of(0, "synod_snapshots_failing"), 2.0);
    cluster.storage(0).set_full(false);
    pass(SETTLE * 2).await;
    assert_eq!(scraper.of(0, "synod_snapshots_failing"), 0.0);
    assert_eq!(node.admin().details().await.unwrap().snapshot_failure, None);
}

#[tokio::test(start_paused = true)]
async fn the_syncs_and_snapshots_of_all_groups_count_for_their_node() {
    let build = |storage| Node::builder(storage, Sum(0)).group_kind("sum", Sum::default);
    let (cluster, scraper) = (simulate(1, build).await, Scraper::new());
    let (node, mut clients) = (cluster.node(0), Vec::new());
    for name in ["a", "b", "c"] {
        node.groups().create(name, "sum").await.unwrap();
        let client = node.groups().open::<Sum>(name).await.unwrap();
        client.call(&1).await.unwrap();
        clients.push(client);
    }
    cluster.storage(0).set_sync_time(Duration::from_millis(300));
    pass(SETTLE * 3).await;
    let _recorder = set_default_local_recorder(&scraper.0);
    assert!(join_all(clients.iter().map(|it| it.call(&1))).await.iter().all(Result::is_ok));
    assert_eq!(scraper.of(0, "synod_fsync_duration_seconds_count"), 1.0);
    assert_eq!(scraper.of(0, "synod_fsync_duration_seconds_sum"), 0.3);

    let report = node.admin().snapshot(1).await.unwrap();
    assert_eq!(scraper.of(0, "synod_snapshots_total"), 4.0);
    assert_eq!(scraper.of(0, "synod_snapshot_duration_seconds_count"), 4.0);
    assert_eq!(scraper.of(0, "synod_snapshot_bytes_total"), (report.bytes + report.group_bytes) as f64);
    pass(SETTLE).await;
    assert_eq!(scraper.of(0, "synod_group_replicas_diverged"), 0.0);
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn other_groups_report_their_elections_their_lag_and_a_hanging_disk() {
    let build = |storage| Node::builder(storage, Sum(0)).group_kind("sum", Sum::default);
    let (cluster, scraper) = (simulate(3, build).await, Scraper::new());
    let _recorder = set_default_local_recorder(&scraper.0);
    cluster.node(0).groups().create("a", "sum").await.unwrap();
    let client = cluster.node(0).groups().open::<Sum>("a").await.unwrap();
    client.call(&1).await.unwrap();
    pass(SETTLE).await;
    let lag = || (0..3).map(|at| scraper.of(at, "synod_group_follower_lag_entries")).sum::<f64>();
    assert_eq!((scraper.of(2, "synod_group_leader_changes_total"), lag()), (1.0, 0.0));

    cluster.storage(2).set_sync_time(Duration::from_secs(3600));
    for _ in 0..5 {
        client.call(&1).await.unwrap();
    }
    pass(SETTLE).await;
    assert!(lag() >= 5.0, "{}", lag());
    let hangs = |node| {
        value(&scraper.0.handle().render(), "synod_problem", &[("node", node), ("cause", "sync_overdue")])
    };
    assert_eq!(["1", "3"].map(hangs), [0.0, 1.0]);
}
