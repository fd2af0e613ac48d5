//! A replica whose state differs from that of the majority. Checksums are computed on threads, so time isn't paused.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use metrics_exporter_prometheus::PrometheusBuilder;
use serde::{Deserialize, Serialize};
use synod::groups::GroupSpec;
use synod::service::{Frozen, StoreError};
use synod::testing::MemoryNetwork;
use synod::{App, Client, Consistency, Node, NodeBuilder, Protocol, Replica, State};
use synod_kit::Wait;

use super::{PROTOCOLS, quick};
use crate::log::Log;
use crate::support::{Hosts, start_all};

/// Adds numbers, and `error` to each of them.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Sum {
    sum: u64,
    #[serde(skip)]
    error: Arc<AtomicU64>,
}

impl App for Sum {
    type Command = u64;
    type Reply = u64;

    fn apply(&mut self, number: u64, _index: u64) -> u64 {
        self.sum += number + self.error.swap(0, Relaxed);
        self.sum
    }

    /// Also adds to the error, because a restored state no longer shares that with the test.
    fn query(&self, error: u64) -> Option<u64> {
        self.error.fetch_add(error, Relaxed);
        Some(self.sum)
    }
}

fn incidents(hosts: &Hosts, at: usize) -> usize {
    hosts.path(at).join("damaged").read_dir().map_or(0, Iterator::count)
}

/// Three nodes, each with a replica of the default group and of one other.
struct Sums {
    hosts: Hosts,
    errors: [Arc<AtomicU64>; 3],
    nodes: Vec<Node<Replica<Sum>>>,
    /// The group under test. `None` for the default group.
    group: Option<&'static str>,
}

