//! Concurrent calls travel together, and each keeps its own reply, refusal, timeout and cancellation.

use std::collections::BTreeSet;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::time::{Duration, SystemTime};

use futures_util::FutureExt as _;
use serde::{Deserialize, Serialize};
use synod::groups::GroupSpec;
use synod::testing::Cluster;
use synod::{App, Authority, CallError, Client, Fence, MemoryStorage, Node, Protocol, Remote, Role, Tls};
use tokio::task::{JoinHandle, yield_now};
use tokio::time::{Instant, timeout};

use crate::support::{PROTOCOLS, Sum, assert_says, local, pass, simulate, single, soon, start_all, voters};

const HOP: Duration = Duration::from_millis(5);
const SECOND: Duration = Duration::from_secs(1);
const GROUP: &str = "other";

/// Echoes the id of each command, and panics if it executes one twice.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Echo(BTreeSet<u32>);

impl App for Echo {
    /// An id, padding, and the length of the reply's padding.
    type Command = (u32, String, usize);
    /// The id, the number of earlier commands, and padding.
    type Reply = (u32, usize, String);

    fn apply(&mut self, (id, _, length): Self::Command, _index: u64) -> Self::Reply {
        assert!(self.0.insert(id), "command {id} is executed twice");
        (id, self.0.len() - 1, " ".repeat(length))
    }
}

type Call = JoinHandle<Result<usize, CallError>>;

/// Calls in a task of its own, and checks that the reply belongs to this command.
fn padded(client: &Client<Echo>, id: u32, command_bytes: usize, reply_bytes: usize) -> Call {
    let client = client.clone();
    tokio::spawn(async move {
        let (echo, earlier, padding) = client.call(&(id, " ".repeat(command_bytes), reply_bytes)).await?;
        assert_eq!((echo, padding.len()), (id, reply_bytes));
        Ok(earlier)
    })
}

fn burst(client: &Client<Echo>, ids: Range<u32>) -> Vec<Call> {
    ids.map(|id| padded(client, id, 0, 0)).collect()
}

async fn outcome(call: Call) -> Result<usize, CallError> {
    soon(call).await.unwrap()
}

async fn succeed(calls: Vec<Call>) {
    for call in calls {
        outcome(call).await.unwrap();
    }
}

