//! The service `Maintenance`.

use std::sync::Arc;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use synod::Consistency;
use tonic::Status;

use super::cluster::admin_failed;
use super::service::{Api, ETCD_VERSION, Health, Messages};
use super::tokens::hide_keys;
use crate::error::{PERMISSION_DENIED, TOO_MANY_REQUESTS, UNKNOWN_ENUM};
use crate::leader::sweep;
use crate::store::range::KeyRange;
use crate::store::state::State;
use crate::wire::cluster::{
    AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType, HashRequest, HashResponse,
    HealthRequest, HealthResponse, Serving, SnapshotResponse, StatusResponse,
};
use crate::wire::kv::{Done, Empty};

/// Clients choose the ids in alarms, so their number needs a limit.
const MAX_ALARMS: usize = 256;

impl Api {
    pub(crate) async fn status(self: Arc<Self>, _: Empty) -> Result<StatusResponse, Status> {
        let state = self.state(self.replica.local().await).await?;
        state.accounts.require_authenticated(&self.caller)?;
        let (node, size) =
            (self.replica.status.borrow().clone(), i64::try_from(state.bytes()).unwrap_or(i64::MAX));
        let no_leader = node.leader.is_none().then(|| "etcdserver: no leader".to_owned());
        let alarms =
            self.alarms(&state).into_iter().map(|it| format!("memberID:{} alarm:NOSPACE ", it.member));
        let importing = state.require_complete().err().map(|it| it.1.to_owned());
        Ok(StatusResponse {
            header: self.replica.header(state.keys.history.revision),
            version: ETCD_VERSION.to_owned(),
            db_size: size,
            leader: node.leader.map_or(0, |it| state.reservations.member_id(it.get())),
            raft_index: node.commit_index.get(),
            term: node.term.get(),
            raft_applied_index: node.applied_index.get(),
            errors: no_leader.into_iter().chain(alarms).chain(importing).collect(),
            db_size_in_use: size,
            is_learner: !self.replica.members().votes(node.id),
        })
    }

    pub(crate) async fn alarm(self: Arc<Self>, request: AlarmRequest) -> Result<AlarmResponse, Status> {
        let known = AlarmAction::from_number(request.action).zip(AlarmType::from_number(request.alarm));
        let (known, state) = (known.ok_or(UNKNOWN_ENUM)?, self.state(Consistency::Linearizable).await?);
        if known.0 == AlarmAction::Get {
            state.accounts.require_authenticated(&self.caller)?;
        } else {
            state.accounts.rights(&self.caller)?.root()?;
        }
        let changed = AlarmMember { member: request.member, alarm: request.alarm };
        let alarms = match known {
            (AlarmAction::Get, AlarmType::None | AlarmType::NoSpace) => self.alarms(&state),
            (AlarmAction::Activate, AlarmType::Corrupt) => {
                return Err(Status::unimplemented(
                    "synod-etcd has no alarm CORRUPT: a damaged node repairs itself",
                ));
            }
            (AlarmAction::Activate, AlarmType::NoSpace) if state.alarms.len() >= MAX_ALARMS => {
                return Err(Status::resource_exhausted("synod-etcd: there are too many alarms"));
            }
            (AlarmAction::Deactivate, AlarmType::NoSpace) if !state.alarms.contains_key(&request.member) => {
                Vec::new()
            }
            (_, AlarmType::NoSpace) => self.call(request).await.map(|_| vec![changed])?,
            (_, AlarmType::None | AlarmType::Corrupt) => Vec::new(),
        };
        Ok(AlarmResponse { header: self.replica.header(state.keys.history.revision), alarms })
    }

    /// Like `alarm`, for callers whose role may only list the alarms.
    pub(crate) async fn list_alarms(self: Arc<Self>, request: AlarmRequest) -> Result<AlarmResponse, Status> {
        if request.action != AlarmAction::Get as i32 {
            return Err(PERMISSION_DENIED.into());
        }
        self.alarm(request).await
    }

    /// There is no file to defragment. This frees what is compacted, in memory and then on this member's disk.
    pub(crate) async fn defragment(self: Arc<Self>, _: Empty) -> Result<Done, Status> {
        self.require_last_known_root().await?;
        let revision = self.state(self.replica.local().await).await?.keys.history.revision;
        sweep(&self.replica, revision).await?;
        self.replica.admin.snapshot(self.replica.node_id).await.map_err(admin_failed)?;
        Ok(self.done(revision))
    }

