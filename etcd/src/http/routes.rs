//! Which path leads to which method, and which role that needs.

use std::sync::Arc;

use axum::http::{HeaderName, Method, Request, StatusCode, header};
use axum::response::IntoResponse as _;
use axum::{Json, Router};
use hyper::body::Incoming;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use serde_json::json;
use synod::Consistency;
use synod::Role::{self, Admin, Client, ReadOnly};
use tonic::Status;

use super::call::{Call, Encoding, Responding};
use crate::api::service::{Api, ETCD_VERSION};
use crate::wire::cluster::HashResponse;

const REQUIRES_LEADER: HeaderName = HeaderName::from_static("hasleader");
const JSON_REQUIRES_LEADER: HeaderName = HeaderName::from_static("grpc-metadata-hasleader");
const COMPRESSION: HeaderName = HeaderName::from_static("grpc-encoding");

const NO_AUTH: &str = "synod-etcd has no users or passwords; use client certificates";
const NO_SNAPSHOT: &str = "synod-etcd has no etcd snapshots; use `synodctl backup` on the peer port";
const NO_MEMBER_ADD: &str = "synod-etcd needs no `member add` or `member update`; start the node with its URLs and `--initial-cluster-state existing`";

/// Everything on the client port.
#[derive(Clone)]
pub(crate) struct Routes {
    pub(crate) api: Arc<Api>,
    /// The routes of [`synod::http`].
    pub(crate) node: Router,
}

impl Routes {
    pub(super) fn respond(&self, request: Request<Incoming>, role: Role) -> Responding {
        let is_grpc = request
            .headers()
            .get(header::CONTENT_TYPE)
            .is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"));
        if request.method() != Method::POST {
            return Box::pin(self.clone().monitoring(request));
        }
        let (head, body) = request.into_parts();
        let leader_header = if is_grpc { REQUIRES_LEADER } else { JSON_REQUIRES_LEADER };
        let call = Call {
            api: Arc::clone(&self.api),
            encoding: if is_grpc { Encoding::Grpc } else { Encoding::Json },
            role,
            requires_leader: head.headers.get(leader_header).is_some_and(|it| it == "true"),
            body,
        };
        // Refuse web pages. A browser lends its network position and its certificate to every page, and sends `Origin` with every POST.
        if head.headers.contains_key(header::ORIGIN) {
            return call
                .refuse(Status::permission_denied("synod-etcd: requests from web pages are not allowed"));
        }
        if head.headers.get(COMPRESSION).is_some_and(|it| it != "identity") {
            return call.refuse(Status::unimplemented("synod-etcd takes no compressed requests"));
        }
        let path = head.uri.path();
        let json_path = || ["/v3/", "/v3beta/"].into_iter().find_map(|prefix| path.strip_prefix(prefix));
        route(if is_grpc { path } else { json_path().unwrap_or_default() }, call)
    }

    async fn monitoring(self, request: Request<Incoming>) -> axum::response::Response {
        match request.uri().path() {
            "/version" => Json(json!({ "etcdserver": ETCD_VERSION, "etcdcluster": "3.5.0" })).into_response(),
            "/health" => {
                let is_local =
                    request.uri().query().is_some_and(|it| it.split('&').any(|it| it == "serializable=true"));
                match self
                    .api
                    .check_health(if is_local { Consistency::Stale } else { Consistency::Linearizable })
                    .await
                {
                    Ok(()) => Json(json!({ "health": "true", "reason": "" })).into_response(),
                    Err(reason) => (
                        StatusCode::SERVICE_UNAVAILABLE,
                        Json(json!({ "health": "false", "reason": reason })),
                    )
                        .into_response(),
                }
            }
            path if path.starts_with("/v3") => (StatusCode::METHOD_NOT_ALLOWED, "use POST\n").into_response(),
            _ => TowerToHyperService::new(self.node).call(request).await.into_response(),
        }
    }
}

