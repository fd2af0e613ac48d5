//! A process with a global recorder of its own.

use axum::{Router, routing};
use futures_util::FutureExt as _;
use metrics_exporter_prometheus::PrometheusBuilder;
use synod::testing::{Cluster, MemoryNetwork};
use synod::{LockTable, MemoryStorage, Node, Start};

use super::get;
use crate::support::{rerun, role};

const NAME: &str = "observe::own_recorder::the_recorder_of_the_application_gets_the_metrics";

/// A global recorder can't be removed, so the test needs a process of its own.
#[test]
fn the_recorder_of_the_application_gets_the_metrics() {
    if role().is_some() {
        return check();
    }
    let output = rerun(NAME, "application").into_std().output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn check() {
    let own = PrometheusBuilder::new().install_recorder().unwrap();
    let waiting = Node::builder(MemoryStorage::new(), LockTable::default()).network(MemoryNetwork::seeded(1));
    let _routes = waiting.http_router();
    let mut start = Box::pin(waiting.start(Start::join(["127.0.0.1:1"])));
    assert!((&mut start).now_or_never().is_none() && own.render().contains("\nsynod_starting 1\n"));
    drop(start);
    assert!(own.render().contains("\nsynod_starting 0\n"));
    let cluster = Cluster::start(1, LockTable::default).await.unwrap();
    let router = synod::http::router(cluster.node(0));
    let (status, body) = get(&router, "/metrics").await;
    assert!(status == 404 && body.starts_with("this process has its own metrics recorder"), "{body}");
    let router =
        Router::new().route("/metrics", routing::get(async move || own.render())).fallback_service(router);
    assert!(get(&router, "/metrics").await.1.contains("# HELP synod_is_leader"));
    assert_eq!(get(&router, "/readyz").await, (200, "ok\n".to_owned()));
}