impl Sums {
    async fn start((protocol, group): (Protocol, Option<&'static str>), compare_every: Duration) -> Self {
        let hosts = Hosts::on_disk(&MemoryNetwork::new(), move |it| {
            quick(it);
            (it.protocol, it.compare_every) = (protocol, compare_every);
        });
        let mut this = Self { hosts, errors: Default::default(), nodes: Vec::new(), group };
        this.nodes = start_all(3, &|at| this.builder(at)).await;
        let node = &this.nodes[0];
        node.groups().create("a", GroupSpec::new("sum").protocol(protocol)).await.unwrap();
        let is_complete = async || node.admin().redundancy().await.is_ok_and(|it| it.at_risk.is_empty());
        Wait::DEFAULT.until_async(is_complete).await;
        this
    }

    fn builder(&self, at: usize) -> NodeBuilder<Sum> {
        let error = Arc::clone(&self.errors[at]);
        let new = move || Sum { sum: 0, error: Arc::clone(&error) };
        self.hosts.builder(at, new()).group_kind("sum", new)
    }

    async fn restart(&mut self, at: usize) {
        self.nodes[at].stop().await;
        self.nodes[at] = self.builder(at).start(self.hosts.entry(at)).await.unwrap();
    }

    /// The leader's host, and those of the followers.
    async fn roles(&self) -> [usize; 3] {
        let leader = match self.group {
            Some(name) => self.nodes[0].groups().leader(name).await.unwrap(),
            None => self.nodes[0].admin().overview().await.unwrap().leader,
        };
        let at = self.nodes.iter().position(|it| it.identity().id.get() == leader).unwrap();
        [at, (at + 1) % 3, (at + 2) % 3]
    }

    async fn client(&self, at: usize) -> Client<Sum> {
        match self.group {
            Some(name) => self.nodes[at].groups().open(name).await.unwrap(),
            None => self.nodes[at].client(),
        }
    }

    /// Adds 1, and on this host 1001.
    async fn miscount(&self, at: usize) {
        self.errors[at].store(1000, Relaxed);
        self.client(at).await.call(&1).await.unwrap();
    }

    async fn await_sum(&self, at: usize, sum: u64) {
        let has_sum = async || {
            // Before the host's replica runs, a client would be redirected, and stay with another one.
            self.nodes[at].check_ready().await.map_err(std::io::Error::other)?;
            let found = self.client(at).await.query_stale(&0).await?;
            let other = || {
                std::io::Error::other(format!("host {at} has {found} instead of {sum} in {:?}", self.group))
            };
            Ok((found == sum).then_some(()).ok_or_else(other)?)
        };
        let outcome = Wait::DEFAULT.eventually_async("a sum", has_sum).await;
        assert!(outcome.is_ok(), "{outcome:?}; the leader's host is the first of {:?}", self.roles().await);
    }

    /// Each comparison is an entry of the default group, which is otherwise idle. The other group has a round for every second one.
    async fn await_comparisons(&self, at: usize, count: u64) {
        let applied = async || self.nodes[at].admin().status().await.unwrap().applied;
        let before = applied().await;
        Wait::DEFAULT.until_async(async || applied().await >= before + count).await;
    }

    /// Lets the host take snapshots, and purge its logs.
    async fn purge(&self, at: usize) -> bool {
        self.nodes[at].admin().snapshot(self.nodes[at].identity().id.get()).await.is_ok()
    }

    /// Stops a follower, and waits until the leader queues no more entries for it.
    async fn leave_behind(&self, follower: usize, leader: usize) {
        self.nodes[follower].stop().await;
        self.client(leader).await.call(&0).await.unwrap();
        assert!(self.purge(leader).await);
        self.await_comparisons(leader, 3).await;
    }

    /// Waits until this host's replica is stalled, and not being rebuilt.
    async fn await_held(&self, at: usize) {
        let is_held = async || {
            let details = self.nodes[at].admin().details().await;
            details.is_ok_and(|it| it.stall.is_some_and(|it| it.contains("restart this node to rebuild")))
        };
        Wait::DEFAULT.until_async(is_held).await;
    }

    /// Adds 1 on the leader, and another number on each follower. Returns the roles once the followers are held.
    async fn split_three_ways(&self) -> [usize; 3] {
        let roles @ [leader, first, second] = self.roles().await;
        self.errors[first].store(1000, Relaxed);
        self.errors[second].store(2000, Relaxed);
        assert_eq!(self.client(leader).await.call(&1).await, Ok(1));
        self.await_held(first).await;
        self.await_held(second).await;
        roles
    }

    /// Lets a held replica serve its own state again.
    async fn trust(&mut self, at: usize) {
        let record = self.hosts.path(at).join("identity/outvoted.state");
        Wait::DEFAULT.until_async(async || record.metadata().is_ok()).await;
        self.nodes[at].stop().await;
        std::fs::remove_file(record).unwrap();
        self.restart(at).await;
    }

    fn incidents(&self) -> usize {
        (0..3).map(|at| incidents(&self.hosts, at)).sum()
    }

    async fn stop(self) {
        for node in &self.nodes {
            node.stop().await;
        }
    }
}

const OFTEN: Duration = Duration::from_millis(400);

fn all_groups() -> impl Iterator<Item = (Protocol, Option<&'static str>)> {
    PROTOCOLS.into_iter().flat_map(|it| [(it, None), (it, Some("a"))])
}

#[synod_slow::slow]
#[tokio::test]
async fn a_leader_that_differs_from_the_majority_is_rebuilt_and_so_is_its_snapshot() {
    for group in all_groups() {
        let recorder = PrometheusBuilder::new().build_recorder();
        let _installed = metrics::set_default_local_recorder(&recorder);
        let mut sums = Sums::start(group, Duration::from_secs(2)).await;
        let [wrong, followers @ ..] = sums.roles().await;
        sums.miscount(wrong).await;
        // A follower that lacked the entry would get the wrong state with the snapshot.
        for at in followers {
            sums.await_sum(at, 1).await;
        }
        // This fails if the replica has been found out already.
        sums.purge(wrong).await;

        let rebuilds = || {
            let text = recorder.handle().render();
            text.lines()
                .filter(|it| it.starts_with("synod_replica_rebuilds_total") && it.ends_with(" 1"))
                .count()
        };
        for _ in 0..2 {
            Wait::DEFAULT.until_async(async || incidents(&sums.hosts, wrong) > 0 && rebuilds() > 0).await;
            sums.await_sum(wrong, 1).await;
            sums.restart(wrong).await;
        }
        assert_eq!((sums.incidents(), rebuilds()), (1, 1));
        sums.stop().await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn only_the_leader_answers_if_all_replicas_differ_and_a_restart_rebuilds_the_others() {
    for group in all_groups() {
        let mut sums = Sums::start(group, OFTEN).await;
        let [leader, followers @ ..] = sums.split_three_ways().await;
        sums.await_comparisons(leader, 4).await;
        for at in 0..3 {
            assert_eq!(sums.client(at).await.query(&0).await, Ok(1));
        }
        assert_eq!((sums.client(followers[0]).await.call(&1).await, sums.incidents()), (Ok(2), 0));

        for at in followers {
            sums.restart(at).await;
            Wait::DEFAULT.until_async(async || incidents(&sums.hosts, at) == 1).await;
            sums.await_sum(at, 2).await;
        }
        sums.stop().await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn an_operator_can_continue_with_a_held_state_after_the_loss_of_the_leader() {
    let mut sums = Sums::start((Protocol::Raft, None), OFTEN).await;
    let [leader, trusted, other] = sums.split_three_ways().await;
    sums.nodes[leader].stop().await;
    // The state is in memory, so the replica applies its log again.
    sums.errors[trusted].store(1000, Relaxed);
    sums.trust(trusted).await;
    sums.await_sum(trusted, 1001).await;
    sums.restart(other).await;
    sums.await_sum(other, 1001).await;
    sums.stop().await;
}

#[synod_slow::slow]
#[tokio::test]
async fn a_leader_and_a_copy_of_its_state_stall_another_replica_but_do_not_overwrite_it() {
    for group in all_groups() {
        let mut sums = Sums::start(group, OFTEN).await;
        let [wrong, copy, right] = sums.roles().await;
        sums.leave_behind(copy, wrong).await;
        sums.miscount(wrong).await;
        sums.await_sum(right, 1).await;
        assert!(sums.purge(wrong).await);
        // The second time, the copy restores the state from its own disk.
        for _ in 0..2 {
            sums.restart(copy).await;
            sums.await_sum(copy, 1001).await;
            sums.client(wrong).await.call(&0).await.unwrap();
            sums.await_held(right).await;
            assert_eq!((sums.incidents(), sums.client(right).await.query(&0).await), (0, Ok(1001)));
        }
        sums.stop().await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_copy_counts_once_a_comparison_has_confirmed_it() {
    let mut sums = Sums::start((Protocol::Raft, None), OFTEN).await;
    let [leader, copy, wrong] = sums.roles().await;
    sums.leave_behind(copy, leader).await;
    sums.client(leader).await.call(&1).await.unwrap();
    assert!(sums.purge(leader).await);
    sums.restart(copy).await;
    sums.await_sum(copy, 1).await;
    sums.await_comparisons(copy, 6).await;
    sums.miscount(wrong).await;
    Wait::DEFAULT.until_async(async || incidents(&sums.hosts, wrong) == 1).await;
    sums.await_sum(wrong, 2).await;
    sums.stop().await;
}

#[synod_slow::slow]
#[tokio::test]
async fn an_idle_group_that_differs_during_an_upgrade_is_rebuilt_after_it() {
    let sums = Sums::start((Protocol::Raft, Some("a")), OFTEN).await;
    let other = sums.hosts.builder(3, Sum::default()).group_kind("sum", Sum::default);
    let other = other.group_kind("new", Sum::default);
    let other = other.start(sums.hosts.entry(3)).await.unwrap();
    let [_, wrong, _] = sums.roles().await;
    sums.miscount(wrong).await;
    sums.await_sum(wrong, 1001).await;
    // Meanwhile, the group has had its last comparison.
    sums.await_comparisons(wrong, 12).await;
    assert_eq!(sums.incidents(), 0);

    sums.nodes[0].admin().remove(other.identity().id.get()).await.unwrap();
    Wait::DEFAULT.until_async(async || incidents(&sums.hosts, wrong) == 1).await;
    sums.await_sum(wrong, 1).await;
    other.stop().await;
    sums.stop().await;
}

#[synod_slow::slow]
#[tokio::test]
async fn a_replica_whose_difference_returns_is_held_until_its_node_restarts() {
    for group in all_groups() {
        let ((log, _guard), mut sums) = (Log::capture(), Sums::start(group, OFTEN).await);
        let [leader, wrong, _] = sums.roles().await;
        sums.miscount(wrong).await;
        Wait::DEFAULT.until_async(async || log.count("was rebuilt from the leader's") == 1).await;
        sums.restart(wrong).await;
        sums.await_sum(wrong, 1).await;
        sums.client(wrong).await.query_stale(&1000).await.unwrap();
        sums.client(leader).await.call(&1).await.unwrap();
        sums.await_held(wrong).await;
        assert_eq!((sums.incidents(), sums.client(wrong).await.query(&0).await), (1, Ok(2)));
        sums.await_comparisons(leader, 4).await;
        assert_eq!(sums.incidents(), 1);

        sums.restart(wrong).await;
        Wait::DEFAULT.until_async(async || sums.incidents() == 2).await;
        sums.await_sum(wrong, 2).await;
        sums.stop().await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_leader_whose_difference_returns_hands_over_to_the_majority() {
    for protocol in PROTOCOLS {
        let ((log, _guard), sums) = (Log::capture(), Sums::start((protocol, None), OFTEN).await);
        let [_, wrong, _] = sums.roles().await;
        sums.miscount(wrong).await;
        Wait::DEFAULT.until_async(async || log.count("was rebuilt from the leader's") == 1).await;
        sums.await_sum(wrong, 1).await;
        let node = &sums.nodes[wrong];
        node.admin().transfer(Some(node.identity().id.get())).await.unwrap();
        node.client().query_stale(&1000).await.unwrap();
        node.call(&1).await.unwrap();
        Wait::DEFAULT.until_async(async || sums.roles().await[0] != wrong).await;
        sums.await_held(wrong).await;
        assert_eq!((sums.incidents(), node.client().query(&0).await), (1, Ok(2)));
        sums.stop().await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn an_outvoted_replica_serves_again_although_the_others_have_diverged_since() {
    let sums = Sums::start((Protocol::Raft, None), Duration::from_secs(3600)).await;
    let [leader, wrong, other] = sums.roles().await;
    sums.miscount(wrong).await;
    sums.await_sum(other, 1).await;
    sums.errors[other].store(500, Relaxed);
    let handle = sums.nodes[leader].handle();
    let check = handle.read(Consistency::Stale, Replica::check).await.unwrap();
    let command = Replica::<Sum>::plain(&1).unwrap();
    tokio::try_join!(handle.propose(check), handle.propose(command)).unwrap();
    Wait::DEFAULT.until_async(async || incidents(&sums.hosts, wrong) == 1).await;
    sums.await_sum(wrong, 2).await;
    Wait::DEFAULT.until_async(async || sums.client(other).await.query(&0).await == Ok(2)).await;
    sums.stop().await;
}

#[synod_slow::slow]
#[tokio::test]
async fn the_comparison_is_repeated_if_a_snapshot_takes_the_deciding_voter_past_it() {
    for protocol in PROTOCOLS {
        let mut sums = Sums::start((protocol, None), Duration::from_secs(3600)).await;
        let [leader, wrong, absent] = sums.roles().await;
        sums.nodes[absent].stop().await;
        let node = &sums.nodes[leader];
        let is_missed = async || node.admin().redundancy().await.is_ok_and(|it| !it.at_risk.is_empty());
        Wait::DEFAULT.until_async(is_missed).await;
        sums.miscount(wrong).await;
        let check = node.handle().read(Consistency::Stale, Replica::check).await.unwrap();
        node.handle().propose(check).await.unwrap();
        assert!(sums.purge(leader).await);
        sums.await_sum(wrong, 1001).await;
        sums.restart(absent).await;
        Wait::DEFAULT.until_async(async || sums.client(wrong).await.query(&0).await == Ok(1)).await;
        sums.stop().await;
    }
}

/// A map that is serialized as a list of pairs, in any order.
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "Vec<(u64, u64)>", into = "Vec<(u64, u64)>")]
struct Pairs {
    map: HashMap<u64, u64>,
    factor: u64,
}

impl From<Vec<(u64, u64)>> for Pairs {
    fn from(pairs: Vec<(u64, u64)>) -> Self {
        Self { map: HashMap::from_iter(pairs), factor: 1 }
    }
}

impl From<Pairs> for Vec<(u64, u64)> {
    fn from(pairs: Pairs) -> Self {
        Self::from_iter(pairs.map)
    }
}

impl App for Pairs {
    type Command = (u64, u64);
    type Reply = ();

    fn apply(&mut self, (key, value): (u64, u64), _index: u64) {
        self.map.insert(key, value * self.factor);
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_map_that_is_written_as_a_list_is_rebuilt_only_if_its_content_differs() {
    for protocol in PROTOCOLS {
        let hosts = Hosts::on_disk(&MemoryNetwork::new(), move |it| {
            quick(it);
            (it.protocol, it.compare_every) = (protocol, OFTEN);
        });
        let nodes =
            start_all(3, &|at| hosts.builder(at, Pairs { map: HashMap::new(), factor: [1, 1, 2][at] })).await;
        for key in 0..2 {
            nodes[0].call(&(key, 0)).await.unwrap();
        }
        let end = nodes[0].status().applied + 10;
        let keep_reading = async || {
            for node in &nodes {
                node.read(Consistency::Stale, |_| ()).await.unwrap();
            }
            nodes[0].status().applied >= end
        };
        Wait::DEFAULT.until_async(keep_reading).await;
        assert_eq!([0, 1, 2].map(|at| incidents(&hosts, at)), [0; 3]);

        // With so many entries, no two replicas have the same order.
        for key in 2..=20 {
            nodes[0].call(&(key, key / 20)).await.unwrap();
        }
        let last = async || nodes[2].read(Consistency::Stale, |it| it.map.get(&20).copied()).await;
        Wait::DEFAULT.until_async(async || last().await == Ok(Some(1))).await;
        assert_eq!([0, 1, 2].map(|at| incidents(&hosts, at)), [0, 0, 1]);
    }
}

/// Equal states, of which one writes another snapshot.
struct Uneven(u8);

impl App for Uneven {
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): (), _index: u64) {}
}

impl State for Uneven {
    fn freeze(&self) -> Result<Frozen, StoreError> {
        let bytes = [self.0];
        Ok(Box::new(move |out| out.write_all(&bytes)))
    }

    fn stored(&self) -> Result<Option<(u64, Vec<synod::service::Note>)>, StoreError> {
        Ok(None)
    }

    fn restore(&mut self, _: &mut dyn std::io::Read) -> Result<(), StoreError> {
        Ok(())
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_state_whose_snapshots_may_vary_is_only_reported() {
    let hosts = Hosts::on_disk(&MemoryNetwork::new(), |it| {
        quick(it);
        it.compare_every = Duration::from_millis(500);
    });
    let nodes = start_all(3, &|at| hosts.builder(at, Uneven(u8::from(at == 0)))).await;
    Wait::DEFAULT.until_async(async || nodes[0].diverged().await.is_ok_and(|it| it.is_some())).await;
    nodes[0].client().call(&()).await.unwrap();
    nodes[0].check_ready().await.unwrap();
    assert_eq!(incidents(&hosts, 0), 0);
}
