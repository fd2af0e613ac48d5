//! Suspends grants in a restored or recovered cluster.
//!
//! The lost cluster may have granted any lock, with any TTL, after the last entry that this one has. The holder relies on its lease until the
//! TTL is over. So no lock is granted until the longest possible lease has ended, or a shorter time that `max_lock_ttl` or an operator names.
//!
//! The cluster's id tells every node that the cluster was restored. At the first request for a lock, the leader claims a reserved name, and
//! saves the cluster's id for that name, so that this happens only once. Grants are suspended while the name has a claim. The claim is timed,
//! replicated and stored like any other, so earlier releases can read it, and a cluster that uses no locks still stores nothing about them.
//!
//! Node numbers of Snowflake ids are exempt, because their ceilings keep the ids unique even if a number has two holders.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use synod_lease::table::{Acquire, Claim, Id, MAX_TTL, MIN_TTL, Mode, Operation};
use synod_locks::internal::{RESERVED, is_exempt};
use synod_node::Consistency;
use tokio::sync::Mutex;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::request::LockRequest;
use super::table::{LockCommand, LockReply, LockTable};
use crate::base::environment::Environment;
use crate::base::message::health::Cause;
use crate::net::rpc::Response;
use crate::services::admin::{Admin, AdminError};
use crate::services::shared_log::SharedLog;
use crate::storage::recovery::is_recovered;

pub(super) const WHY: &str = "the cluster was restored or recovered, and leases of the lost one may still be running; \
    an operator can limit this wait with `synodctl resume-locks` or `Admin::resume_locks`";

impl Admin {
    /// Lets a restored or recovered cluster grant locks again, after this time. Pass the longest TTL plus lock delay that your programs use,
    /// or zero if that time has passed since the lost cluster stopped, or if all its holders have stopped.
    ///
    /// Without this or [`max_lock_ttl`](crate::NodeOptions::max_lock_ttl), grants resume 60 days after the first request for a lock, which is the longest possible TTL plus lock delay. This returns
    /// at once, and replaces an earlier time. It changes nothing in a cluster that grants locks.
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn resume_locks(&self, after: Duration) -> Result<(), AdminError> {
        self.until_done(
            &LockRequest::Resume(after).encode().map_err(|it| AdminError::Refused(it.to_string()))?,
        )
        .await
        .map(drop)
    }
}

/// Begins, checks and ends the suspension of grants. Call its methods only on the leader.
pub(super) struct Suspension {
    log: Arc<SharedLog>,
    environment: Environment,
    pub(super) max_ttl: Option<Duration>,
    /// Cancelling this token starts the task that measures leases.
    in_use: CancellationToken,
    /// Set once the suspension is over, or if the cluster was never restored. It is never cleared.
    is_over: AtomicBool,
    /// Held during changes.
    changing: Mutex<()>,
}

impl Suspension {
    pub(super) fn new(
        log: Arc<SharedLog>,
        environment: Environment,
        in_use: CancellationToken,
        max_ttl: Option<Duration>,
    ) -> Self {
        let is_over = AtomicBool::new(!is_recovered(log.group.identity.cluster));
        Self { log, environment, max_ttl, in_use, is_over, changing: Mutex::default() }
    }

    pub(super) async fn is_in_force(&self) -> Result<bool, Response> {
        if self.is_over.load(Ordering::Relaxed) {
            return Ok(false);
        }
        if let Some(claims) = self.claims().await? {
            return Ok(!claims.is_empty());
        }
        let _changing = self.changing.lock().await;
        Ok(!self.begin().await?.is_empty())
    }

    /// On every node, until the suspension is over: reports one that waits for an operator, and limits it if `max_lock_ttl` is set.
    pub(super) async fn watch(&self) {
        let group = &self.log.group;
        while is_recovered(group.identity.cluster) {
            let cluster = self.cluster();
            let read = move |locks: &LockTable| {
                let ttls =
                    locks.table.claims(RESERVED).filter_map(|(id, _)| Some(locks.table.get(id)?.ttl()));
                (locks.saved.get(RESERVED) == Some(cluster)).then(|| ttls.max())
            };
            // A read fails while the replica is stalled, and in a cluster that can't have locks yet.
            if let Ok(ttl) = self.log.read_locks(Consistency::Stale, read).await {
                let is_unlimited = ttl == Some(Some(MAX_TTL)) && self.max_ttl.is_none_or(|it| it < MAX_TTL);
                group.changes.health.set(Cause::LocksSuspended, is_unlimited);
                match self.max_ttl {
                    _ if ttl == Some(None) => return,
                    Some(time) if (ttl.is_none() || is_unlimited) && group.require_leader().is_ok() => {
                        self.limit_to(time).await;
                    }
                    _ => {}
                }
            }
            sleep(group.election_timeout).await;
        }
    }

