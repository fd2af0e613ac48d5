//! What the connections of a node share, and what each of them uses.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

use metrics::{Gauge, gauge};
use tokio::time::Instant;

use crate::limits::{Limits, Refusals};

/// The sums over all connections.
pub(super) struct Budget {
    pub(super) limits: Limits,
    pub(super) refusals: Arc<Refusals>,
    connections: AtomicUsize,
    bytes: AtomicUsize,
    watchers: AtomicUsize,
}

impl Budget {
    pub(super) fn new(limits: Limits, refusals: Arc<Refusals>) -> Self {
        let [connections, bytes, watchers] = [0; 3].map(AtomicUsize::new);
        Self { limits, refusals, connections, bytes, watchers }
    }
}

/// One connection's part of the budget.
pub(super) struct Share<'a> {
    pub(super) budget: &'a Budget,
    bytes: usize,
    watchers: usize,
    bytes_gauge: Gauge,
    watchers_gauge: Gauge,
}

impl<'a> Share<'a> {
    pub(super) fn new(budget: &'a Budget) -> Self {
        budget.connections.fetch_add(1, Relaxed);
        let (bytes_gauge, watchers_gauge) = (gauge!("synod_queued_bytes"), gauge!("synod_watchers"));
        Self { budget, bytes: 0, watchers: 0, bytes_gauge, watchers_gauge }
    }

    pub(super) fn set_bytes(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if before != bytes {
            // The sum wraps back.
            self.budget.bytes.fetch_add(bytes.wrapping_sub(before), Relaxed);
            self.bytes_gauge.increment(bytes as f64 - before as f64);
        }
    }

    /// Whether the node is over its limit, and this connection has more than an equal share.
    pub(super) fn is_excessive(&self) -> bool {
        let (Budget { bytes, connections, .. }, limit) = (self.budget, self.budget.limits.queued_bytes);
        bytes.load(Relaxed) > limit && self.bytes > limit / connections.load(Relaxed).max(1)
    }

    /// Whether the connection may have this many watches.
    pub(super) fn reserve_watchers(&mut self, count: usize) -> bool {
        let (more, limit) = (count.saturating_sub(self.watchers), self.budget.limits.watchers);
        let add = |all: usize| Some(all + more).filter(|all| more == 0 || *all <= limit);
        let is_granted = self.budget.watchers.fetch_update(Relaxed, Relaxed, add).is_ok();
        if is_granted {
            self.watchers += more;
            self.watchers_gauge.increment(more as f64);
        }
        is_granted
    }

    /// Gives back the places for more than this many watches.
    pub(super) fn keep_watchers(&mut self, count: usize) {
        let fewer = self.watchers.saturating_sub(count);
        self.watchers -= fewer;
        self.budget.watchers.fetch_sub(fewer, Relaxed);
        self.watchers_gauge.decrement(fewer as f64);
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        self.set_bytes(0);
        self.keep_watchers(0);
        self.budget.connections.fetch_sub(1, Relaxed);
    }
}

/// Whether a connection is in use.
#[derive(Clone)]
pub(super) struct Activity(Arc<Mutex<Option<Idle>>>);

/// The least of these gives way first: connections that never made a request, and then those that have been idle longest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Idle {
    has_worked: bool,
    since: Instant,
}

impl Activity {
    /// After this long without a request, a connection that has made some counts as idle.
    const GRACE: std::time::Duration = std::time::Duration::from_secs(1);

    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(Some(Idle { has_worked: false, since: Instant::now() }))))
    }

    pub(super) fn set_busy(&self, is_busy: bool) {
        let idle = (!is_busy).then(|| Idle { has_worked: true, since: Instant::now() });
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = idle;
    }

    /// `None` if it must not be closed for the sake of another one.
    pub(super) fn idleness(&self) -> Option<Idle> {
        let idle = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        idle.filter(|idle| !idle.has_worked || idle.since.elapsed() >= Self::GRACE)
    }
}