/// `path` is that of gRPC, or that of the gateway after `/v3/`.
fn route(path: &str, call: Call) -> Responding {
    match path {
        "/etcdserverpb.KV/Range" | "kv/range" => call.unary(ReadOnly, Api::range),
        "/etcdserverpb.KV/Put" | "kv/put" => call.unary(Client, Api::put),
        "/etcdserverpb.KV/DeleteRange" | "kv/deleterange" => call.unary(Client, Api::delete_range),
        "/etcdserverpb.KV/Txn" | "kv/txn" => call.unary(Client, Api::txn),
        "/etcdserverpb.KV/Compact" | "kv/compaction" => call.unary(Client, Api::compact),
        "/etcdserverpb.Watch/Watch" | "watch" => call.streaming(ReadOnly, Api::watch),
        "/etcdserverpb.Lease/LeaseGrant" | "lease/grant" => call.unary(Client, Api::lease_grant),
        "/etcdserverpb.Lease/LeaseRevoke" | "lease/revoke" | "kv/lease/revoke" => {
            call.unary(Client, Api::lease_revoke)
        }
        "/etcdserverpb.Lease/LeaseKeepAlive" | "lease/keepalive" => {
            call.streaming(Client, Api::lease_keep_alive)
        }
        "/etcdserverpb.Lease/LeaseTimeToLive" | "lease/timetolive" | "kv/lease/timetolive" => {
            call.unary(ReadOnly, Api::lease_time_to_live)
        }
        "/etcdserverpb.Lease/LeaseLeases" | "lease/leases" | "kv/lease/leases" => {
            call.unary(ReadOnly, Api::lease_leases)
        }
        "/v3lockpb.Lock/Lock" | "lock/lock" => call.unary(Client, Api::lock),
        "/v3lockpb.Lock/Unlock" | "lock/unlock" => call.unary(Client, Api::unlock),
        "/v3electionpb.Election/Campaign" | "election/campaign" => call.unary(Client, Api::campaign),
        "/v3electionpb.Election/Proclaim" | "election/proclaim" => call.unary(Client, Api::proclaim),
        "/v3electionpb.Election/Resign" | "election/resign" => call.unary(Client, Api::resign),
        "/v3electionpb.Election/Leader" | "election/leader" => call.unary(ReadOnly, Api::leader),
        "/v3electionpb.Election/Observe" | "election/observe" => call.streaming(ReadOnly, Api::observe),
        path => administration(path, call),
    }
}

fn administration(path: &str, call: Call) -> Responding {
    match path {
        "/etcdserverpb.Cluster/MemberList" | "cluster/member/list" => call.unary(ReadOnly, Api::member_list),
        "/etcdserverpb.Cluster/MemberRemove" | "cluster/member/remove" => {
            call.unary(Admin, Api::member_remove)
        }
        "/etcdserverpb.Cluster/MemberPromote" | "cluster/member/promote" => {
            call.unary(Admin, Api::member_promote)
        }
        "/etcdserverpb.Maintenance/Status" | "maintenance/status" => call.unary(ReadOnly, Api::status),
        "/etcdserverpb.Maintenance/Alarm" | "maintenance/alarm" if call.role >= Admin => {
            call.unary(Admin, Api::alarm)
        }
        "/etcdserverpb.Maintenance/Alarm" | "maintenance/alarm" => call.unary(ReadOnly, Api::list_alarms),
        "/etcdserverpb.Maintenance/Defragment" | "maintenance/defragment" => {
            call.unary(Admin, Api::defragment)
        }
        "/etcdserverpb.Maintenance/HashKV" | "maintenance/hashkv" => call.unary(ReadOnly, Api::hash),
        "/etcdserverpb.Maintenance/Hash" | "maintenance/hash" => call.unary(ReadOnly, |api, request| async {
            api.hash(request).await.map(|it| HashResponse { compact_revision: 0, ..it })
        }),
        "/etcdserverpb.Maintenance/MoveLeader" | "maintenance/transfer-leadership" => {
            call.unary(Admin, Api::move_leader)
        }
        "/synod.etcd.Migration/Import" => call.unary(Admin, Api::import),
        "/etcdserverpb.Maintenance/Snapshot" | "maintenance/snapshot" => {
            call.refuse(Status::unimplemented(NO_SNAPSHOT))
        }
        "/etcdserverpb.Cluster/MemberAdd"
        | "/etcdserverpb.Cluster/MemberUpdate"
        | "cluster/member/add"
        | "cluster/member/update" => call.refuse(Status::unimplemented(NO_MEMBER_ADD)),
        _ if path.starts_with("/etcdserverpb.Auth/") || path.starts_with("auth/") => {
            call.refuse(Status::unimplemented(NO_AUTH))
        }
        _ if call.encoding == Encoding::Grpc => {
            call.refuse(Status::unimplemented("synod-etcd doesn't have this method"))
        }
        _ => call.refuse(Status::not_found("Not Found")),
    }
}
