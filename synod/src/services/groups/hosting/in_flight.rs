//! The bytes of the requests in progress. Queries count separately, so that slow ones hold up no writes.

use std::sync::atomic::AtomicUsize;

#[derive(Default)]
pub(super) struct InFlight {
    calls: AtomicUsize,
    queries: AtomicUsize,
}

/// Selects one of the two counters.
pub(super) type Counter = fn(&InFlight) -> &AtomicUsize;

impl InFlight {
    pub(super) fn calls(&self) -> &AtomicUsize {
        &self.calls
    }

    pub(super) fn queries(&self) -> &AtomicUsize {
        &self.queries
    }
}
