//! Metrics, health checks and a status page.
//!
//! | Path | Response |
//! |---|---|
//! | `/metrics` | all metrics of the process, in the text format of Prometheus |
//! | `/livez` | 200 until the node has stopped or failed. It needs no quorum |
//! | `/readyz` | 200 if the node is [ready](Node::check_ready) |
//! | `/` | a page with the members, the leader, the lag, the groups at risk and the first 100 locks |
//!
//! A check that fails is a 503 whose body says why. Nothing here changes the node. There is no authentication, and the page shows addresses and the
//! names of locks, so listen only where operators and probes can connect.
//!
//! ```no_run
//! # async fn run<A: synod::App>(node: synod::Node<synod::Replica<A>>) -> std::io::Result<()> {
//! synod::http::serve("127.0.0.1:7080", &node).await?;
//! # Ok(()) }
//! ```
//!
//! # The recorder
//!
//! If the process has no global recorder of the `metrics` facade, the first call installs one, with a thread that aggregates histograms between
//! scrapes. Both last as long as the process. To use your own, install it earlier. It then gets all metrics, and `/metrics` is a 404. You can serve
//! that path yourself with `Router::new().route("/metrics", yours).fallback_service(router(&node))`.

mod cached;
mod page;
mod recorder;
mod server;

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use synod_service::{App, Replica};
use tokio::net::TcpListener;

use super::node::Node;
use crate::cluster::health::Health;
use crate::cluster::running::RunningNode;
use crate::replica::erased::AppType;
use cached::Cached;

/// The [routes](self), to merge or nest into a server of your own. They don't keep the node running.
pub fn router<A: App>(node: &Node<Replica<A>>) -> Router {
    routes(&node.running, AppType::of::<A>())
}

/// Serves the [routes](self) at this `host:port` in the background, until the node stops. Returns the address at which it listens.
///
/// It keeps at most 64 connections, each for one request and at most ten seconds. Silent ones make room for new ones.
///
/// # Errors
/// If it can't listen there.
pub async fn serve<A: App>(address: impl ToString, node: &Node<Replica<A>>) -> io::Result<SocketAddr> {
    listen(address.to_string(), &node.running, AppType::of::<A>()).await
}

fn routes(node: &RunningNode, app: AppType) -> Router {
    recorder::install();
    let routes = Routes { health: Health::new(node, app), read: Cached::default(), page: Cached::default() };
    Router::new()
        .route("/", get(status))
        .route("/livez", get(live))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .with_state(Arc::new(routes))
}

/// Unlike a `BoxFuture`, it keeps the future of [`serve`] `Sync`.
type Listening<'a> = Pin<Box<dyn Future<Output = io::Result<SocketAddr>> + Send + Sync + 'a>>;

fn listen(address: String, node: &RunningNode, app: AppType) -> Listening<'_> {
    Box::pin(async move {
        let listener = TcpListener::bind(&address).await.map_err(|error| {
            io::Error::new(error.kind(), format!("cannot serve HTTP at {address}: {error}"))
        })?;
        let address = listener.local_addr()?;
        node.lifecycle.spawn(server::run(listener, routes(node, app)));
        Ok(address)
    })
}

/// Tests the example on this page.
#[cfg(all(doctest, feature = "config"))]
#[doc = include_str!("../../../docs/operations.md")]
struct Operations;

struct Routes {
    health: Health,
    read: Cached<Result<(), String>>,
    page: Cached<Result<Bytes, String>>,
}

impl Routes {
    async fn readiness(&self) -> Result<(), String> {
        self.health.readiness.is_serving()?;
        self.read.get(self.health.readiness.read()).await
    }

    async fn render(&self) -> Result<Bytes, String> {
        let (report, readiness) = tokio::join!(self.health.report(), self.readiness());
        Ok(page::Page { report: &report?, readiness: &readiness }.to_string().into())
    }
}

async fn status(State(routes): State<Arc<Routes>>) -> Response {
    match routes.page.get(routes.render()).await {
        Ok(page) => respond(StatusCode::OK, Html(page)),
        Err(why) => check(Err(why)),
    }
}

async fn live(State(routes): State<Arc<Routes>>) -> Response {
    check(routes.health.readiness.running().map(drop))
}

async fn ready(State(routes): State<Arc<Routes>>) -> Response {
    check(routes.readiness().await)
}

async fn metrics() -> Response {
    let content_type = [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
    match recorder::render() {
        Ok(text) => respond(StatusCode::OK, (content_type, text)),
        Err(why) => respond(StatusCode::NOT_FOUND, format!("{why}\n")),
    }
}

fn check(result: Result<(), String>) -> Response {
    match result {
        Ok(()) => respond(StatusCode::OK, "ok\n"),
        Err(why) => respond(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}

fn respond(status: StatusCode, body: impl IntoResponse) -> Response {
    let headers = [
        (header::CACHE_CONTROL, "no-store"),
        (header::CONTENT_SECURITY_POLICY, page::POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (status, headers, body).into_response()
}
