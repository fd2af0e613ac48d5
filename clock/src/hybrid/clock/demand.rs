//! Lets the stored bound follow remote stamps that are far ahead.
//!
//! A keeper holds the bound 1 to 2 s ahead of the wall clock, but `max_offset` may allow minutes. A bound that always covered the offset would
//! put the clock minutes ahead after every crash. So the clock asks for a higher bound only when a remote stamp needs one.

use core::time::Duration;

use super::{Derived, HybridClock, Ordering, Resolution, TimeSource};

/// Half of a keeper's default window. If a stamp that is less far ahead reaches the bound, the keeper is late, and asking wouldn't help.
const NEAR: Duration = Duration::from_secs(1);

impl<P: TimeSource, L: Resolution> HybridClock<P, L> {
    /// Asks for a bound above a remote stamp and its successor, and waits for it if a thread extends the bound. The caller checks the bound afterwards.
    pub(super) fn demand_bound(&self, wall: u64, remote: u64) {
        let (ahead, demand) = (remote.saturating_sub(wall), &self.demand);
        let bound = || self.state.bound.load(Ordering::Relaxed);
        let fits = || remote.saturating_add(1) < bound();
        if ahead <= L::packed(NEAR) | L::LOGICAL_MASK || ahead > self.limits.offset || fits() {
            return;
        }
        demand.stamp.fetch_max(remote, Ordering::Relaxed);
        let before = bound();
        let wait = demand.wait.filter(|_| demand.stalled_at.load(Ordering::Relaxed) != before);
        if wait.is_some_and(|wait| !wait(&fits)) {
            demand.stalled_at.store(before, Ordering::Relaxed);
        }
    }
}
