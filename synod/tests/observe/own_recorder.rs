//! A process with a global recorder of its own. That can't be undone, so this is a program of its own.
#![allow(clippy::unwrap_used, reason = "a test's failure is a panic")]

use axum::body::{Body, to_bytes};
use axum::http::Request;
use axum::{Router, routing};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use metrics_exporter_prometheus::PrometheusBuilder;
use synod::LockTable;
use synod::testing::Cluster;

async fn get(router: Router, path: &str) -> String {
    let request = Request::get(path).body(Body::empty()).unwrap();
    let (head, body) = TowerToHyperService::new(router).call(request).await.unwrap().into_parts();
    format!(
        "{} {}",
        head.status.as_u16(),
        String::from_utf8_lossy(&to_bytes(body, usize::MAX).await.unwrap())
    )
}

#[tokio::test(start_paused = true)]
async fn the_recorder_of_the_application_gets_the_metrics() {
    let own = PrometheusBuilder::new().install_recorder().unwrap();
    let cluster = Cluster::start(1, LockTable::default).await.unwrap();
    let router = synod::http::router(cluster.node(0));
    assert!(
        get(router.clone(), "/metrics").await.starts_with("404 this process has its own metrics recorder")
    );
    let router =
        Router::new().route("/metrics", routing::get(async move || own.render())).fallback_service(router);
    assert!(get(router.clone(), "/metrics").await.contains("# HELP synod_is_leader"));
    assert_eq!(get(router, "/readyz").await, "200 ok\n");
}
