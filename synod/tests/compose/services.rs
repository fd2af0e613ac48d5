//! What every user would otherwise write: leader tasks, holders, ids, updates and the member list.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::TryStreamExt as _;
use futures_util::future::{join_all, try_join_all};
use synod::lease::fence::Gate;
use synod::membership::gossip::State;
use synod::testing::Cluster;
use synod::{
    CallError, ChangeError, Consistency, Fence, Members, Node, RegisterClient, Registers, Remote, Start,
};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::{List, soon, stays_pending};
use crate::support::{local, pass, simulate};

const TTL: Duration = Duration::from_secs(3);

#[tokio::test(start_paused = true)]
async fn a_task_runs_while_its_node_leads() {
    struct Running(mpsc::UnboundedSender<(u64, bool)>, u64);
    impl Drop for Running {
        fn drop(&mut self) {
            self.0.send((self.1, false)).unwrap();
        }
    }

    let (cluster, (sender, mut events)) =
        (Cluster::start(3, List::default).await.unwrap(), mpsc::unbounded_channel());
    let (node, admin) = (cluster.node(1).clone(), cluster.remote().admin());
    let task = tokio::spawn(async move {
        let work = || async {
            let running = Running(sender.clone(), node.status().term);
            sender.send((running.1, true)).unwrap();
            std::future::pending::<()>().await;
        };
        node.while_leader(work).await
    });
    stays_pending(Duration::from_secs(5), events.recv()).await;
    for _ in 0..2 {
        admin.transfer(Some(2)).await.unwrap();
        let (term, is_running) = soon(events.recv()).await.unwrap();
        admin.transfer(Some(1)).await.unwrap();
        assert_eq!((is_running, soon(events.recv()).await), (true, Some((term, false))));
    }
    assert_eq!(cluster.node(0).while_leader(|| async { 7 }).await, Some(7));
    cluster.node(1).stop().await;
    assert_eq!(soon(task).await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_is_cut_off_is_fenced_and_watchers_see_its_successor() {
    let cluster = Cluster::start(3, List::default).await.unwrap();
    let (host, node) = (cluster.network(0).host(), cluster.node(1));
    let remote = Remote::connect_on(host.clone(), [node.address().to_string()]);
    let mut holders = node
        .locks()
        .watch_holders("leader")
        .map_ok(|all| all.into_iter().map(|it| it.name).collect::<Vec<_>>());
    assert_eq!(holders.try_next().await, Ok(Some(vec![])));
    let old = remote.locks().named("old").with_ttl(TTL).lock("leader").await.unwrap();
    assert_eq!(holders.try_next().await.unwrap().unwrap(), ["old"]);
    // It can be sent to another process.
    let fence: Fence = serde_json::from_str(&serde_json::to_string(&Fence::from(&old)).unwrap()).unwrap();
    assert_eq!(node.call_fenced(fence.clone(), &1).await, Ok(1));

    host.isolate();
    let new = node.locks().named("new").lock("leader").await.unwrap();
    assert_eq!(holders.try_next().await.unwrap().unwrap(), ["new"]);
    assert_eq!(
        node.call_fenced(fence, &2).await,
        Err(CallError::Fenced),
        "although the new holder has written nothing"
    );
    assert_eq!(node.call_fenced(&new, &3).await, Ok(2));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_cluster_that_uses_no_lock_writes_nothing_about_them() {
    let cluster = Cluster::start(3, List::default).await.unwrap();
    let before = cluster.node(0).handle().read(Consistency::Linearizable, synod::Replica::last).await;
    cluster.remote().admin().transfer(None).await.unwrap();
    stays_pending(Duration::from_secs(10), cluster.node(0).stopped()).await;
    assert_eq!(cluster.node(0).handle().read(Consistency::Linearizable, synod::Replica::last).await, before);
}

#[tokio::test(start_paused = true)]
async fn ids_are_unique_and_need_no_leader() {
    let mut cluster = Cluster::start(3, List::default).await.unwrap();
    let locks = cluster.remote().locks();
    let generators = try_join_all((0..4).map(|_| locks.snowflakes("jobs"))).await.unwrap();
    let leader = cluster.leader().await;
    cluster.crash(leader);
    let (crashed, mut ids) = (Instant::now(), BTreeSet::new());
    for generator in generators.iter().cycle().take(400) {
        assert!(ids.insert(generator.next().await.unwrap()));
    }
    assert!(crashed.elapsed() < Duration::from_millis(500), "they have waited for the election");

    // The leases are renewed for longer than their TTL, and are replaced after they were lost.
    let (name, first) =
        (|id: synod::idgen::SnowflakeId| format!("jobs/{}", id.node()), generators[0].next().await.unwrap());
    pass(Duration::from_secs(60)).await;
    locks.revoke(&locks.holders(&name(first)).await.unwrap()[0]).await.unwrap();
    pass(Duration::from_secs(30)).await;
    let later = generators[0].next().await.unwrap();
    assert!(later.node() != first.node() && locks.holders(&name(later)).await.unwrap().len() == 1);
}

async fn increment(registers: &RegisterClient) -> u64 {
    let count = |bytes: Option<&[u8]>| bytes.map_or(0, |bytes| u64::from_le_bytes(bytes.try_into().unwrap()));
    count(
        registers
            .update("count", |old| Some((count(old) + 1).to_le_bytes().to_vec()))
            .await
            .unwrap()
            .as_deref(),
    )
}

/// The client next to the leader needs no round trip, and never pauses.
#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_distant_updater_gets_its_turn() {
    let cluster = Cluster::start(3, List::default).await.unwrap();
    cluster.network(0).set_latency(Duration::from_millis(10));
    let (near, far) = (cluster.node(cluster.leader().await).registers(), cluster.remote().registers());
    let busy = async {
        loop {
            increment(&near).await;
        }
    };
    let last = tokio::select! {
        last = async { join_all((0..10).map(|_| increment(&far))).await.into_iter().max() } => last,
        () = busy => None,
    };
    assert!(last.is_some_and(|last| last < 200), "{last:?}");
}

#[tokio::test(start_paused = true)]
async fn plain_operations_see_the_value_of_an_updated_register() {
    let cluster = Cluster::start(1, List::default).await.unwrap();
    let registers = cluster.remote().registers();
    registers.set("key", "a").await.unwrap();
    assert_eq!(
        registers.update("key", |old| Some([old.unwrap(), b"b"].concat())).await,
        Ok(Some("ab".into()))
    );
    assert_eq!(registers.compare_and_set("key", Some("a".into()), "x").await, Ok(false));
    assert_eq!(registers.compare_and_set("key", Some("ab".into()), "c").await, Ok(true));
    assert_eq!(registers.get("key").await, Ok(Some("c".into())));
    assert_eq!(registers.update("key", |_| None::<Vec<u8>>).await, Ok(None));
    // This looks like what `update` stores.
    let tricky = [b"\xff\x00synod update\x00\x01".as_slice(), &[0; 5]].concat();
    assert_eq!(registers.compare_and_set("key", None, tricky.clone()).await, Ok(true));
    assert_eq!(registers.get("key").await, Ok(Some(tricky.clone().into())));
    assert_eq!(registers.compare_and_set("key", Some(tricky.into()), "d").await, Ok(true));
    for len in [300 << 10, 2 << 20] {
        assert_eq!(registers.set("key", vec![0; len]).await, Err(ChangeError::TooLarge(256 << 10)));
    }
}

#[synod_slow::slow]
#[tokio::test(flavor = "multi_thread")]
async fn leaderless_registers_count_exactly_for_local_and_remote_updaters() {
    let data = tempfile::tempdir().unwrap();
    let addresses = synod_kit::ports::reserve_many::<3>().unwrap().map(|it| it.to_string());
    let nodes = soon(try_join_all(
        (1..=3).map(|id| Registers::open(data.path().join(id.to_string()), id, &addresses)),
    ))
    .await
    .unwrap();
    let (remotes, calls) =
        (addresses.map(|address| Remote::connect([address]).registers()), AtomicU64::new(0));
    let remote = join_all(remotes.iter().cycle().take(30).map(increment));
    let add = |old: Option<&[u8]>| {
        calls.fetch_add(1, Ordering::Relaxed);
        Some((old.map_or(0, |old| u64::from_le_bytes(old.try_into().unwrap())) + 1).to_le_bytes().to_vec())
    };
    let local = try_join_all(nodes.iter().cycle().take(30).map(|node| node.update("count", add)));
    let (remote, local) = soon(futures_util::future::join(remote, local)).await;
    let local = local.unwrap().into_iter().map(|it| u64::from_le_bytes(it.unwrap()[..].try_into().unwrap()));
    assert_eq!(remote.into_iter().chain(local).collect::<BTreeSet<_>>(), (1..=60).collect());
    assert_eq!(remotes[0].get("count").await, Ok(Some(60u64.to_le_bytes().to_vec().into())));
    assert!(calls.into_inner() >= 30);
    join_all(nodes.iter().map(Registers::stop)).await;
}

async fn until_states(members: &mut Members, expected: &[State]) {
    while members.list().iter().map(|member| member.state).collect::<Vec<_>>() != expected {
        soon(members.next()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn gossip_shares_the_port_and_the_ids() {
    let mut cluster = simulate(3, |storage| Node::builder(storage, List::default()).gossip("zone a")).await;
    let mut members = cluster.node(0).gossip().unwrap();
    until_states(&mut members, &[State::Alive; 3]).await;
    let last = members.list().pop().unwrap();
    assert_eq!(
        (last.id.get(), last.address, &last.metadata[..]),
        (3, cluster.node(2).address(), &b"zone a"[..])
    );
    cluster.crash(2);
    until_states(&mut members, &[State::Alive, State::Alive, State::Dead]).await;
    cluster.restart(2).await.unwrap();
    cluster.node(1).stop().await;
    until_states(&mut members, &[State::Alive, State::Left, State::Alive]).await;
}

#[synod_slow::slow]
#[tokio::test]
async fn recovery_keeps_registers_and_a_bare_replica_refuses_to_lose_them() {
    let data = tempfile::tempdir().unwrap();
    let builder = || local::<List>(data.path());
    let node = builder().start(Start::Bootstrap).await.unwrap();
    node.registers().set("key", "value").await.unwrap();
    node.stop().await;
    let bare = synod::Replica::new(List::default()).unwrap();
    let refused = synod::DataDirectory::open(data.path()).unwrap().recover(bare, node.address()).unwrap_err();
    assert!(refused.to_string().contains("Node::builder"), "{refused}");
    builder().recover().await.unwrap();
    let node = builder().start(Start::Existing).await.unwrap();
    assert_eq!(node.registers().get("key").await, Ok(Some("value".into())));
}

#[synod_slow::slow]
#[test]
fn gates_and_timestamps_can_be_part_of_a_state() {
    let state = (Gate::new(7), <synod::clock::Timestamp>::default());
    assert_eq!(serde_json::from_str::<(Gate, _)>(&serde_json::to_string(&state).unwrap()).unwrap(), state);
}
