//! The life of one request for a lock: it is granted, renewed and released, or withdrawn.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use futures_util::future::BoxFuture;
use metrics::{counter, histogram};
use synod_lease::holder::{Reading, State};
use synod_lease::table::{Acquire, Claim, Id, Operation, Refused};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::error::LockError;
use crate::grants::{Answer, POLL, retry, retry_for, unavailable};
use crate::holders;
use crate::lease::{End, Lease};
use crate::lock::{Held, Lock};
use crate::locks::Locks;
use crate::releases::report_release;
use crate::retry::{DEFAULT_TIMEOUT, Retry};

/// How often a grant that arrives late is renewed before the caller gets it. If answers are always late, no renewal helps.
const MAX_LATE_GRANTS: u32 = 3;

impl Locks {
    /// Runs the request in its own task, which can still withdraw the claim if the caller stops waiting.
    pub(crate) async fn request(&self, wanted: Acquire) -> Result<Lock, LockError> {
        let ((ready, lock), (caller, unreleased)) = (oneshot::channel(), self.releases.track());
        let locks = self.clone();
        tokio::spawn(async move {
            locks.serve(wanted, ready).await;
            unreleased.finish();
        });
        let mut lock = lock.await.map_err(|_| unavailable(&"the runtime is shutting down"))??;
        lock.caller = Some(caller);
        Ok(lock)
    }

    /// Acquires a lock, hands it to the caller, renews its lease while the lock is in use, and then releases it or lets it expire.
    async fn serve(self, wanted: Acquire, mut ready: oneshot::Sender<Result<Lock, LockError>>) {
        let (mut id, mut is_in_doubt) = (None, false);
        let granted = tokio::select! {
            granted = self.acquire(&wanted, &mut id, &mut is_in_doubt) => Some(granted),
            () = ready.closed() => None,
        };
        match granted {
            Some(Ok((claim, token, sent))) => {
                // Those who share a lock have the same token, but shouldn't renew it at the same time.
                let seed = self.environment.random().unwrap_or(token);
                let lease = Arc::new(Lease::new(Arc::clone(&self.clock), sent, claim.ttl, seed));
                let (returned, release) = oneshot::channel();
                let held = Held {
                    lease: Arc::clone(&lease),
                    token,
                    fence: holders::fence(claim.id, token, &wanted.owner).into(),
                };
                let (name, grants) = (wanted.name.clone(), Arc::clone(&self.grants));
                let lock = Lock {
                    held,
                    name,
                    id: claim.id,
                    grants,
                    release: Some(release),
                    saves: AtomicU64::new(0),
                    on_drop: End::Release,
                    caller: None,
                };
                // A simulation gets no watchdog, because the watchdog's thread doesn't follow simulated time.
                let watch = || self.watchdog.watch(&wanted.name, &lease, Arc::clone(&self.alarm));
                if let Some(Err(error)) = (!self.environment.is_simulated()).then(watch) {
                    tracing::warn!(%error, "nobody watches whether the holder of {:?} gets stuck", wanted.name);
                }
                // If nobody waits any more, this drops the lock.
                drop(ready.send(Ok(lock)));
                self.keep(&wanted.name, &lease, claim).await;
                if lease.end() == Some(End::Release) {
                    self.give_back(&wanted.name, claim.id).await;
                }
                drop(self);
                // Signal only after dropping `self`: the caller of `release` may go on to reopen the directory of `Locks::local`.
                let _ = returned.send(());
            }
            Some(Err(error)) => {
                drop(ready.send(Err(error)));
                if id.is_some() || is_in_doubt {
                    self.abandon(&wanted, id, || self.grants.withdraw_failed(&wanted)).await;
                }
            }
            None => self.abandon(&wanted, id, || self.grants.withdraw(&wanted)).await,
        }
    }

