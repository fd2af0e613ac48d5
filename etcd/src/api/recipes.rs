//! The services `Lock` and `Election`.
//!
//! They use the keys that etcd's client libraries use, so both kinds of callers exclude each other. A contender creates `name/<lease in hex>`,
//! and the key with the lowest creation revision wins. Each waiter watches only the key before its own.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::time::sleep;
use tonic::Status;

use super::service::{Api, Messages};
use crate::app::TimeToLive;
use crate::error::{
    ELECTION_NO_LEADER, ELECTION_NOT_LEADER, MISSING_LEADER_KEY, SESSION_EXPIRED, UNEXPECTED_REPLY,
};
use crate::store::range::directory;
use crate::watch::batch::Update;
use crate::wire::kv::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, Done, Header, KeyValue, PutRequest,
    RangeRequest, RangeResponse, RequestOp, Response, SortOrder, SortTarget, TxnRequest, TxnResponse,
};
use crate::wire::lease::{LeaseGrantRequest, LeaseId};
use crate::wire::recipes::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, LockRequest, LockResponse,
    ProclaimRequest, ResignRequest, UnlockRequest,
};
use crate::wire::watch::WatchCreateRequest;

/// The TTL in seconds of the lease that is granted to a caller who passes none, as in etcd.
const DEFAULT_TTL: i64 = 60;
/// How often that lease is renewed while its caller waits.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

/// Takes a contender out of the queue if its caller gives up.
struct Waiting(Arc<Api>, Option<LeaderKey>);

/// Revokes the lease that was granted to a caller who gives up or gets an error. That caller can't know that it has the lock, and
/// its retry gets another lease, so the key would block everybody until the lease ends.
struct Granted(Arc<Api>, Option<i64>);

impl Api {
    pub(crate) async fn lock(self: Arc<Self>, request: LockRequest) -> Result<LockResponse, Status> {
        let (header, holder) = self.acquire(request.name, request.lease, Bytes::new()).await?;
        Ok(LockResponse { header, key: holder.key })
    }

    pub(crate) async fn unlock(self: Arc<Self>, request: UnlockRequest) -> Result<Done, Status> {
        Ok(Done { header: self.delete_range(delete(request.key)).await?.header })
    }

    pub(crate) async fn campaign(
        self: Arc<Self>,
        request: CampaignRequest,
    ) -> Result<CampaignResponse, Status> {
        let (header, leader) = self.acquire(request.name, request.lease, request.value).await?;
        Ok(CampaignResponse { header, leader: Some(leader) })
    }

    pub(crate) async fn proclaim(self: Arc<Self>, request: ProclaimRequest) -> Result<Done, Status> {
        let leader = request.leader.ok_or(MISSING_LEADER_KEY)?;
        let response = self.if_created(&leader, put(&leader, request.value).into()).await?;
        if response.succeeded {
            Ok(Done { header: response.header })
        } else {
            Err(ELECTION_NOT_LEADER.into())
        }
    }

    pub(crate) async fn resign(self: Arc<Self>, request: ResignRequest) -> Result<Done, Status> {
        let leader = request.leader.ok_or(MISSING_LEADER_KEY)?;
        Ok(Done { header: self.if_created(&leader, delete(leader.key.clone()).into()).await?.header })
    }

    pub(crate) async fn leader(self: Arc<Self>, request: LeaderRequest) -> Result<LeaderResponse, Status> {
        let RangeResponse { header, mut kvs, .. } =
            self.range(first_in(&request.name, SortOrder::Ascend)).await?;
        Ok(LeaderResponse { header, kv: Some(kvs.pop().ok_or(ELECTION_NO_LEADER)?) })
    }

