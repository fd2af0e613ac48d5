//! Lets the stored bound follow remote stamps that are far ahead.
//!
//! A keeper holds the bound 1 to 2 s ahead of the wall clock, but `max_offset` may allow minutes. A bound that always covered the offset would
//! put the clock minutes ahead after every crash. So the clock asks for a higher bound only when a remote stamp needs one.

use core::time::Duration;

use super::{Derived, HybridClock, Ordering, Resolution, TimeSource};

/// Half of a keeper's default window. If a stamp that is less far ahead reaches the bound, the keeper is late, and asking wouldn't help.
pub(super) const NEAR: Duration = Duration::from_secs(1);

impl<P: TimeSource, L: Resolution> HybridClock<P, L> {
    /// Asks for a bound above a remote stamp and its successor, and waits for it if a thread extends the bound. The caller checks the bound afterwards.
    pub(super) fn demand_bound(&self, wall: u64, remote: u64) {
        let ahead = remote.saturating_sub(wall);
        let fits = || remote.saturating_add(1) < self.bound().as_u64();
        if ahead <= L::packed(NEAR) | L::LOGICAL_MASK || ahead > self.limits.offset || fits() {
            return;
        }
        self.demand.stamp.fetch_max(remote, Ordering::Relaxed);
        self.wait_for_keeper(&fits);
    }

    /// Waits briefly for a condition, if a thread extends the bound and the disk isn't stalled.
    pub(super) fn wait_for_keeper(&self, is_done: &dyn Fn() -> bool) {
        let (demand, before) = (&self.demand, self.bound().as_u64());
        let wait = demand.wait.filter(|_| demand.stalled_at.load(Ordering::Relaxed) != before);
        if wait.is_some_and(|wait| !wait(is_done)) {
            demand.stalled_at.store(before, Ordering::Relaxed);
        }
    }
}
