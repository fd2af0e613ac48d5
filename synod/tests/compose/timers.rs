//! Time and timers, in the default group and in others.

use std::time::{Duration, SystemTime};

use metrics_exporter_prometheus::PrometheusBuilder;
use serde::{Deserialize, Serialize};
use synod::groups::GroupSpec;
use synod::testing::Cluster;
use synod::{App, ApplyError, CallError, Client, Context, Node, Protocol, Queries, Query, TimerId};

use super::PROTOCOLS;
use crate::support::{pass, simulate, soon};

/// The alarms that have rung, each with the time since it was set.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Alarms(pub(crate) Vec<Duration>);

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    Set(Duration, usize),
    Ring(SystemTime),
    Cancel(TimerId),
    /// The run with this number of a job that runs each second.
    Job(u32),
}

impl App for Alarms {
    type Command = Command;
    type Reply = Option<TimerId>;
    const USES_TIME: bool = true;

    fn execute(&mut self, command: Command, cx: &mut Context<Self>) -> Result<Self::Reply, ApplyError> {
        match command {
            Command::Set(_, 0) => return Err(ApplyError::refused("no alarm")),
            Command::Set(delay, count) => {
                let ring = Command::Ring(cx.now());
                return Ok((0..count).map(|_| cx.schedule(delay, &ring)).max());
            }
            Command::Ring(set_at) => self.0.push(cx.now().duration_since(set_at)?),
            Command::Cancel(timer) => cx.cancel(timer),
            Command::Job(run) => {
                cx.schedule_next(SECOND, &Command::Job(run + 1));
                if run == 1 {
                    return Err(ApplyError::refused("not today"));
                }
                self.0.push(run * SECOND);
            }
        }
        Ok(None)
    }

    fn queries(queries: &mut Queries<Self>) {
        queries.add::<Rung>();
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Rung;

impl Query<Alarms> for Rung {
    const NAME: &str = "rung";
    type Reply = Vec<Duration>;

    fn run(self, alarms: &Alarms) -> Vec<Duration> {
        alarms.0.clone()
    }
}

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// Clients of the default group and of another one.
pub(super) async fn start(protocol: Protocol) -> (Cluster<Alarms>, [Client<Alarms>; 2]) {
    let build = move |storage| {
        let builder = Node::builder(storage, Alarms::default()).group_kind("alarms", Alarms::default);
        builder.options(|it| (it.protocol, it.driver.snapshot_after_commands) = (protocol, 2))
    };
    let cluster = simulate(3, build).await;
    let remote = cluster.remote();
    remote.groups().create("a", GroupSpec::new("alarms").protocol(protocol)).await.unwrap();
    let clients = [remote.client(), remote.groups().open("a").await.unwrap()];
    (cluster, clients)
}

pub(super) async fn set(clients: &[Client<Alarms>], delay: Duration, count: usize) {
    for client in clients {
        client.call(&Command::Set(delay, count)).await.unwrap();
    }
}

pub(super) async fn assert_rung(clients: &[Client<Alarms>], count: usize, times: std::ops::Range<Duration>) {
    for client in clients {
        let rung = soon(client.ask(&Rung)).await.unwrap();
        assert_eq!(rung.len(), count);
        assert!(rung.iter().all(|it| times.contains(it)), "{rung:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn timers_fire_on_time_without_any_client_unless_they_are_cancelled() {
    for protocol in PROTOCOLS {
        let (_cluster, clients) = start(protocol).await;
        for client in &clients {
            let timer = client.call(&Command::Set(SECOND, 1)).await.unwrap().unwrap();
            client.call(&Command::Cancel(timer)).await.unwrap();
            assert_eq!(
                client.call(&Command::Set(SECOND, 0)).await,
                Err(CallError::Refused("no alarm".into()))
            );
        }
        // More than one step fires.
        set(&clients, 10 * SECOND, 1500).await;
        pass(12 * SECOND).await;
        assert_rung(&clients, 1500, 10 * SECOND..10 * SECOND + SECOND / 10).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn the_crash_of_a_leader_does_not_restart_a_timer() {
    for protocol in PROTOCOLS {
        let (mut cluster, clients) = start(protocol).await;
        let leader = cluster.remote().groups().leader("a").await.unwrap();
        cluster.remote().admin().transfer(Some(leader)).await.unwrap();
        set(&clients, 20 * SECOND, 1).await;
        pass(10 * SECOND).await;
        cluster.crash(cluster.leader().await);
        pass(20 * SECOND).await;
        assert_rung(&clients, 1, 20 * SECOND..21 * SECOND).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_timer_fires_once_although_all_nodes_restart_before_and_after() {
    for protocol in PROTOCOLS {
        let (mut cluster, clients) = start(protocol).await;
        set(&clients, 10 * SECOND, 1).await;
        for _ in 0..2 {
            for at in 0..3 {
                cluster.restart(at).await.unwrap();
            }
            pass(20 * SECOND).await;
            assert_rung(&clients, 1, 10 * SECOND..20 * SECOND).await;
        }
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_distant_timer_writes_nothing_to_the_log() {
    let (_cluster, clients) = start(Protocol::Raft).await;
    set(&clients, 3600 * SECOND, 1).await;
    let last_entry = async || clients[1].ask_and_watch(&Rung).await.unwrap().1.after();
    let before = last_entry().await;
    pass(20 * SECOND).await;
    assert_eq!(last_entry().await, before);
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_recurring_job_goes_on_after_a_refusal_which_is_counted() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let (_cluster, clients) = start(Protocol::Raft).await;
    for client in &clients {
        client.call(&Command::Job(0)).await.unwrap();
    }
    pass(10 * SECOND).await;
    for client in &clients {
        assert_eq!(client.ask(&Rung).await.unwrap()[..3], [0, 2, 3].map(Duration::from_secs));
    }
    let text = recorder.handle().render();
    let counters = text.lines().filter(|it| it.starts_with("synod_timers_refused_total"));
    assert_eq!(counters.filter(|it| it.ends_with(" 2")).count(), 3, "{text}");
}