    /// Reports the current leader, and then each change of the leader or its value. It reads the leader at the revision of every event.
    pub(crate) fn observe(self: Arc<Self>, requests: Messages<LeaderRequest>) -> Messages<LeaderResponse> {
        let observe = async move |LeaderRequest { name }| {
            let (query, mut last) = (first_in(&name, SortOrder::Ascend), None);
            let now = Arc::clone(&self).range(query.clone()).await?;
            let later =
                Arc::clone(&self).changes(query.key.clone(), query.range_end.clone(), now.header.as_ref());
            let later = later.and_then(move |revision| {
                Arc::clone(&self).range(RangeRequest { revision, ..query.clone() })
            });
            let leaders = stream::iter([Ok(now)]).chain(later).try_filter_map(move |mut it| {
                let kv = it.kvs.pop().filter(|kv| last.replace(kv.clone()).as_ref() != Some(kv));
                std::future::ready(Ok(kv.map(|kv| LeaderResponse { header: it.header, kv: Some(kv) })))
            });
            Ok::<_, Status>(leaders)
        };
        let request =
            async move { observe(requests.into_future().await.0.ok_or(ELECTION_NO_LEADER)??).await };
        stream::once(request).try_flatten().boxed()
    }

    /// Waits for the lock. A caller without a lease gets one, whose TTL begins when the wait ends.
    async fn acquire(
        self: Arc<Self>,
        mut name: Bytes,
        lease: i64,
        value: Bytes,
    ) -> Result<(Option<Header>, LeaderKey), Status> {
        // Copy the name, so that a long wait doesn't keep the connection's buffer alive.
        name = Bytes::copy_from_slice(&name);
        if lease != 0 {
            return self.queue(name, lease, value).await;
        }
        let id = Arc::clone(&self).lease_grant(LeaseGrantRequest { ttl: DEFAULT_TTL, id: 0 }).await?.id;
        let mut granted = Granted(Arc::clone(&self), Some(id));
        let renewal = TimeToLive { id, renew: true, with_keys: false };
        let acquired = tokio::select! {
            acquired = Arc::clone(&self).queue(name, id, value) => acquired?,
            never = self.keep_renewing(renewal) => match never {},
        };
        if self.replica.time_to_live(renewal).await?.ttl > 0 {
            granted.1 = None;
            Ok(acquired)
        } else {
            Err(SESSION_EXPIRED.into())
        }
    }

    async fn keep_renewing(&self, renewal: TimeToLive) -> Infallible {
        loop {
            sleep(RENEWAL_INTERVAL).await;
            if let Err(error) = self.replica.time_to_live(renewal).await {
                tracing::debug!("renewing the lease of a contender has failed: {}", error.message());
            }
        }
    }

    /// Joins the queue, or keeps the position that this lease already has, and waits until it is the first.
    async fn queue(
        self: Arc<Self>,
        name: Bytes,
        lease: i64,
        value: Bytes,
    ) -> Result<(Option<Header>, LeaderKey), Status> {
        let sign = if lease < 0 { "-" } else { "" };
        let key = [&name, format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into();
        let mut own = LeaderKey { name, key, rev: 0, lease };
        let get = RangeRequest { key: own.key.clone(), ..RangeRequest::default() };
        let is_same = Compare {
            target: CompareTarget::Value as i32,
            key: own.key.clone(),
            value: value.clone(),
            ..Compare::default()
        };
        let enqueue = TxnRequest {
            compare: vec![is_same],
            success: vec![get.clone().into()],
            failure: vec![put(&own, value).into(), get.into()],
        };
        own.rev = last_range(Arc::clone(&self).txn(enqueue).await?)?.ok_or(UNEXPECTED_REPLY)?.create_revision;
        let mut waiting = Waiting(Arc::clone(&self), Some(own.clone()));
        loop {
            let before =
                RangeRequest { max_create_revision: own.rev - 1, ..first_in(&own.name, SortOrder::Descend) };
            let response = Arc::clone(&self).if_created(&own, before.into()).await?;
            if !response.succeeded {
                return Err(SESSION_EXPIRED.into());
            }
            let header = response.header.clone();
            let Some(before) = last_range(response)? else {
                waiting.1 = None;
                return Ok((header, own));
            };
            // After a compaction, the loop reads the queue again.
            match Arc::clone(&self).changes(before.key, Bytes::new(), header.as_ref()).next().await {
                Some(Err(error)) if error.code() != tonic::Code::OutOfRange => return Err(error),
                _ => {}
            }
        }
    }

    async fn if_created(
        self: Arc<Self>,
        own: &LeaderKey,
        operation: RequestOp,
    ) -> Result<TxnResponse, Status> {
        let compare = vec![created(own.key.clone(), Bytes::new(), CompareResult::Equal, own.rev)];
        self.txn(TxnRequest { compare, success: vec![operation], failure: Vec::new() }).await
    }

    /// Streams the revision of each change of these keys that follows the revision in `after`.
    fn changes(self: Arc<Self>, key: Bytes, range_end: Bytes, after: Option<&Header>) -> Messages<i64> {
        let start_revision = after.map_or(0, |it| it.revision + 1);
        let create = WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() };
        let updates = self.watch(stream::iter([Ok(create.into())]).boxed());
        let revisions = updates.and_then(async |Update { head, events }| match head {
            _ if head.compact_revision != 0 => Err(crate::error::COMPACTED.into()),
            _ if head.canceled => Err(crate::error::Refusal::from_reason(&head.cancel_reason)
                .map_or_else(|| Status::resource_exhausted(head.cancel_reason), Status::from)),
            _ => Ok(stream::iter(events.filter_map(|event| Some(Ok(event.kv?.mod_revision))))),
        });
        revisions.try_flatten().boxed()
    }
}

