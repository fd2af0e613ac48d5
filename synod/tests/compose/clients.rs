//! Many callers, slow requests, typed queries and watches.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::{FutureExt as _, StreamExt as _};
use serde::{Deserialize, Serialize};
use synod::service::Format;
use synod::testing::{Cluster, MemoryNetwork};
use synod::{
    App, CallError, Client, Consistency, Listener, MemoryStorage, Network, Queries, Query, Remote, Stream,
    WatchError,
};

use super::{Above, Length, List, ListNode, Slow, soon, stays_pending};
use crate::support::{Padding, Sum, Texts, assert_says, join, local, pass, simulate_with, single};

async fn call_at_once(client: &Client<List>, callers: u64) -> Vec<usize> {
    let call = |(number, client): (u64, Client<List>)| {
        tokio::spawn(async move { client.call(&number).await.unwrap() })
    };
    let mut lengths =
        try_join_all((0..callers).zip(std::iter::repeat(client.clone())).map(call)).await.unwrap();
    lengths.sort_unstable();
    lengths
}

async fn sessions(node: &ListNode) -> usize {
    node.handle().read(Consistency::Linearizable, synod::Replica::session_count).await.unwrap()
}

struct Counting(MemoryNetwork, Arc<AtomicUsize>);

#[async_trait::async_trait]
impl Network for Counting {
    async fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>> {
        self.0.listen(address).await
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.connect(address).await
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn thousands_of_callers_share_one_session_and_one_connection_to_each_node() {
    let cluster = Cluster::start(3, List::default).await.unwrap();
    let (follower, connections) = (cluster.node((cluster.leader().await + 1) % 3), Arc::default());
    let network = Counting(cluster.network(0).host(), Arc::clone(&connections));
    let remote = Remote::connect_on(network, [follower.address().to_string()]);
    let before = follower.status().committed;
    assert_eq!(call_at_once(&remote.client(), 6000).await, Vec::from_iter(1..=6000));
    assert_eq!(call_at_once(&follower.client(), 6000).await, Vec::from_iter(6001..=12_000));
    assert_eq!((sessions(follower).await, connections.load(Ordering::Relaxed)), (2, 2));
    assert_eq!(follower.status().committed - before, 12_002, "one entry for each command and each session");
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_silent_node_does_not_cost_a_client_its_working_connection_to_another() {
    let cluster = Cluster::start(3, List::default).await.unwrap();
    let (follower, connections) = ((cluster.leader().await + 1) % 3, Arc::default());
    let network = Counting(cluster.network(0).host(), Arc::clone(&connections));
    let remote = Remote::connect_on(network, [cluster.node(follower).address().to_string()]);
    let (client, pause) = (remote.client::<List>(), Duration::from_millis(100));
    client.call(&0).await.unwrap();
    cluster.network(follower).isolate();
    stays_pending(pause, remote.admin().status()).await;
    for _ in 0..20 {
        client.call(&0).await.unwrap();
        pass(pause).await;
    }
    assert_eq!(connections.load(Ordering::Relaxed), 2, "one to the seed, and one to the leader");
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_cluster_of_format_version_2_serves_concurrent_callers_before_and_after_its_migration() {
    let cluster = simulate_with::<List>(1, |it| it.format = Format::Postcard).await;
    let (node, client) = (cluster.node(0), cluster.remote().client());
    assert_eq!(call_at_once(&client, 5000).await, Vec::from_iter(1..=5000));
    assert_eq!(client.ask(&Length).await, Ok(5000));
    assert_says(node.locks().lock("a").await.unwrap_err(), "Admin::migrate");
    let opened = sessions(node).await;
    assert!(opened <= 1025, "{opened} sessions");

    node.admin().migrate().await.unwrap();
    let lock = node.locks().lock("a").await.unwrap();
    assert_eq!(client.call_fenced(&lock, &1).await, Ok(5001));
    assert_eq!(call_at_once(&client, 3000).await, Vec::from_iter(5002..=8001));
    assert_eq!(sessions(node).await, opened);
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_cancelled_call_holds_up_nobody_and_has_no_effect_after_the_next_one() {
    let cluster = Cluster::start(3, List::default).await.unwrap();
    let client = cluster.remote().client::<List>();
    client.call(&0).await.unwrap();
    for _ in 0..2 * synod::service::MAX_IN_FLIGHT {
        assert!(client.call(&0).now_or_never().is_none());
    }
    let length = client.call(&1).await.unwrap();
    pass(Duration::from_secs(5)).await;
    assert_eq!((client.ask(&Length).await, sessions(cluster.node(0)).await), (Ok(length), 1));
}

#[tokio::test]
async fn the_callers_timeout_is_the_only_deadline() {
    let node = single(local::<List>(MemoryStorage::new())).await;
    let (client, slow) = (synod::connect::<List>([node.address().to_string()]), Slow(Duration::from_secs(3)));
    let mut watch = client.watch_from_now().await.unwrap();
    assert_eq!(client.ask(&slow).await, Ok(slow.0));
    let impatient =
        client.clone().with_timeout(Duration::from_millis(100)).ask(&Slow(Duration::from_secs(1))).await;
    assert!(matches!(impatient, Err(CallError::Unknown(_))), "{impatient:?}");
    client.call(&5).await.unwrap();
    assert_eq!(soon(watch.next()).await.unwrap().command, 5);
}

#[tokio::test(start_paused = true)]
async fn a_command_that_is_too_long_is_refused_and_disturbs_no_other() {
    let cluster = Cluster::start(1, Texts::default).await.unwrap();
    let (client, long, short) = (cluster.remote().client::<Texts>(), "x".repeat(2 << 20), "x".to_owned());
    let (before, refused, after) = tokio::join!(client.call(&short), client.call(&long), client.call(&short));
    assert!(
        matches!(&refused, Err(CallError::Refused(why)) if why.contains("over the limit")),
        "{refused:?}"
    );
    assert!(matches!((before.unwrap().0, after.unwrap().0), (1, 2) | (2, 1)));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_burst_of_long_replies_does_not_break_the_connection() {
    let (cluster, connections) = (Cluster::start(1, Sum::default).await.unwrap(), Arc::default());
    let network = Counting(cluster.network(0).host(), Arc::clone(&connections));
    let client = Remote::connect_on(network, [cluster.node(0).address().to_string()]).client::<Sum>();
    let lengths =
        try_join_all((0..300).map(|_| client.ask(&Padding(1 << 20)).map(|it| it.map(|text| text.len()))))
            .await;
    assert_eq!((lengths, connections.load(Ordering::Relaxed)), (Ok(vec![1 << 20; 300]), 1));
}

#[synod_slow::slow]
#[test]
fn clones_work_on_runtimes_that_nobody_drives_between_calls() {
    let server = tokio::runtime::Runtime::new().unwrap();
    let node = server.block_on(single(local::<List>(MemoryStorage::new())));
    let client = synod::connect::<List>([node.address().to_string()]);
    let runtimes =
        [(); 2].map(|()| tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap());
    for (length, runtime) in (1..=4).zip(runtimes.iter().cycle()) {
        assert_eq!(runtime.block_on(client.clone().call(&0)), Ok(length));
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_reader_leaves_a_node_that_is_alive_but_stuck() {
    let first = single(local::<List>(MemoryStorage::new())).await;
    let second = local::<List>(MemoryStorage::new()).start(join(&first)).await.unwrap();
    let client = synod::connect::<List>([&second, &first].map(|node| node.address().to_string()));
    assert_eq!(client.ask(&Length).await, Ok(0));
    let ((release, stuck), impatient) =
        (std::sync::mpsc::channel::<()>(), client.with_timeout(Duration::from_secs(1)));
    let reads = async move {
        assert!(impatient.ask(&Length).await.is_err());
        assert_eq!(impatient.with_timeout(Duration::from_secs(10)).ask(&Length).await, Ok(0));
        drop(release);
    };
    futures_util::future::join(second.read(Consistency::Stale, move |_| stuck.recv().is_err()), reads)
        .await
        .0
        .unwrap();
}

#[derive(Serialize, Deserialize)]
struct Unlisted;

impl<A> Query<A> for Unlisted {
    const NAME: &str = "unlisted";
    type Reply = ();

    fn run(self, _: &A) {}
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Twice;

impl App for Twice {
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): (), _index: u64) {}

    fn queries(queries: &mut Queries<Self>) {
        queries.add::<Unlisted>().add::<Unlisted>();
    }
}

#[tokio::test(start_paused = true)]
async fn a_query_has_its_own_reply_type_and_a_mistake_is_named() {
    let cluster = Cluster::start(1, List::default).await.unwrap();
    let node = cluster.node(0);
    node.call(&7).await.unwrap();
    assert_eq!((node.ask(&Length).await, node.client().ask_stale(&Above(1)).await), (Ok(1), Ok(vec![7])));
    let unlisted = node.ask(&Unlisted).await;
    assert!(
        matches!(&unlisted, Err(CallError::Refused(why)) if why.contains("App::queries")),
        "{unlisted:?}"
    );
    assert_says(Cluster::start(1, Twice::default).await.unwrap_err(), "\"unlisted\"");
}

#[tokio::test(start_paused = true)]
async fn a_query_for_the_leader_follows_the_leadership() {
    let cluster = Cluster::start(3, List::default).await.unwrap();
    let mut clients = vec![cluster.remote().client::<List>()];
    clients.extend((0..3).map(|at| cluster.node(at).client()));
    for leader in [0, 2].map(|at| cluster.node(at)) {
        leader.admin().transfer(Some(leader.identity().id.get())).await.unwrap();
        let expected =
            leader.read(synod::Consistency::Linearizable, |list| super::Which.run(list)).await.unwrap();
        for client in &clients {
            assert_eq!(client.ask_leader(&super::Which).await, Ok(expected));
        }
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_watch_resumes_on_another_node_without_gaps_or_duplicates() {
    let mut cluster = Cluster::start(3, List::default).await.unwrap();
    let client = cluster.remote().client::<List>();
    client.call(&0).await.unwrap();
    let watch = cluster.remote().client::<List>().watch_from_now().await.unwrap();
    let seen = tokio::spawn(watch.map(|change| change.unwrap().command).take(12).collect::<Vec<_>>());
    for number in 1..=12 {
        let at = usize::try_from(number).unwrap() % 3;
        if number % 2 == 0 {
            cluster.crash(at);
        } else {
            cluster.network(at).isolate();
        }
        client.call(&number).await.unwrap();
        cluster.network(at).heal();
        cluster.restart(at).await.unwrap();
    }
    assert_eq!(soon(seen).await.unwrap(), Vec::from_iter(1..=12));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_watch_fails_without_a_quorum_but_survives_an_election() {
    let mut cluster = Cluster::start(3, List::default).await.unwrap();
    let leader = cluster.leader().await;
    let (survivor, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut local = cluster.node(survivor).watch(0).await.unwrap();
    let mut remote = cluster.remote().client::<List>().watch(0);
    stays_pending(Duration::from_secs(3), local.next()).await;
    cluster.crash(leader);
    stays_pending(
        Duration::from_secs(30),
        futures_util::future::select(Box::pin(local.next()), Box::pin(remote.next())),
    )
    .await;
    cluster.crash(other);
    assert_eq!(soon(local.next()).await.err(), Some(WatchError::NoQuorum));
    assert!(local.next().now_or_never().is_none(), "a reader that retries would starve the runtime");
    let errors: Vec<_> = soon(remote.map(Result::err).collect()).await;
    assert_eq!(errors, [Some(WatchError::NoQuorum)]);
}