    /// Members with the same compacted revision have the same hash for a revision, however far they have swept. It differs from etcd's.
    pub(crate) async fn hash(self: Arc<Self>, request: HashRequest) -> Result<HashResponse, Status> {
        self.require_last_known_root().await?;
        let hashed = self.scan(self.replica.local().await, move |State { keys, .. }| {
            let (last, compacted) = (keys.history.resolve(request.revision)?, keys.history.compacted);
            let changes =
                keys.history.since(compacted + 1).map(|it| &it.kv).take_while(|kv| kv.mod_revision <= last);
            let versions = keys.range(KeyRange::new(&[0], &[0]), compacted).chain(changes);
            let hash = versions.fold(0, |hash, kv| crc32c::crc32c_append(hash, &kv.encode_to_vec()));
            Ok((hash, compacted, keys.history.revision))
        });
        let (hash, compact_revision, revision) = hashed.await?;
        Ok(HashResponse { header: self.replica.header(revision), hash, compact_revision })
    }

    /// Sends the state, without the keys that sign tokens.
    pub(crate) async fn snapshot(self: Arc<Self>, _: Empty) -> Result<Messages<SnapshotResponse>, Status> {
        let mut state = self.state_for_snapshot().await?;
        state.require_complete()?;
        state.accounts.rights(&self.caller)?.root()?;
        hide_keys(Arc::make_mut(&mut state.accounts));
        let turn = Arc::clone(&self.snapshots).try_acquire_owned().or(Err(TOO_MANY_REQUESTS))?;
        Ok(crate::backup::send(state, self.replica.hosts()?, turn)
            .map_ok(|blob| SnapshotResponse { blob })
            .boxed())
    }

    /// As in etcd, gRPC's health doesn't depend on a quorum, so that it can serve as a liveness probe.
    pub(crate) async fn grpc_health(
        self: Arc<Self>,
        request: HealthRequest,
    ) -> Result<HealthResponse, Status> {
        match request.service.is_empty() {
            true => Ok(HealthResponse { status: Serving::Yes as i32 }),
            false => Err(Status::not_found("unknown service")),
        }
    }

    pub(crate) fn watch_grpc_health(
        self: Arc<Self>,
        requests: Messages<HealthRequest>,
    ) -> Messages<HealthResponse> {
        let status =
            |it: HealthRequest| if it.service.is_empty() { Serving::Yes } else { Serving::NoSuchService };
        requests
            .take(1)
            .map_ok(move |it| HealthResponse { status: status(it) as i32 })
            .chain(stream::pending())
            .boxed()
    }

    /// Why `/health` fails, if it does.
    pub(crate) async fn check_health(
        &self,
        consistency: Consistency,
        with_alarms: bool,
    ) -> Result<(), String> {
        if consistency != Consistency::Stale && self.replica.status.borrow().leader.is_none() {
            return Err("RAFT NO LEADER".to_owned());
        }
        let state = self.state(consistency).await.map_err(|it| format!("RANGE ERROR:{}", it.message()))?;
        state.require_complete().map_err(|it| it.1)?;
        if !with_alarms || self.alarms(&state).is_empty() { Ok(()) } else { Err("ALARM NOSPACE".to_owned()) }
    }

    pub(crate) async fn state(&self, consistency: Consistency) -> Result<State, Status> {
        self.replica.read(consistency, |it| it.state.clone()).await
    }

    /// The current state. As in etcd, a member without a quorum has its own state for a survivor's backup. A token
    /// doesn't get that one: the majority may have revoked it, and logging in needs a quorum anyway.
    async fn state_for_snapshot(&self) -> Result<State, Status> {
        let mut health = self.health.subscribe();
        let is_cut_off = async { health.wait_for(|it| *it == Health::CutOff).await.is_ok() };
        let has_token = self.caller.stamp != 0 && self.replica.accounts.borrow().is_enabled;
        tokio::select! {
            current = self.state(Consistency::Linearizable) => return current,
            true = is_cut_off, if !has_token => {}
        }
        let state = self.state(self.replica.freshest().await).await?;
        let revision = state.keys.history.revision;
        tracing::warn!(revision, "sending a snapshot without a quorum; other members may have later writes");
        Ok(state)
    }

    /// The active alarms: those that an operator has raised, and this member's own while the state exceeds its quota or the disks are full.
    fn alarms(&self, state: &State) -> Vec<AlarmMember> {
        let own = self.replica.member_id;
        let is_full = state.bytes() >= self.replica.options.quota_bytes || self.replica.lacks_space();
        let members = state
            .alarms
            .keys()
            .copied()
            .chain(Some(own).filter(|it| is_full && !state.alarms.contains_key(it)));
        members.map(|member| AlarmMember { member, alarm: AlarmType::NoSpace as i32 }).collect()
    }
}
