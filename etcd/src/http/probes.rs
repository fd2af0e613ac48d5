//! etcd's health checks and metrics, in front of the routes of [`synod::http`].

use std::sync::{Arc, OnceLock, Weak};

use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use axum::{Json, Router};
use futures_util::FutureExt as _;
use hyper::body::Incoming;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use serde_json::json;
use synod::{Consistency, Role};

use super::call::Responding;
use super::listener::Port;
use super::payload::plain;
use super::scrape;
use crate::api::service::{Api, ETCD_VERSION};
use crate::error::NO_LEADER;

const LIVE: &[&str] = &["serializable_read"];
const READY: &[&str] = &["data_corruption", "serializable_read", "linearizable_read"];
const STARTING: &str = "the server is starting";

#[derive(Clone, Debug)]
pub(crate) struct Probes {
    node: Router,
    /// Empty while the server starts.
    api: Arc<OnceLock<Weak<Api>>>,
}

impl Port for Probes {
    fn for_client(&self, _: &str) -> Arc<dyn Port> {
        Arc::new(self.clone())
    }

    fn respond(&self, request: Request<Incoming>, _: Role) -> Responding {
        Box::pin(self.clone().answer(request.method().clone(), request.uri().clone()).map(plain))
    }
}

impl Probes {
    pub(crate) fn new(node: Router) -> Self {
        Self { node, api: Arc::default() }
    }

    pub(crate) fn attach(&self, api: &Arc<Api>) {
        self.api.get_or_init(|| Arc::downgrade(api));
    }

    async fn answer(self, method: Method, uri: Uri) -> Response {
        let parameters = Vec::from_iter(uri.query().unwrap_or_default().split('&'));
        match Vec::from_iter(uri.path().split('/').skip(1))[..] {
            ["v2", ..] => (StatusCode::NOT_FOUND, "synod-etcd has only the v3 API\n").into_response(),
            [first, ..] if first.starts_with("v3") => {
                (StatusCode::METHOD_NOT_ALLOWED, "use POST\n").into_response()
            }
            _ if method != Method::GET && method != Method::HEAD => {
                (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "GET")]).into_response()
            }
            ["version"] => {
                Json(json!({ "etcdserver": ETCD_VERSION, "etcdcluster": "3.5.0" })).into_response()
            }
            ["health"] => self.health(&parameters).await,
            ["livez"] => self.checks(LIVE, false, &parameters).await,
            ["readyz"] => self.checks(READY, true, &parameters).await,
            ["livez", check] if LIVE.contains(&check) => self.checks(&[check], false, &parameters).await,
            ["readyz", check] if READY.contains(&check) => self.checks(&[check], true, &parameters).await,
            ["metrics"] => match self.text_of_node("/metrics").await {
                Ok(text) => (
                    [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")],
                    scrape::complete(text, self.api()).await,
                )
                    .into_response(),
                Err(why) => (StatusCode::NOT_FOUND, why).into_response(),
            },
            _ => self.ask_node(uri.clone()).await,
        }
    }

    async fn health(&self, parameters: &[&str]) -> Response {
        let consistency = if parameters.contains(&"serializable=true") {
            Consistency::Stale
        } else {
            Consistency::Linearizable
        };
        let health = match self.api() {
            Some(api) => api.check_health(consistency, !parameters.contains(&"exclude=NOSPACE")).await,
            None => Err(self.text_of_node("/readyz").await.err().unwrap_or_else(|| STARTING.to_owned())),
        };
        let (status, end) =
            if health.is_ok() { (StatusCode::OK, "") } else { (StatusCode::SERVICE_UNAVAILABLE, "\n") };
        let body =
            json!({ "health": health.is_ok().to_string(), "reason": health.err().unwrap_or_default() });
        (status, [(header::CONTENT_TYPE, "application/json")], format!("{body}{end}")).into_response()
    }

    async fn checks(&self, names: &[&str], is_readiness: bool, parameters: &[&str]) -> Response {
        let (mut lines, mut has_failed) = (String::new(), false);
        for name in names {
            if parameters.iter().any(|it| it.strip_prefix("exclude=") == Some(name)) {
                continue;
            }
            // A restart helps no node that is starting or stalled, so liveness is Synod's.
            let result = if is_readiness {
                self.readiness(name).await
            } else {
                self.text_of_node("/livez").await.map(drop)
            };
            has_failed |= result.is_err();
            lines += &result
                .map_or_else(|why| format!("[-]{name} failed: {why}\n"), |()| format!("[+]{name} ok\n"));
        }
        match parameters.iter().any(|it| it.split('=').next() == Some("verbose")) {
            _ if has_failed => (StatusCode::SERVICE_UNAVAILABLE, lines).into_response(),
            true => (lines + "ok\n").into_response(),
            false => "ok\n".into_response(),
        }
    }

    /// A replica whose state is damaged or differs from the others fails every read.
    async fn readiness(&self, check: &str) -> Result<(), String> {
        if check == "linearizable_read" {
            self.text_of_node("/readyz").await?;
        }
        let api = self.api().ok_or(STARTING)?;
        // The node's answer may come from its cache.
        if check == "linearizable_read" && api.replica.status.borrow().leader.is_none() {
            return Err(NO_LEADER.1.to_owned());
        }
        api.replica.read(Consistency::Stale, |_| ()).await.map_err(|it| it.message().to_owned())
    }

    fn api(&self) -> Option<Arc<Api>> {
        self.api.get()?.upgrade()
    }

    async fn text_of_node(&self, path: &'static str) -> Result<String, String> {
        let (head, body) = self.ask_node(Uri::from_static(path)).await.into_parts();
        let body = to_bytes(body, usize::MAX).await.map_err(|error| error.to_string())?;
        let text = String::from_utf8_lossy(&body);
        if head.status.is_success() { Ok(text.into_owned()) } else { Err(text.trim_end().to_owned()) }
    }

    async fn ask_node(&self, uri: Uri) -> Response {
        let mut request = Request::new(Body::empty());
        *request.uri_mut() = uri;
        TowerToHyperService::new(self.node.clone()).call(request).await.into_response()
    }
}
