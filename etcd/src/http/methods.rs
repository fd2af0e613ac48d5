//! Which path leads to which method, and which role the client's certificate needs for it.

use std::sync::Arc;

use synod::Role::{self, Admin, Client, ReadOnly};

use super::call::{Call, Responding};
use crate::api::service::Api;
use crate::wire::cluster::HashResponse;

pub(super) struct Method {
    pub(super) service: &'static str,
    pub(super) name: &'static str,
    /// Its paths in the gateway, after `/v3/`.
    pub(super) json_paths: &'static [&'static str],
    pub(super) role: Role,
    pub(super) run: fn(Call) -> Responding,
}

impl Method {
    /// The label `grpc_type` of its metrics.
    pub(super) fn kind(&self) -> &'static str {
        match (self.service, self.name) {
            ("etcdserverpb.Watch", _) | (_, "LeaseKeepAlive") => "bidi_stream",
            (_, "Observe" | "Snapshot" | "Watch") => "server_stream",
            _ => "unary",
        }
    }
}

macro_rules! methods {
    ($($service:literal { $($name:ident $($json:literal)*: $role:ident, $run:expr;)* })*) => {
        &[$($(Method { service: $service, name: stringify!($name), json_paths: &[$($json),*], role: $role, run: $run },)*)*]
    };
}

pub(super) const METHODS: &[Method] = methods! {
    "etcdserverpb.KV" {
        Range "kv/range": ReadOnly, |it| it.listing(Api::range);
        Put "kv/put": Client, |it| it.unary(Api::put);
        DeleteRange "kv/deleterange": Client, |it| it.listing(Api::delete_range);
        Txn "kv/txn": Client, |it| it.listing(Api::txn);
        Compact "kv/compaction": Client, |it| it.unary(Api::compact);
    }
    "etcdserverpb.Watch" {
        Watch "watch": ReadOnly, Call::watch;
    }
    "etcdserverpb.Lease" {
        LeaseGrant "lease/grant": Client, |it| it.unary(Api::lease_grant);
        LeaseRevoke "lease/revoke" "kv/lease/revoke": Client, |it| it.unary(Api::lease_revoke);
        LeaseKeepAlive "lease/keepalive": Client, |it| it.streaming(Api::lease_keep_alive);
        LeaseTimeToLive "lease/timetolive" "kv/lease/timetolive": ReadOnly, |it| it.unary(Api::lease_time_to_live);
        LeaseLeases "lease/leases" "kv/lease/leases": ReadOnly, |it| it.unary(Api::lease_leases);
    }
    "v3lockpb.Lock" {
        Lock "lock/lock": Client, |it| it.unary(Api::lock);
        Unlock "lock/unlock": Client, |it| it.unary(Api::unlock);
    }
    "v3electionpb.Election" {
        Campaign "election/campaign": Client, |it| it.unary(Api::campaign);
        Proclaim "election/proclaim": Client, |it| it.unary(Api::proclaim);
        Resign "election/resign": Client, |it| it.unary(Api::resign);
        Leader "election/leader": ReadOnly, |it| it.unary(Api::leader);
        Observe "election/observe": ReadOnly, |it| it.streaming(Api::observe);
    }
    "etcdserverpb.Cluster" {
        MemberList "cluster/member/list": ReadOnly, |it| it.unary(Api::member_list);
        MemberAdd "cluster/member/add": Admin, |it| it.unary(Api::member_add);
        MemberUpdate "cluster/member/update": Admin, |it| it.unary(Api::member_update);
        MemberRemove "cluster/member/remove": Admin, |it| it.unary(Api::member_remove);
        MemberPromote "cluster/member/promote": Admin, |it| it.unary(Api::member_promote);
    }
    "etcdserverpb.Maintenance" {
        Status "maintenance/status": ReadOnly, |it| it.unary(Api::status);
        Alarm "maintenance/alarm": ReadOnly, alarm;
        Defragment "maintenance/defragment": Admin, |it| it.unary(Api::defragment);
        HashKV "maintenance/hashkv": ReadOnly, |it| it.unary(Api::hash);
        Hash "maintenance/hash": ReadOnly, hash;
        MoveLeader "maintenance/transfer-leadership": Admin, |it| it.unary(Api::move_leader);
        Snapshot "maintenance/snapshot": Admin, |it| it.download(Api::snapshot);
    }
    "etcdserverpb.Auth" {
        Authenticate "auth/authenticate": ReadOnly, |it| it.unary(Api::authenticate);
        AuthEnable "auth/enable": Admin, |it| it.unary(Api::auth_enable);
        AuthDisable "auth/disable": Admin, |it| it.unary(Api::auth_disable);
        AuthStatus "auth/status": ReadOnly, |it| it.unary(Api::auth_status);
        UserAdd "auth/user/add": Admin, |it| it.unary(Api::user_add);
        UserGet "auth/user/get": ReadOnly, |it| it.unary(Api::user_get);
        UserList "auth/user/list": ReadOnly, |it| it.unary(Api::user_list);
        UserDelete "auth/user/delete": Admin, |it| it.unary(Api::user_delete);
        UserChangePassword "auth/user/changepw": Admin, |it| it.unary(Api::user_change_password);
        UserGrantRole "auth/user/grant": Admin, |it| it.unary(Api::user_grant_role);
        UserRevokeRole "auth/user/revoke": Admin, |it| it.unary(Api::user_revoke_role);
        RoleAdd "auth/role/add": Admin, |it| it.unary(Api::role_add);
        RoleGet "auth/role/get": ReadOnly, |it| it.unary(Api::role_get);
        RoleList "auth/role/list": ReadOnly, |it| it.unary(Api::role_list);
        RoleDelete "auth/role/delete": Admin, |it| it.unary(Api::role_delete);
        RoleGrantPermission "auth/role/grant": Admin, |it| it.unary(Api::role_grant_permission);
        RoleRevokePermission "auth/role/revoke": Admin, |it| it.unary(Api::role_revoke_permission);
    }
    "grpc.health.v1.Health" {
        Check: ReadOnly, |it| it.unary(Api::grpc_health);
        Watch: ReadOnly, |it| it.streaming(Api::watch_grpc_health);
    }
    "synod.etcd.Migration" {
        Import: Admin, |it| it.unary(Api::import);
    }
};

fn alarm(call: Call) -> Responding {
    if call.role >= Admin { call.unary(Api::alarm) } else { call.unary(Api::list_alarms) }
}

fn hash(call: Call) -> Responding {
    call.unary(|api: Arc<Api>, request| async {
        api.hash(request).await.map(|it| HashResponse { compact_revision: 0, ..it })
    })
}
