//! A replica that can't apply a command keeps storing and voting, and the others go on.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::groups::GroupSpec;
use synod::testing::{Cluster, MemoryNetwork};
use synod::{App, ApplyError, CallError, Client, Consistency, Context, Node, Protocol, StartError};
use synod_kit::until_async;

use super::{PROTOCOLS, quick};
use crate::support::{Hosts, assert_says, pass, simulate, soon};

/// A broken one fails on [`FATAL`], after it has changed its state.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Sum {
    sum: u64,
    #[serde(skip)]
    is_broken: bool,
}

const FATAL: u64 = 13;

impl App for Sum {
    type Command = u64;
    type Reply = u64;

    fn execute(&mut self, number: u64, _: &mut Context<Self>) -> Result<u64, ApplyError> {
        self.sum += number;
        if self.is_broken && number == FATAL {
            return Err(ApplyError::local("the disk is on fire"));
        }
        Ok(self.sum)
    }

    fn query(&self, _: u64) -> Option<u64> {
        Some(self.sum)
    }
}

/// The nodes with these numbers are broken until they restart.
async fn start(nodes: usize, protocol: Protocol, broken: &[usize]) -> Cluster<Sum> {
    let (started, broken) = (Arc::new(AtomicU64::new(0)), broken.to_vec());
    let build = move |storage| {
        let is_broken = broken.contains(&usize::try_from(started.fetch_add(1, Relaxed)).unwrap());
        let new = move || Sum { sum: 0, is_broken };
        Node::builder(storage, new()).group_kind("sum", new).options(|it| it.protocol = protocol)
    };
    simulate(nodes, build).await
}

