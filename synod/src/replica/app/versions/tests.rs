//! Release d5204a4 is played by a node that announces nothing.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use synod_service::internal::Feed;
use synod_service::{App, CallError};
use tokio::time::{interval, timeout};

use crate::api::node::Node;
use crate::base::message::catalog::GroupSpec;
use crate::base::message::program::Program;
use crate::net::rpc::Description;
use crate::replica::app::erased::AppType;
use crate::replica::app::settings::{Configured, SettingsTurn};
use crate::testing::Cluster;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Count<const TIMED: bool>(u64);

impl<const TIMED: bool> App for Count<TIMED> {
    type Command = ();
    type Reply = u64;

    const USES_TIME: bool = TIMED;

    fn apply(&mut self, (): (), _index: u64) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// The third node is the old one, and has no replica of a group.
async fn mixed_cluster<A: App + Default>() -> Cluster<A> {
    announcing(None).await
}

async fn announcing<A: App + Default>(program: Option<Program>) -> Cluster<A> {
    let build = |storage| Node::builder(storage, A::default()).group_kind("count", A::default);
    let cluster = Cluster::start_with(3, build).await.unwrap();
    cluster.node(0).groups().drain(3).await.unwrap();
    cluster.node(0).groups().create("a", GroupSpec::new("count").replicas(2)).await.unwrap();
    cluster.node(2).running.group.versions.change(|state| state.own = program);
    let noticed = async {
        let mut ticks = interval(Duration::from_millis(100));
        while ![0, 1].into_iter().all(|at| cluster.node(at).running.group.versions.differ()) {
            ticks.tick().await;
        }
    };
    timeout(Duration::from_secs(10), noticed).await.unwrap();
    cluster
}

fn blames_the_old_node(outcome: &Result<u64, CallError>, what: &str) -> bool {
    matches!(outcome, Err(CallError::Refused(why)) if why.contains("node 3 runs an older version") && why.contains(what))
}

#[test]
fn the_description_of_an_earlier_release_has_no_program() {
    let old = json!({ "store": 5, "id": 1, "connected": [], "names": {}, "time": 9, "stage": "Starting", "is_full": false });
    let read: Description = minicbor_serde::from_slice(&minicbor_serde::to_vec(old).unwrap()).unwrap();
    assert_eq!((read.id, read.program), (Some(1), None));
}

#[tokio::test(start_paused = true)]
async fn an_older_synod_holds_up_only_applications_that_use_time() {
    let cluster = mixed_cluster::<Count<false>>().await;
    assert_eq!(cluster.node(0).call(&()).await, Ok(1));
    let old = cluster.node(0).admin().details().await.unwrap().versions.remove(2);
    assert_eq!((old.id, old.synod, old.log_format), (3, None, None));

    let mut cluster = mixed_cluster::<Count<true>>().await;
    let clients =
        [cluster.node(0).client(), cluster.node(0).groups().open::<Count<true>>("a").await.unwrap()];
    for client in &clients {
        let outcome = client.call(&()).await;
        assert!(blames_the_old_node(&outcome, "uses time"), "{outcome:?}");
    }
    let before = cluster.node(0).status().committed;
    cluster.node(0).registers().set("key", "value").await.unwrap();
    assert_eq!(cluster.node(0).status().committed, before + 1, "there is no stamp before other entries");
    cluster.restart(2).await.unwrap();
    for client in &clients {
        assert_eq!(client.call(&()).await, Ok(1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_takes_fenced_commands_once_no_member_runs_an_older_synod() {
    let mut cluster = mixed_cluster::<Count<false>>().await;
    let group = cluster.node(0).groups().open::<Count<false>>("a").await.unwrap();
    let lock = cluster.node(0).locks().lock("job").await.unwrap();
    let outcome = group.call_fenced(&lock, &()).await;
    assert!(blames_the_old_node(&outcome, "fenced"), "{outcome:?}");
    assert_eq!(cluster.node(0).call_fenced(&lock, &()).await, Ok(1));
    cluster.restart(2).await.unwrap();
    assert_eq!(group.call_fenced(&lock, &()).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn an_sql_command_claims_more_space_only_while_a_member_is_below_log_format_7() {
    for (log_format, sql_bytes) in [(6, 128 << 10), (7, 4 << 10)] {
        let cluster = announcing::<Count<false>>(Some(Program { log_format, ..Program::default() })).await;
        let (feed, turn) = (&Feed::default(), &SettingsTurn::default());
        for (is_sql, bytes) in [(true, sql_bytes), (false, 4 << 10)] {
            let app = AppType { is_sql, ..AppType::of::<Count<false>>() };
            let configured = Configured { node: &cluster.node(0).running.group, app, feed, turn };
            assert_eq!(configured.changed_bytes([10, 20].into_iter()), 2 * bytes + 30);
        }
    }
}
