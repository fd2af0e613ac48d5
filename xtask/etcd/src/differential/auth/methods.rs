//! Calls any method of etcd with a token, and a request in JSON.

use anyhow::{Context as _, Result};
use futures_util::stream::{self, StreamExt as _};
use prost::Message;
use serde_json::{Value, json};
use synod_etcd::internal::{self as wire, Json};

use crate::differential::endpoint::{Endpoint, Raw};

pub(super) struct Method {
    pub(super) service: &'static str,
    pub(super) name: &'static str,
    pub(super) path: &'static str,
    encode: fn(Value) -> Result<Raw>,
    decode: fn(Raw) -> Result<Value>,
}

macro_rules! methods {
    ($($service:literal { $($name:ident $path:literal: $request:ident => $response:ident;)* })*) => {
        &[$($(Method {
            service: $service,
            name: stringify!($name),
            path: $path,
            encode: encode::<wire::$request>,
            decode: |raw| Ok(wire::$response::decode(raw.0)?.to_json(&[])),
        },)*)*]
    };
}

const METHODS: &[Method] = methods! {
    "etcdserverpb.KV" {
        Range "kv/range": RangeRequest => RangeResponse;
        Put "kv/put": PutRequest => PutResponse;
        DeleteRange "kv/deleterange": DeleteRangeRequest => DeleteRangeResponse;
        Txn "kv/txn": TxnRequest => TxnResponse;
        Compact "kv/compaction": CompactionRequest => Done;
    }
    "etcdserverpb.Watch" {
        Watch "watch": WatchRequest => WatchResponse;
    }
    "etcdserverpb.Lease" {
        LeaseGrant "lease/grant": LeaseGrantRequest => LeaseResponse;
        LeaseRevoke "lease/revoke": LeaseId => Done;
        LeaseKeepAlive "lease/keepalive": LeaseId => LeaseResponse;
        LeaseTimeToLive "lease/timetolive": LeaseTimeToLiveRequest => LeaseResponse;
        LeaseLeases "lease/leases": Empty => LeaseLeasesResponse;
    }
    "v3lockpb.Lock" {
        Lock "lock/lock": LockRequest => LockResponse;
        Unlock "lock/unlock": UnlockRequest => Done;
    }
    "v3electionpb.Election" {
        Campaign "election/campaign": CampaignRequest => CampaignResponse;
        Proclaim "election/proclaim": ProclaimRequest => Done;
        Resign "election/resign": ResignRequest => Done;
        Leader "election/leader": LeaderRequest => LeaderResponse;
        Observe "election/observe": LeaderRequest => LeaderResponse;
    }
    "etcdserverpb.Cluster" {
        MemberList "cluster/member/list": Empty => Done;
        MemberAdd "cluster/member/add": MemberAddRequest => MemberAddResponse;
        MemberUpdate "cluster/member/update": MemberUpdateRequest => Done;
        MemberRemove "cluster/member/remove": MemberId => Done;
        MemberPromote "cluster/member/promote": MemberId => Done;
    }
    "etcdserverpb.Maintenance" {
        Status "maintenance/status": Empty => Done;
        Alarm "maintenance/alarm": AlarmRequest => Done;
        Defragment "maintenance/defragment": Empty => Done;
        HashKV "maintenance/hashkv": Empty => Done;
        Hash "maintenance/hash": Empty => Done;
        MoveLeader "maintenance/transfer-leadership": MoveLeaderRequest => Done;
        Snapshot "maintenance/snapshot": Empty => Done;
    }
    "etcdserverpb.Auth" {
        Authenticate "auth/authenticate": PasswordRequest => AuthenticateResponse;
        AuthEnable "auth/enable": Empty => Done;
        AuthDisable "auth/disable": Empty => Done;
        AuthStatus "auth/status": Empty => AuthStatusResponse;
        UserAdd "auth/user/add": UserAddRequest => Done;
        UserGet "auth/user/get": NameRequest => RolesResponse;
        UserList "auth/user/list": Empty => UsersResponse;
        UserDelete "auth/user/delete": NameRequest => Done;
        UserChangePassword "auth/user/changepw": PasswordRequest => Done;
        UserGrantRole "auth/user/grant": GrantRoleRequest => Done;
        UserRevokeRole "auth/user/revoke": NameRequest => Done;
        RoleAdd "auth/role/add": NameRequest => Done;
        RoleGet "auth/role/get": RoleRequest => PermissionsResponse;
        RoleList "auth/role/list": Empty => RolesResponse;
        RoleDelete "auth/role/delete": RoleRequest => Done;
        RoleGrantPermission "auth/role/grant": GrantPermissionRequest => Done;
        RoleRevokePermission "auth/role/revoke": RoleRequest => Done;
    }
};

impl Method {
    pub(super) fn named(name: &str) -> Result<&'static Self> {
        METHODS.iter().find(|it| it.name == name).with_context(|| format!("there is no method {name}"))
    }

    /// The first response or the error, and null if a stream ends without either.
    pub(super) async fn grpc(&self, endpoint: &Endpoint, request: Value) -> Result<Value> {
        let held_open = stream::pending().take(usize::from(self.name == "Watch"));
        let requests = stream::iter([(self.encode)(request)?]).chain(held_open);
        let path = format!("/{}/{}", self.service, self.name);
        let first = async { endpoint.client.streaming(&path, requests).await?.message().await };
        match first.await {
            Ok(response) => response.map_or(Ok(Value::Null), self.decode),
            Err(error) => Ok(json!({ "code": error.code() as i32, "message": error.message() })),
        }
    }
}

fn encode<M: Message + Json>(request: Value) -> Result<Raw> {
    Ok(Raw(M::from_json(request, &[]).map_err(anyhow::Error::msg)?.encode_to_vec().into()))
}