/// Counts the commands so far, by sending a last one.
async fn executed(client: &Client<Echo>) -> usize {
    outcome(padded(client, u32::MAX, 0, 0)).await.unwrap()
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Via {
    Remote,
    Leader,
    Follower,
}

/// Three nodes, and a client of one of their groups.
struct Route {
    cluster: Cluster<Echo>,
    remote: Remote,
    client: Client<Echo>,
    leader: usize,
    via: Via,
    is_default_group: bool,
}

impl Route {
    async fn new(protocol: Protocol, via: Via, is_default_group: bool) -> Self {
        let build = |storage| Node::builder(storage, Echo::default()).group_kind("echo", Echo::default);
        let cluster = simulate(3, move |it| build(it).options(|it| it.protocol = protocol)).await;
        let (remote, mut leader) = (cluster.remote(), cluster.leader().await);
        if !is_default_group {
            remote.groups().create(GROUP, GroupSpec::new("echo").protocol(protocol)).await.unwrap();
            pass(3 * SECOND).await;
            let id = remote.groups().leader(GROUP).await.unwrap();
            leader = (0..3).find(|at| cluster.node(*at).identity().id.get() == id).unwrap();
        }
        let node = cluster.node((leader + usize::from(via == Via::Follower)) % 3);
        let (default, groups) = match via {
            Via::Remote => (remote.client(), remote.groups()),
            _ => (node.client(), node.groups()),
        };
        let client = if is_default_group { default } else { groups.open(GROUP).await.unwrap() };
        cluster.network(0).set_latency(HOP);
        Self { cluster, remote, client, leader, via, is_default_group }
    }

    /// Nothing commits for this long, and all nodes stay reachable.
    fn stall(&self, time: Duration) {
        (0..3).for_each(|at| self.cluster.storage(at).set_sync_time(time));
    }
}

/// Runs a test with each kind of client and group, and the protocols in turn. Names all that fail.
async fn each_route(test: impl AsyncFn(Route)) {
    let mut failed = Vec::new();
    for at in 0..6 {
        let route = (PROTOCOLS[at % 2], [Via::Remote, Via::Leader, Via::Follower][at % 3], at < 3);
        let run = test(Route::new(route.0, route.1, route.2).boxed_local().await);
        failed.extend(AssertUnwindSafe(run.boxed_local()).catch_unwind().await.is_err().then_some(route));
    }
    assert!(failed.is_empty(), "protocol, client and whether it is the default group: {failed:?}");
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_bad_command_is_refused_alone_and_does_not_wait_for_a_quorum() {
    each_route(async |it| {
        succeed(burst(&it.client, 0..1)).await;
        // Only a `Remote` shares a session between types.
        let stranger: Client<Sum> = match (it.via, it.is_default_group) {
            (Via::Remote, true) => it.remote.client(),
            _ => Client::new(it.client.cluster().clone()),
        };
        stranger.call(&1).await.unwrap_err();
        it.stall(SECOND / 2);
        let before = burst(&it.client, 1..20);
        let unreadable = tokio::spawn(async move { stranger.call(&1).await.map(|_| 0) });
        let (long, after) = (padded(&it.client, 99, 1 << 20, 0), burst(&it.client, 20..40));
        for (name, call) in [("unreadable", unreadable), ("long", long)] {
            let refused = timeout(SECOND / 4, outcome(call)).await;
            assert!(matches!(refused, Ok(Err(CallError::Refused(_)))), "{name}: {refused:?}");
        }
        assert!(!before.iter().any(Call::is_finished));
        succeed(before).await;
        succeed(after).await;
        assert_eq!(executed(&it.client).await, 40);
    })
    .await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn each_caller_keeps_its_own_timeout() {
    each_route(async |it| {
        succeed(burst(&it.client, 0..1)).await;
        (0..3).for_each(|at| it.cluster.network(at).isolate());
        let call = |id, limit| padded(&it.client.clone().with_timeout(limit), id, 0, 0);
        let (start, limits) = (Instant::now(), [SECOND / 5, SECOND / 2, 2 * SECOND, 12 * SECOND]);
        let (second, fourth) = (call(1, limits[1]), call(2, limits[3]));
        let patient = vec![call(3, 60 * SECOND), call(4, Duration::MAX)];
        for (call, limit) in [call(5, limits[0]), second, call(6, limits[2]), fourth].into_iter().zip(limits)
        {
            outcome(call).await.unwrap_err();
            // A client gives up early if its next pause would pass the deadline.
            let (took, allowed) = (start.elapsed(), limit - SECOND / 10..=limit + HOP);
            assert!(allowed.contains(&took), "{took:?} instead of {limit:?}");
        }
        it.cluster.network(0).heal();
        succeed(patient).await;
    })
    .await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn ten_thousand_callers_get_their_replies_and_one_behind_them_can_give_up() {
    each_route(async |it| {
        succeed(burst(&it.client, 0..1)).await;
        it.stall(SECOND / 5);
        let calls = burst(&it.client, 1..10_000);
        pass(HOP).await;
        let late = padded(&it.client.clone().with_timeout(HOP), 10_000, 0, 0);
        let late = timeout(2 * HOP, outcome(late)).await;
        assert!(matches!(late, Ok(Err(CallError::Unavailable(_)))), "{late:?}");
        succeed(calls).await;
        assert_eq!(executed(&it.client).await, 10_000);
    })
    .await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn cancelling_the_first_caller_or_half_of_them_leaves_the_others_their_replies() {
    each_route(async |it| {
        for round in 0..10 {
            let mut calls = burst(&it.client, round * 40..round * 40 + 20);
            yield_now().await;
            pass(HOP * (round / 2)).await;
            let cancelled = if round % 2 == 0 { 1 } else { 10 };
            (0..cancelled).for_each(|at| calls.remove(at).abort());
            calls.extend(burst(&it.client, round * 40 + 20..round * 40 + 40));
            succeed(calls).await;
        }
    })
    .await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn cancelled_calls_are_not_retried_with_the_others() {
    each_route(async |it| {
        succeed(burst(&it.client, 0..1)).await;
        (0..3).for_each(|at| it.cluster.network(at).reject(it.cluster.network((at + 1) % 3)));
        pass(5 * SECOND).await;
        let (cancelled, kept) = (burst(&it.client, 10..20), burst(&it.client, 1..10));
        pass(SECOND).await;
        cancelled.iter().for_each(Call::abort);
        pass(SECOND).await;
        it.cluster.network(0).heal();
        succeed(kept).await;
        assert_eq!(executed(&it.client).await, 10);
    })
    .await;
}

/// Polls calls once, as a `select!` or a buffered stream does, and returns to them after other calls.
async fn neglect_calls(client: &Client<Echo>, limit: Duration) {
    let commands = [1, 2, 3].map(|id| (id, String::new(), 0));
    let mut neglected = commands.each_ref().map(|command| client.call(command).boxed_local());
    assert!(neglected.iter_mut().all(|call| call.now_or_never().is_none()));
    timeout(limit, succeed(burst(client, 4..40))).await.expect("the other calls are held up");
    for (call, id) in neglected.into_iter().zip(1..) {
        assert_eq!(soon(call).await.unwrap().0, id);
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_call_that_nobody_polls_holds_up_no_other() {
    each_route(async |it| {
        succeed(burst(&it.client, 0..1)).await;
        neglect_calls(&it.client, SECOND / 2).await;
    })
    .await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_clients_first_call_that_nobody_polls_delays_the_others_only_briefly() {
    // After half a second, another caller opens the session.
    each_route(async |it| neglect_calls(&it.client, SECOND).await).await;
}

/// Starts the commands up to 300 in waves, so that some are at each stage of their way.
async fn waves(client: &Client<Echo>) -> Vec<Call> {
    succeed(burst(client, 0..20)).await;
    let mut calls = Vec::new();
    for wave in 1..15 {
        pass(HOP / 3).await;
        calls.extend(burst(client, wave * 20..wave * 20 + 20));
    }
    yield_now().await;
    calls
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn each_command_takes_effect_once_when_the_leader_fails() {
    each_route(async |mut it| {
        let calls = waves(&it.client).await;
        if it.via == Via::Leader {
            // The client would die with its node.
            it.cluster.network(it.leader).isolate();
            pass(4 * SECOND).await;
            it.cluster.network(it.leader).heal();
        } else {
            it.cluster.crash(it.leader);
        }
        succeed(calls).await;
        assert_eq!(executed(&it.client).await, 300);
    })
    .await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_leader_that_stops_leaves_no_call_unanswered() {
    each_route(async |it| {
        let (calls, start) = (waves(&it.client).await, Instant::now());
        soon(it.cluster.node(it.leader).stop()).await;
        succeed(calls).await;
        assert!(start.elapsed() < 4 * SECOND, "{:?}", start.elapsed());
    })
    .await;
}

/// Together, the commands exceed a frame, and the replies what a connection may have in progress.
#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn size_limits_apply_to_each_command_and_reply_and_not_to_their_sum() {
    each_route(async |it| {
        let sizes = [0, 300_000, 1_040_000].into_iter().cycle();
        succeed((0..24).zip(sizes).map(|(id, bytes)| padded(&it.client, id, bytes, 0)).collect()).await;
        succeed((24..48).map(|id| padded(&it.client, id, 0, 1 << 20)).collect()).await;
        assert_eq!(executed(&it.client).await, 48);
    })
    .await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_fence_concerns_only_its_own_command() {
    each_route(async |it| {
        let locks = it.remote.locks();
        let (held, lost) = (locks.lock("held").await.unwrap(), locks.lock("lost").await.unwrap());
        let fences = [Fence::from(&held), Fence::from(&lost)];
        lost.release().await;
        let fenced = |at: usize, id| {
            let (client, fence) = (it.client.clone(), fences[at].clone());
            tokio::spawn(async move { Ok(client.call_fenced(fence, &(id, String::new(), 0)).await?.1) })
        };
        let mixed = |id| [fenced(1, id), padded(&it.client, id + 10, 0, 0), fenced(0, id + 20)];
        for [stale, plain, current] in Vec::from_iter((0..10).map(mixed)) {
            assert_eq!(outcome(stale).await, Err(CallError::Fenced));
            succeed(vec![plain, current]).await;
        }
        assert_eq!(executed(&it.client).await, 20);
    })
    .await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_group_that_is_deleted_or_has_no_quorum_holds_up_no_other() {
    each_route(async |mut it| {
        let own = (it.leader + usize::from(it.via == Via::Follower)) % 3;
        let groups = if it.via == Via::Remote { it.remote.groups() } else { it.cluster.node(own).groups() };
        let (victim, mut clients) = ((it.leader + 2) % 3, Vec::new());
        // Of three groups with two replicas each, some need the victim for their quorum.
        for name in ["a", "b", "c", "deleted"] {
            groups.create(name, GroupSpec::new("echo").replicas(2)).await.unwrap();
            let client = groups.open(name).await.unwrap();
            succeed(burst(&client, 0..1)).await;
            clients.push(client);
        }
        groups.delete("deleted").await.unwrap();
        pass(SECOND).await;
        succeed(burst(&it.client, 0..1)).await;
        it.cluster.crash(victim);
        let stuck = Vec::from_iter(clients[..3].iter().flat_map(|client| burst(client, 1..100)));
        let deleted = burst(&clients[3], 1..10);
        timeout(SECOND / 4, succeed(burst(&it.client, 1..50))).await.expect("the healthy group is held up");
        for call in deleted {
            let error = outcome(call).await.unwrap_err();
            assert_says(error, "the group was deleted");
        }
        pass(SECOND).await;
        assert!(!stuck.iter().all(Call::is_finished));
        it.cluster.restart(victim).await.unwrap();
        succeed(stuck).await;
    })
    .await;
}

#[synod_slow::slow]
#[test]
fn a_runtime_that_idles_or_ends_with_open_calls_holds_up_no_other() {
    let server = tokio::runtime::Runtime::new().unwrap();
    let nodes = server.block_on(start_all(2, &|_| local::<Echo>(MemoryStorage::new())));
    server.block_on(voters(&nodes[1], 2));
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let clients = [synod::connect([nodes[0].address().to_string()]), nodes[0].client(), nodes[1].client()];
    for (round, client) in (0..6).zip(clients.iter().cycle()) {
        let (first, id) = (runtime(), round * 60);
        let open = first.block_on(async {
            succeed(burst(client, id..id + 20)).await;
            let open = burst(client, id + 20..id + 40);
            // The runtime returns as soon as this task has run, which is just after the callers.
            tokio::spawn(async {}).await.unwrap();
            open
        });
        let idle = (round < 3).then_some(first);
        runtime().block_on(async {
            for call in burst(client, id + 40..id + 60) {
                assert_eq!(outcome(call).await.err(), None, "round {round}");
            }
        });
        if let Some(idle) = idle {
            idle.block_on(succeed(open));
        }
    }
}

#[tokio::test]
async fn each_command_has_the_role_and_the_session_of_its_own_certificate() {
    let (authority, files) = (Authority::generate().unwrap(), tempfile::tempdir().unwrap());
    let tls = |name: &str, role| {
        let (now, hour) = (SystemTime::now(), 3600 * SECOND);
        let issued = authority.issue(name, role, &[], now - hour..now + hour).unwrap();
        let [own, ca] = ["pem", "ca"].map(|it| files.path().join(name).with_extension(it));
        std::fs::write(&own, format!("{}{}", issued.certificate_pem(), issued.key_pem())).unwrap();
        std::fs::write(&ca, authority.certificate_pem()).unwrap();
        Tls::from_pem_files(&own, &own, &ca).unwrap()
    };
    let builder = local::<Echo>(MemoryStorage::new()).group_kind("echo", Echo::default);
    let node = single(builder.tls(tls("node", Role::Peer))).await;
    node.groups().create(GROUP, GroupSpec::new("echo").replicas(1)).await.unwrap();
    let mut clients = Vec::new();
    for (name, role) in [("alice", Role::Client), ("reader", Role::ReadOnly), ("bob", Role::Client)] {
        let remote = Remote::connect_tls(tls(name, role), [node.address().to_string()]);
        clients.push([remote.client(), remote.groups().open(GROUP).await.unwrap()]);
    }
    for group in [0, 1] {
        let calls = [(0, 0..30), (1, 30..60), (2, 60..90)];
        let [alice, reader, bob] = calls.map(|(at, ids)| burst(&clients[at][group], ids));
        for call in reader {
            assert_says(outcome(call).await.unwrap_err(), "\"reader\" has the role");
        }
        succeed(alice).await;
        succeed(bob).await;
        assert_eq!(executed(&clients[0][group]).await, 60);
    }
    let sessions = node.handle().read(synod::Consistency::Linearizable, synod::Replica::session_count);
    assert_eq!(sessions.await.unwrap(), 2);
}