    /// Removes the claim that a request has made or may have made. It tries for as long as that claim would block others.
    async fn abandon<'a>(
        &'a self,
        wanted: &'a Acquire,
        id: Option<Id>,
        withdraw: impl Fn() -> BoxFuture<'a, Answer>,
    ) {
        let remove = || match id {
            Some(id) => self.grants.ask(&wanted.name, Operation::Release(id)),
            None => withdraw(),
        };
        report_release(&wanted.name, retry_for(wanted.ttl.max(DEFAULT_TIMEOUT), remove).await);
    }

    /// Returns the claim, its token, and when the request was sent. Sets `is_in_doubt` while an attempt without an answer may have made a claim.
    ///
    /// A lease counts from that moment, and a request can be pending for long: in the queue, or until the leases of a crashed process are
    /// over. So a grant whose first renewal is already due is renewed first.
    async fn acquire(
        &self,
        wanted: &Acquire,
        id: &mut Option<Id>,
        is_in_doubt: &mut bool,
    ) -> Result<(Claim, u64, Reading), LockError> {
        let mut retry = Retry::within(DEFAULT_TIMEOUT);
        let (mut granted, mut late_grants) = (None, 0);
        loop {
            let sent = (self.clock)();
            let answer = match *id {
                Some(id) if granted == Some(id) => self.grants.ask(&wanted.name, Operation::Renew(id)).await,
                Some(id) => self.grants.wait(&wanted.name, id).await,
                None => self.grants.ask(&wanted.name, Operation::Acquire(wanted.clone())).await,
            };
            *is_in_doubt = answer.as_ref().is_err_and(|failure| *is_in_doubt || !failure.is_final);
            match answer {
                Ok(Ok(claim)) => {
                    if let Some(token) = claim.token {
                        let is_late = (self.clock)().fastest_since(sent) > claim.ttl / 3;
                        if !is_late || late_grants == MAX_LATE_GRANTS {
                            return Ok((claim, token, sent));
                        }
                        (granted, late_grants) = (Some(claim.id), late_grants + 1);
                    }
                    *id = Some(claim.id);
                }
                // Our waiting claim has expired while the service was unreachable, so queue again.
                Ok(Err(Refused::Ended)) if id.is_some() => *id = None,
                // Our claim was revoked before we learned that it was granted.
                Ok(Err(Refused::Revoked)) => {
                    match id.take() {
                        Some(id) => self.give_back(&wanted.name, id).await,
                        // We never received the claim's id, so we can't release it. Wait until it expires.
                        None => sleep(POLL).await,
                    }
                }
                Ok(Err(refused)) => return Err(refused.into()),
                Err(failure) if !failure.is_final && retry.pause().await => continue,
                Err(failure) => return Err(failure.error),
            }
            retry = Retry::within(DEFAULT_TIMEOUT);
        }
    }

    /// Renews a lease until it isn't used any more.
    async fn keep(&self, name: &str, lease: &Lease, claim: Claim) {
        let (mut known, mut reason) = (State::Valid, "late");
        loop {
            let (state, changes_in) = lease.update();
            // A release isn't counted as a loss.
            if lease.is_over() {
                return;
            }
            if state > known {
                let label = if state == State::Lost { "lost" } else { "at risk" };
                counter!("synod_locks_total", "state" => label, "reason" => reason).increment(1);
            }
            known = state;
            if state == State::Lost {
                if let Some(error) = lease.renewal_error() {
                    tracing::warn!("the lock {name:?} is lost, because its lease wasn't renewed: {error}");
                }
                return lease.finished().await;
            }
            let pause = lease.due_in().min(changes_in);
            if !pause.is_zero() {
                tokio::select! {
                    () = lease.finished() => return,
                    () = sleep(pause) => continue,
                }
            }
            histogram!("synod_lock_seconds_left_at_renewal").record(lease.left());
            // Don't wait for the answer beyond the lease's next change of state, which the work must learn of at once.
            let (sent, limit) = (lease.sent(), claim.ttl / 6);
            let renewal = timeout(limit.min(changes_in), self.grants.ask(name, Operation::Renew(claim.id)));
            let answer = tokio::select! {
                () = lease.finished() => return,
                answer = renewal => answer,
            };
            let error = match answer {
                Ok(Ok(Ok(claim))) => {
                    lease.renewed(sent, claim.ttl);
                    continue;
                }
                Ok(Ok(Err(refused))) => {
                    reason = if refused == Refused::Revoked { "revoked" } else { "ended" };
                    refused.into()
                }
                // There is time for another attempt.
                Ok(Err(failure)) => failure.error,
                Err(_) => {
                    self.grants.reconnect(name);
                    if changes_in < limit {
                        continue;
                    }
                    unavailable(&format_args!("a renewal had no answer within {limit:?}"))
                }
            };
            lease.not_renewed(&error);
        }
    }

    async fn give_back(&self, name: &str, id: Id) {
        report_release(name, retry(|| self.grants.ask(name, Operation::Release(id))).await);
    }
}
