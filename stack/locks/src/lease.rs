//! What a worker, the task that renews its lease, and the watchdog share.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::mem;
use std::sync::{Arc, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use synod_lease::holder::{Holder, NotEnough, Options, Reading, State};
use synod_lease::table::Refused;

use crate::error::LockError;
use crate::sync::{Mutex, MutexGuard};

/// Reads the clocks of a holder.
pub(crate) type Clock = Arc<dyn Fn() -> Reading + Send + Sync>;

/// A lease that somebody uses.
pub(crate) struct Lease {
    clock: Clock,
    shared: Mutex<Shared>,
}

/// What happens to a claim that isn't used any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The claim is released at once.
    Release,
    /// The claim is left to expire, because a user that can't be notified, such as an id generator, relies on the remaining TTL.
    #[cfg_attr(not(feature = "idgen"), allow(dead_code, reason = "only machine ids need it"))]
    Expire,
}

struct Shared {
    holder: Holder,
    /// The last state that waiting tasks were woken for.
    told: State,
    /// Set once the lock isn't used any more. Invariant: the holder is lost then.
    end: Option<End>,
    /// Why the last renewal has failed.
    renewal_error: Option<LockError>,
    waiting: BTreeMap<u64, Waker>,
    /// How many tasks have ever waited.
    waited: u64,
}

/// Subtracts a safety margin from a TTL, because work can't stop at the very moment when its lease ends.
fn shorten(ttl: Duration) -> Duration {
    ttl - (ttl / 20).min(Duration::from_millis(100))
}

impl Lease {
    /// A lease with the TTL `ttl`, counted from `sent`, when its request was sent.
    pub(crate) fn new(clock: Clock, sent: Reading, ttl: Duration, seed: u64) -> Self {
        let holder = Holder::new(sent, shorten(ttl), Options { seed, ..Options::default() });
        let waiting = BTreeMap::new();
        let shared =
            Shared { holder, told: State::Valid, end: None, renewal_error: None, waiting, waited: 0 };
        Self { clock, shared: Mutex::new(shared) }
    }

    /// Locks the shared state, and reads the clocks while the mutex is held. Otherwise a thread with an older reading could consider a lease
    /// valid after another thread has seen its end.
    fn look(&self) -> (MutexGuard<'_, Shared>, Reading) {
        let shared = self.shared.lock().unwrap_or_else(PoisonError::into_inner);
        let now = (self.clock)();
        (shared, now)
    }

    pub(crate) fn left(&self) -> Duration {
        let (shared, now) = self.look();
        shared.holder.left(now)
    }

    pub(crate) fn check(&self, needed: Duration) -> Result<(), NotEnough> {
        let (shared, now) = self.look();
        shared.holder.check(now, needed)
    }

    /// Wakes all waiting tasks if the lease's state has changed. Returns the state, and the time until it changes by itself.
    pub(crate) fn update(&self) -> (State, Duration) {
        let (mut shared, now) = self.look();
        let state = shared.holder.state(now);
        if state != shared.told {
            shared.told = state;
            shared.wake();
        }
        (state, shared.holder.changes_in(now))
    }

    /// How long to wait before the next renewal.
    pub(crate) fn due_in(&self) -> Duration {
        let (shared, now) = self.look();
        shared.holder.due_in(now)
    }

    /// Records that a renewal is being sent, and returns the current time.
    pub(crate) fn sent(&self) -> Reading {
        let (mut shared, now) = self.look();
        shared.holder.sent(now);
        now
    }

    /// Records that the renewal sent at `sent` has succeeded, with the TTL `term`.
    pub(crate) fn renewed(&self, sent: Reading, ttl: Duration) {
        let (mut shared, now) = self.look();
        shared.holder.renewed(sent, now, shorten(ttl));
        shared.renewal_error = None;
    }

    /// Records why a renewal has failed. A refusal ends the lease, at once or with its TTL.
    pub(crate) fn not_renewed(&self, error: &LockError) {
        self.look().0.renewal_error = Some(error.clone());
        match error {
            LockError::Refused(Refused::Revoked) => self.revoked(),
            LockError::Refused(_) => self.lost(),
            _ => {}
        }
    }

    pub(crate) fn renewal_error(&self) -> Option<LockError> {
        self.look().0.renewal_error.clone()
    }

    /// Somebody wants the lock back.
    pub(crate) fn revoked(&self) {
        self.look().0.holder.revoked();
        self.update();
    }

    /// The grantor says that the lease has ended.
    pub(crate) fn lost(&self) {
        self.look().0.holder.lost();
        self.update();
    }

    /// Ends the use of the lock. The lease is marked as lost in the same step, so no task still relies on it when the release is sent.
    pub(crate) fn finish(&self, end: End) {
        let (mut shared, _) = self.look();
        shared.holder.lost();
        shared.end = Some(end);
        shared.wake();
    }

    pub(crate) fn end(&self) -> Option<End> {
        self.look().0.end
    }

    pub(crate) fn is_over(&self) -> bool {
        self.end().is_some()
    }

    /// Waits until the lock isn't used any more.
    pub(crate) async fn finished(&self) {
        self.wait(|shared, _| shared.end.is_some()).await;
    }

    /// Waits until the lease is in `state` or a worse one.
    pub(crate) async fn until(&self, state: State) {
        self.wait(|shared, now| shared.holder.state(now) >= state).await;
    }

    async fn wait(&self, is_met: impl Fn(&Shared, Reading) -> bool) {
        let waiter = Waiter::new(self);
        poll_fn(|cx| waiter.poll(cx, &is_met)).await;
    }
}

/// A task's registration in `Shared::waiting`. Dropping it removes the task's waker.
struct Waiter<'a> {
    lease: &'a Lease,
    number: u64,
}

impl<'a> Waiter<'a> {
    fn new(lease: &'a Lease) -> Self {
        let (mut shared, _) = lease.look();
        shared.waited += 1;
        Self { lease, number: shared.waited }
    }

    fn poll(&self, cx: &Context<'_>, is_met: impl Fn(&Shared, Reading) -> bool) -> Poll<()> {
        let (mut shared, now) = self.lease.look();
        if is_met(&shared, now) {
            return Poll::Ready(());
        }
        shared.waiting.insert(self.number, cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.lease.look().0.waiting.remove(&self.number);
    }
}

impl Shared {
    fn wake(&mut self) {
        mem::take(&mut self.waiting).into_values().for_each(Waker::wake);
    }
}

#[cfg(test)]
mod threads;