impl Drop for Waiting {
    /// Deletes the contender's key, unless it has become the first: then a retry of its caller may already hold the lock.
    fn drop(&mut self) {
        let (Some(own), Ok(runtime)) = (self.1.take(), tokio::runtime::Handle::try_current()) else { return };
        let (api, (key, end)) = (Arc::clone(&self.0), directory(&own.name));
        let is_first = created(key, end, CompareResult::Greater, own.rev - 1);
        let leave = TxnRequest {
            compare: vec![is_first],
            success: Vec::new(),
            failure: vec![delete(own.key.clone()).into()],
        };
        runtime.spawn(async move {
            if let Err(error) = api.if_created(&own, leave.into()).await {
                tracing::info!(
                    "a contender that has given up stays queued until its lease ends: {}",
                    error.message()
                );
            }
        });
    }
}

impl Drop for Granted {
    fn drop(&mut self) {
        let (Some(id), Ok(runtime)) = (self.1.take(), tokio::runtime::Handle::try_current()) else { return };
        let api = Arc::clone(&self.0);
        runtime.spawn(async move {
            if let Err(error) = api.lease_revoke(LeaseId { id }).await {
                tracing::info!("the lease of a failed contender stays until it expires: {}", error.message());
            }
        });
    }
}

/// The contender that comes first in this order of creation.
fn first_in(name: &[u8], order: SortOrder) -> RangeRequest {
    let ((key, range_end), sort_target) = (directory(name), SortTarget::Create as i32);
    RangeRequest {
        key,
        range_end,
        limit: 1,
        sort_target,
        sort_order: order as i32,
        ..RangeRequest::default()
    }
}

fn created(key: Bytes, range_end: Bytes, result: CompareResult, create_revision: i64) -> Compare {
    let (target, result) = (CompareTarget::Create as i32, result as i32);
    Compare { target, result, key, range_end, create_revision, ..Compare::default() }
}

fn put(own: &LeaderKey, value: Bytes) -> PutRequest {
    PutRequest { key: own.key.clone(), value, lease: own.lease, ..PutRequest::default() }
}

fn delete(key: Bytes) -> DeleteRangeRequest {
    DeleteRangeRequest { key, ..DeleteRangeRequest::default() }
}

/// What the last operation of a transaction has read.
fn last_range(mut response: TxnResponse) -> Result<Option<KeyValue>, Status> {
    match response.responses.pop().and_then(|it| it.kind) {
        Some(Response::Range(mut range)) => Ok(range.kvs.pop()),
        _ => Err(UNEXPECTED_REPLY.into()),
    }
}
