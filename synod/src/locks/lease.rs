//! What a worker, the task that renews its lease, and the watchdog share.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::mem;
use std::sync::{Arc, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use synod_lease::holder::{Holder, NotEnough, Options, Reading, State};

use super::sync::{Mutex, MutexGuard};

/// Reads the clocks of a holder.
pub(super) type Clock = Arc<dyn Fn() -> Reading + Send + Sync>;

/// A lease that somebody uses.
pub(super) struct Lease {
    clock: Clock,
    shared: Mutex<Shared>,
}

/// What happens to a claim that isn't used any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// It's released at once.
    Release,
    /// It expires, because somebody who can't be told relies on the rest of its term.
    #[cfg_attr(not(feature = "idgen"), allow(dead_code, reason = "only machine ids need it"))]
    Expire,
}

struct Shared {
    holder: Holder,
    /// The state that everybody knows.
    told: State,
    /// Set once the lock isn't used any more. Invariant: the holder is lost then.
    end: Option<End>,
    waiting: BTreeMap<u64, Waker>,
    /// How many tasks have ever waited.
    waited: u64,
}

/// Work can't end at the very moment when its lease does. So we consider a lease lost a little earlier.
fn shorten(term: Duration) -> Duration {
    term - (term / 20).min(Duration::from_millis(100))
}

impl Lease {
    /// A lease that was granted after a request that was sent then.
    pub(crate) fn new(clock: Clock, sent: Reading, term: Duration, seed: u64) -> Self {
        let holder = Holder::new(sent, shorten(term), Options { seed, ..Options::default() });
        let waiting = BTreeMap::new();
        let shared = Shared { holder, told: State::Valid, end: None, waiting, waited: 0 };
        Self { clock, shared: Mutex::new(shared) }
    }

    /// The clocks are read while the lock is held. Otherwise a thread with an older reading could consider a lease valid after another
    /// one has seen its end.
    fn look(&self) -> (MutexGuard<'_, Shared>, Reading) {
        let shared = self.shared.lock().unwrap_or_else(PoisonError::into_inner);
        let now = (self.clock)();
        (shared, now)
    }

    pub(super) fn left(&self) -> Duration {
        let (shared, now) = self.look();
        shared.holder.left(now)
    }

    pub(super) fn check(&self, needed: Duration) -> Result<(), NotEnough> {
        let (shared, now) = self.look();
        shared.holder.check(now, needed)
    }

    /// Tells everybody who waits if the state has become worse. Returns it, and how long it stays like this.
    pub(super) fn update(&self) -> (State, Duration) {
        let (mut shared, now) = self.look();
        let state = shared.holder.state(now);
        if state != shared.told {
            shared.told = state;
            shared.wake();
        }
        (state, shared.holder.changes_in(now))
    }

    /// How long to wait before the next renewal.
    pub(super) fn due_in(&self) -> Duration {
        let (shared, now) = self.look();
        shared.holder.due_in(now)
    }

    /// A request for a renewal is sent now.
    pub(super) fn sent(&self) -> Reading {
        let (mut shared, now) = self.look();
        shared.holder.sent(now);
        now
    }

    /// The request that was sent then was successful.
    pub(super) fn renewed(&self, sent: Reading, term: Duration) {
        let (mut shared, now) = self.look();
        shared.holder.renewed(sent, now, shorten(term));
    }

    /// Somebody wants the lock back.
    pub(super) fn revoked(&self) {
        self.look().0.holder.revoked();
        self.update();
    }

    /// The grantor says that the lease has ended.
    pub(super) fn lost(&self) {
        self.look().0.holder.lost();
        self.update();
    }

    /// The lock isn't used any more. The lease is lost in the same step, so nobody believes in it when the release is sent.
    pub(super) fn finish(&self, end: End) {
        let (mut shared, _) = self.look();
        shared.holder.lost();
        shared.end = Some(end);
        shared.wake();
    }

    pub(super) fn end(&self) -> Option<End> {
        self.look().0.end
    }

    pub(super) fn is_over(&self) -> bool {
        self.end().is_some()
    }

    /// Waits until the lock isn't used any more.
    pub(super) async fn finished(&self) {
        self.wait(|shared, _| shared.end.is_some()).await;
    }

    /// Waits until the state is this bad.
    pub(super) async fn until(&self, state: State) {
        self.wait(|shared, now| shared.holder.state(now) >= state).await;
    }

    async fn wait(&self, is_met: impl Fn(&Shared, Reading) -> bool) {
        let place = Waiter::new(self);
        poll_fn(|cx| place.poll(cx, &is_met)).await;
    }
}

/// The place of a task that waits. If it stops waiting, nobody wakes it.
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