    async fn limit_to(&self, time: Duration) {
        let limit = async {
            self.log.require_locks().await?;
            self.end_after(time).await
        };
        if let Err(why) = limit.await {
            tracing::debug!("the suspension of grants isn't limited yet: {why}");
        }
    }

    /// Makes the suspension end after `time`, instead of the time that was left.
    pub(super) async fn end_after(&self, time: Duration) -> Result<(), Response> {
        if self.is_over.load(Ordering::Relaxed) {
            return Ok(());
        }
        let _changing = self.changing.lock().await;
        let earlier = self.begin().await?;
        if !earlier.is_empty() {
            self.claim(time).await?;
            tracing::warn!("grants of locks resume in {time:?}");
        }
        for id in earlier {
            // Ignore a refusal, which means that the claim has just expired.
            self.log.propose_lock(LockCommand::Do(Operation::Release(id))).await?;
        }
        Ok(())
    }

    /// Whether this claim may be renewed during a suspension. Any other one is from the lost cluster.
    pub(super) async fn exempts(&self, id: Id) -> Result<bool, Response> {
        let read = move |locks: &LockTable| locks.table.get(id).is_some_and(|it| is_exempt(it.owner()));
        // A stale read is enough, because the caller has just made a linearizable one.
        self.log.read_locks(Consistency::Stale, read).await
    }

    /// Begins the suspension unless this cluster has done so before, and returns its claims.
    async fn begin(&self) -> Result<Vec<Id>, Response> {
        loop {
            if let Some(claims) = self.claims().await? {
                return Ok(claims);
            }
            let claim = self.claim(self.max_ttl.unwrap_or(Duration::MAX)).await?;
            self.propose(LockCommand::Save(claim.id, 0, self.cluster())).await?;
            tracing::warn!("no locks are granted: {WHY}");
        }
    }

    /// `None` if the suspension has not begun in this cluster.
    async fn claims(&self) -> Result<Option<Vec<Id>>, Response> {
        self.in_use.cancel();
        let cluster = self.cluster();
        let read = move |locks: &LockTable| {
            let claims = locks.table.claims(RESERVED).map(|(id, _)| id);
            (locks.saved.get(RESERVED) == Some(cluster)).then(|| Vec::from_iter(claims))
        };
        let claims = self.log.read_locks(Consistency::Linearizable, read).await?;
        self.is_over.fetch_or(claims.as_ref().is_some_and(Vec::is_empty), Ordering::Relaxed);
        Ok(claims)
    }

    /// Claims the reserved name for this time, or for as long as any lease can keep a lock closed.
    async fn claim(&self, time: Duration) -> Result<Claim, Response> {
        let owner = self.environment.random().map_err(|error| Response::NotDone(error.to_string()))?;
        let wanted = Acquire::new(RESERVED, owner.to_string(), time.clamp(MIN_TTL, MAX_TTL));
        let lock_delay = time.saturating_sub(MAX_TTL).min(MAX_TTL);
        self.propose(LockCommand::Do(Operation::Acquire(Acquire {
            mode: Mode::Shared,
            lock_delay,
            ..wanted
        })))
        .await
    }

    async fn propose(&self, command: LockCommand) -> Result<Claim, Response> {
        match self.log.propose_lock(command).await? {
            LockReply::Done(Ok(claim)) => Ok(claim),
            LockReply::Done(Err(why)) => Err(Response::Refused(format!("cannot suspend grants: {why}"))),
            reply => Err(Response::InDoubt(format!("unexpected reply: {reply:?}"))),
        }
    }

    fn cluster(&self) -> Vec<u8> {
        self.log.group.identity.cluster.0.to_be_bytes().to_vec()
    }
}
