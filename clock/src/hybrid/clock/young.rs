//! Keeps clocks that are created for each call from giving the same stamp.
//!
//! A new clock knows no earlier stamp, so all that read the same tick would start with the same one. Sharing `last` would prevent that, but
//! programs also use several clocks as several nodes, and a second atomic operation for every stamp would slow down those that have only one.
//! So only a *young* clock, for its first stamps, draws its reading from a counter of the process, which gives each reading to one caller.

// Not loom's atomics, which can't be static. Simulated clocks never reach them.
use core::sync::atomic::AtomicU64;
use core::time::Duration;

use super::{Derived, HybridClock, Ordering, Resolution, TimeSource};

/// After a longer step back of the wall clock, new clocks follow it again.
const LONGEST_LEAD: Duration = Duration::from_secs(10);

/// Pairs of a resolution, or zero if the pair is free, and the last reading that was drawn in it.
static DRAWN: [(AtomicU64, AtomicU64); 16] = [const { (AtomicU64::new(0), AtomicU64::new(0)) }; 16];

impl<P: TimeSource, L: Resolution> HybridClock<P, L> {
    /// The least stamp for this reading. It is within the clock's own limits, so other clocks never make a call fail.
    pub(super) fn least_stamp(&self, wall: u64) -> u64 {
        let young =
            self.state.young.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        let allowed = |stamp: &u64| stamp - wall <= self.limits.lead && *stamp < self.bound().as_u64();
        young.ok().and_then(|_| draw::<L>(wall)).filter(allowed).unwrap_or(wall)
    }
}

/// The reading, or one more than the last one that was drawn. `None` if the process already uses 16 other resolutions.
fn draw<L: Resolution>(wall: u64) -> Option<u64> {
    let resolution = L::TICKS_PER_SECOND << 8 | u64::from(L::LOGICAL_BITS);
    let (_, drawn) = DRAWN.iter().find(|(owner, _)| {
        let claimed = owner.compare_exchange(0, resolution, Ordering::Relaxed, Ordering::Relaxed);
        claimed.err().is_none_or(|owner| owner == resolution)
    })?;
    let most = L::packed(LONGEST_LEAD) | L::LOGICAL_MASK;
    let after = |last: u64| if last < wall || last - wall > most { wall } else { last.saturating_add(1) };
    drawn.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |last| Some(after(last))).ok().map(after)
}