async fn assert_stalled(node: &Node<synod::Replica<Sum>>, text: &str) {
    let why = node.check_ready().await.unwrap_err();
    assert!(why.contains(text) && why.contains("the disk is on fire"), "{why}");
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn the_only_healthy_node_also_takes_over_if_its_answers_are_late() {
    let cluster = start(3, Protocol::Raft, &[0, 1]).await;
    cluster.network(0).set_latency(Duration::from_millis(300));
    assert_eq!(cluster.node(0).client().with_timeout(Duration::from_secs(20)).call(&FATAL).await, Ok(13));
    assert_eq!(cluster.leader().await, 2);
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn the_only_healthy_node_takes_over_and_the_stalled_ones_vote_for_it() {
    for protocol in PROTOCOLS {
        let mut cluster = start(3, protocol, &[0, 1]).await;
        assert_eq!(cluster.leader().await, 0);
        assert_eq!(cluster.node(0).call(&FATAL).await, Ok(13));
        assert_eq!(cluster.leader().await, 2);
        for at in 0..2 {
            assert_stalled(cluster.node(at), "is stalled: can't apply entry").await;
            let read = cluster.node(at).read(Consistency::Stale, |it| it.sum).await;
            assert!(read.unwrap_err().to_string().contains("on fire"));
            assert_eq!(cluster.node(at).client().query(&0).await, Ok(13));
        }
        cluster.crash(1);
        assert_eq!(cluster.node(0).call(&1).await, Ok(14));
        cluster.restart(1).await.unwrap();
        assert_eq!(soon(cluster.node(1).read(Consistency::Linearizable, |it| it.sum)).await, Ok(14));
        pass(Duration::from_secs(2)).await;
        cluster.node(1).check_ready().await.unwrap();
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_full_leader_says_so_if_the_nodes_with_room_are_stalled() {
    let cluster = start(3, Protocol::Raft, &[1, 2]).await;
    let groups = cluster.node(0).groups();
    groups.create("a", GroupSpec::new("sum")).await.unwrap();
    let client: Client<Sum> = groups.open("a").await.unwrap();
    assert_eq!(client.call(&FATAL).await, Ok(13));
    cluster.storage(0).set_full(true);
    pass(Duration::from_secs(2)).await;
    let refused = client.call(&1).await;
    assert!(matches!(refused, Err(CallError::DiskFull(_))), "{refused:?}");
    cluster.storage(0).set_full(false);
    pass(Duration::from_secs(3)).await;
    assert_eq!(client.call(&1).await, Ok(14));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_group_leaves_its_preferred_leader_while_that_is_stalled() {
    for protocol in PROTOCOLS {
        let mut cluster = start(3, protocol, &[0]).await;
        let (groups, broken) = (cluster.node(1).groups(), cluster.node(0).identity().id.get());
        let mut clients: Vec<(String, Client<Sum>)> = Vec::new();
        for name in ["a", "b", "c"] {
            groups.create(name, GroupSpec::new("sum").protocol(protocol)).await.unwrap();
            clients.push((name.to_owned(), groups.open(name).await.unwrap()));
        }
        let led = async || {
            let mut led = 0;
            for (name, _) in &clients {
                led += usize::from(groups.leader(name).await.unwrap() == broken);
            }
            led
        };
        assert_eq!(led().await, 1);
        for (_, client) in &clients {
            assert_eq!(client.call(&FATAL).await, Ok(13));
        }
        pass(Duration::from_secs(10)).await;
        assert_stalled(cluster.node(0), "the replica of the group").await;
        // A transfer would add an entry.
        let indexes = async || {
            let mut indexes = Vec::new();
            for (_, client) in &clients {
                let mut watch = client.watch_from_now().await.unwrap();
                client.call(&0).await.unwrap();
                indexes.push(watch.next().await.unwrap().index);
            }
            indexes
        };
        let before = indexes().await;
        pass(Duration::from_secs(20)).await;
        assert_eq!(indexes().await, before.iter().map(|index| index + 1).collect::<Vec<_>>());

        cluster.restart(0).await.unwrap();
        pass(Duration::from_secs(20)).await;
        cluster.node(0).check_ready().await.unwrap();
        assert_eq!(led().await, 1);
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn without_a_healthy_node_clients_learn_the_cause_but_get_no_reply() {
    for nodes in [1, 3] {
        let cluster = start(nodes, Protocol::Raft, &[0, 1, 2]).await;
        assert!(matches!(cluster.node(0).call(&FATAL).await, Err(CallError::Unknown(_))));
        let term = cluster.node(0).handle().status().term.get();
        let error = cluster.node(0).call(&1).await.unwrap_err();
        assert!(!error.may_have_happened() && error.to_string().contains("on fire"), "{error}");
        assert!(cluster.node(0).handle().status().term.get() - term < 50);
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn stalled_replicas_keep_their_leader_until_one_of_them_recovers() {
    for group in 0..2 {
        let mut cluster = start(3, Protocol::Raft, &[0, 1, 2]).await;
        let client = clients(&cluster).await[group].clone();
        let before = client.watch_from_now().await.unwrap().after();
        assert!(matches!(client.call(&FATAL).await, Err(CallError::Unknown(_))));
        pass(Duration::from_secs(60)).await;
        cluster.restart(1).await.unwrap();
        assert_eq!(client.call(&1).await, Ok(14));
        // Each term adds an entry.
        let entries = client.watch_from_now().await.unwrap().after() - before;
        assert!(entries < 20, "{entries}");
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_joiner_that_stalls_says_why() {
    let hosts = Hosts::in_memory(&MemoryNetwork::seeded(0), |_| ());
    let first = hosts.start::<Sum>(0, hosts.entry(0)).await;
    // The joiner is waiting for news of its membership by the time that it has stored the command.
    hosts.memories[1].set_sync_time(Duration::from_millis(100));
    assert_eq!(first.call(&FATAL).await, Ok(13));
    let joiner = hosts.builder(1, Sum { sum: 0, is_broken: true });
    let error = soon(joiner.start(hosts.entry(1))).await.unwrap_err();
    assert!(matches!(&error, StartError::Failed(why) if why.contains("the disk is on fire")), "{error}");
    let corrected = hosts.start::<Sum>(1, hosts.entry(1)).await;
    assert_eq!(soon(corrected.read(Consistency::Linearizable, |it| it.sum)).await, Ok(13));
}

/// The default group and another one.
async fn clients(cluster: &Cluster<Sum>) -> [Client<Sum>; 2] {
    let remote = cluster.remote();
    remote.groups().create("a", GroupSpec::new("sum")).await.unwrap();
    [remote.client(), remote.groups().open("a").await.unwrap()]
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn the_last_replica_that_applies_commands_may_neither_stop_nor_be_drained_for_its_removal() {
    for (group, name) in ["the default group", "the group \"a\""].into_iter().enumerate() {
        let mut cluster = start(3, Protocol::Raft, &[0, 1]).await;
        let client = clients(&cluster).await[group].clone();
        assert_eq!(client.call(&FATAL).await, Ok(13));
        pass(Duration::from_secs(3)).await;
        let admin = cluster.remote().admin();
        let [stalled, healthy] = [0, 2].map(|at| cluster.node(at).identity().id.get());
        admin.can_stop(&[stalled]).await.unwrap();
        for refused in [admin.can_stop(&[healthy]).await, admin.remove(healthy).await] {
            assert_says(refused.unwrap_err(), &format!("{name} needs node {healthy}"));
        }
        assert!(cluster.remote().groups().nodes().await.unwrap().iter().all(|it| !it.is_draining));

        for at in 0..2 {
            cluster.restart(at).await.unwrap();
        }
        pass(Duration::from_secs(10)).await;
        admin.can_stop(&[healthy]).await.unwrap();
        cluster.crash(2);
        assert_eq!(client.call(&1).await, Ok(14));
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_replica_that_applies_commands_is_not_removed() {
    let started = AtomicU64::new(0);
    let build =
        move |storage| Node::builder(storage, Sum { sum: 0, is_broken: started.fetch_add(1, Relaxed) < 2 });
    let cluster = simulate(3, build).await;
    assert_eq!(cluster.node(0).call(&FATAL).await, Ok(13));
    let (admin, [stalled, healthy]) =
        (cluster.remote().admin(), [0, 2].map(|at| cluster.node(at).identity().id.get()));
    assert_says(admin.remove(healthy).await.unwrap_err(), "its other voters are stalled");
    admin.remove(stalled).await.unwrap();
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_group_that_is_stalled_everywhere_leaves_its_nodes_ready_for_the_others() {
    let cluster = start(3, Protocol::Raft, &[0, 1, 2]).await;
    let [default, other] = clients(&cluster).await;
    assert!(matches!(other.call(&FATAL).await, Err(CallError::Unknown(_))));
    for at in 0..3 {
        cluster.node(at).check_ready().await.unwrap();
    }
    assert_eq!(default.call(&1).await, Ok(1));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_stalled_node_is_not_preferred() {
    let started = AtomicU64::new(0);
    let build = move |storage| {
        let is_broken = started.fetch_add(1, Relaxed) == 0;
        Node::builder(storage, Sum { sum: 0, is_broken }).options(|it| it.leader_priority = is_broken.into())
    };
    let cluster = simulate(3, build).await;
    assert_eq!(cluster.remote().client::<Sum>().call(&FATAL).await, Ok(FATAL));
    let term = cluster.node(1).status().term;
    pass(Duration::from_secs(15)).await;
    assert_ne!(cluster.leader().await, 0);
    assert_eq!(cluster.node(1).status().term, term);
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn nodes_stay_ready_if_each_has_a_stalled_replica_of_another_group() {
    const KINDS: [&str; 3] = ["a", "b", "c"];
    let started = AtomicU64::new(0);
    let build = move |storage| {
        let own = started.fetch_add(1, Relaxed);
        (0..).zip(KINDS).fold(Node::builder(storage, Sum::default()), |node, (at, kind)| {
            node.group_kind(kind, move || Sum { sum: 0, is_broken: at == own })
        })
    };
    let cluster = simulate(3, build).await;
    let groups = cluster.remote().groups();
    for (kind, expected) in KINDS.into_iter().zip([[false, true, true], [false, false, true], [true; 3]]) {
        groups.create(kind, kind).await.unwrap();
        assert_eq!(groups.open::<Sum>(kind).await.unwrap().call(&FATAL).await, Ok(13));
        pass(Duration::from_secs(10)).await;
        for (at, is_ready) in expected.into_iter().enumerate() {
            assert_eq!(cluster.node(at).check_ready().await.is_ok(), is_ready, "node {at} after {kind}");
        }
    }
}

/// Its commands wait while the test holds [`GATE`].
#[derive(Clone, Default, Serialize, Deserialize)]
struct Gated;

static GATE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

impl App for Gated {
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): (), _index: u64) {
        drop(GATE.blocking_lock());
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_group_that_hangs_everywhere_does_not_keep_a_new_node_unready() {
    let hosts = Hosts::on_disk(&MemoryNetwork::new(), quick);
    let start = |at| hosts.builder(at, Sum::default()).group_kind("gated", || Gated).start(hosts.entry(at));
    let first = start(0).await.unwrap();
    first.groups().create("a", "gated").await.unwrap();
    let client = first.groups().open::<Gated>("a").await.unwrap();
    client.call(&()).await.unwrap();
    let _closed = GATE.lock().await;
    client.with_timeout(Duration::from_millis(500)).call(&()).await.unwrap_err();

    let node = start(1).await.unwrap();
    let hangs = async || {
        tokio::time::pause();
        tokio::time::advance(Duration::from_millis(100)).await;
        tokio::time::resume();
        node.admin().details().await.unwrap().stall.is_some_and(|it| it.contains("may hang"))
    };
    until_async(hangs).await;
    until_async(async || node.check_ready().await.is_ok()).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_joins_although_its_disk_is_slow_and_another_replica_is_stalled() {
    let hosts = Hosts::in_memory(&MemoryNetwork::seeded(0), |_| ());
    let first = hosts.start::<Sum>(0, hosts.entry(0)).await;
    let broken = hosts.builder(1, Sum { sum: 0, is_broken: true }).start(hosts.entry(1)).await.unwrap();
    assert_eq!(first.call(&FATAL).await, Ok(13));
    pass(Duration::from_secs(3)).await;
    assert_stalled(&broken, "is stalled").await;
    hosts.memories[2].set_sync_time(Duration::from_millis(100));
    let joined = hosts.start::<Sum>(2, hosts.entry(2)).await;
    assert_eq!(soon(joined.read(Consistency::Linearizable, |it| it.sum)).await, Ok(13));
}
