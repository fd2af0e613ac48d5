//! Detects jumps of the wall clock.
//!
//! If a reading is much later than the last one, either much time has passed or somebody has set the clock. A monotonic
//! clock tells the difference: it cannot be set, so the *shift* between both clocks only changes in a jump.
//!
//! ```text
//!  shift = wall − monotonic
//!
//!  ─────check────────────────mark──────────────────────▶ wall
//!          └──── forward / 2 ──┘      when a reading is past the mark, check again before any stamp uses it
//! ```
//!
//! Both readings have 64 bits, so their difference needs 65. We store half of it in a single atomic. The shift then has
//! a precision of two nanoseconds, which is enough.

use core::time::Duration;

use super::{Derived, HybridClock, HybridError, JumpPolicy, Ordering, Resolution, TimeSource};
use crate::hybrid::error::Direction;

/// Added to half of a shift, which may be as low as −2⁶³, to make it non-negative.
const OFFSET: i128 = 1 << 63;

/// A reading of the wall clock between two readings of the monotonic one.
struct Readings {
    wall_ns: u64,
    /// The shift is between `least` and `most`, in nanoseconds.
    least: i128,
    most: i128,
}

impl Readings {
    fn of(source: &impl TimeSource) -> Self {
        let before = source.monotonic().as_nanos();
        let wall_ns = source.wall_ns();
        let after = source.monotonic().as_nanos();
        let shift_from = |monotonic_ns| i128::from(wall_ns) - i128::from(monotonic_ns);
        Self { wall_ns, least: shift_from(after), most: shift_from(before) }
    }

    /// The uncertainty of the shift.
    fn width(&self) -> Duration {
        positive(self.most - self.least)
    }
}

impl<P: TimeSource, L: Resolution> HybridClock<P, L> {
    /// Accepts the current time of the wall clock, after [`HybridError::Jumped`] with [`JumpPolicy::Refuse`].
    pub fn accept_jump(&self) {
        // Counting never fails.
        let _: Result<(), HybridError> = self.look_for_jumps(JumpPolicy::Count);
    }

    pub(super) fn begin_looking(&self) {
        if self.options.jumps.policy != JumpPolicy::Ignore {
            let first = Readings::of(&self.source);
            self.state.shift.store(halved(first.least), Ordering::Relaxed);
            self.state.mark.store(self.mark_after(first.wall_ns), Ordering::Relaxed);
        }
    }

    /// Compares the shift with the last known one, and sets the mark for the next check.
    ///
    /// Another thread may see a step back in the meantime. If we set our mark after that, it would be far too late, and
    /// a jump forward could go unnoticed. So a thread that sets the mark then checks whether its shift is still the
    /// current one, and starts again if not.
    pub(super) fn look_for_jumps(&self, policy: JumpPolicy) -> Result<(), HybridError> {
        if policy == JumpPolicy::Ignore || self.options.jumps.policy == JumpPolicy::Ignore {
            return Ok(());
        }
        let mut found = Ok(());
        loop {
            let known = self.state.shift.load(Ordering::Acquire);
            let readings = Readings::of(&self.source);
            let jump = self.jump(known, &readings);
            if let (Some((direction, by)), JumpPolicy::Refuse) = (jump, policy) {
                return Err(HybridError::Jumped { by, direction });
            }
            let sure = readings.width() <= self.options.jumps.forward / 4;
            let shift = if jump.is_some() || sure { halved(readings.least) } else { known };
            if !self.replace_shift(known, shift) {
                continue;
            }
            if let Some((direction, by)) = jump {
                match direction {
                    Direction::Forward => self.counters.jumps_forward.count(),
                    Direction::Backward => self.counters.jumps_backward.count(),
                }
                if policy == JumpPolicy::Report {
                    found = Err(HybridError::Jumped { by, direction });
                }
            }
            self.state.mark.store(self.mark_after(readings.wall_ns), Ordering::Release);
            if self.replace_shift(shift, shift) {
                return found;
            }
        }
    }

    /// Replaces the shift if it is still `known`. This is a read-modify-write even if the value does not change, so it
    /// always sees the latest value.
    fn replace_shift(&self, known: u64, new: u64) -> bool {
        self.state.shift.compare_exchange(known, new, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// The jump since the shift was `known`, if there was certainly one.
    fn jump(&self, known: u64, readings: &Readings) -> Option<(Direction, Duration)> {
        let jumps = &self.options.jumps;
        // The stored half was rounded down, so no step forward is missed.
        let known = (i128::from(known) - OFFSET) * 2;
        let (forward, backward) = (positive(readings.least - known), positive(known - readings.most));
        if forward > jumps.forward {
            Some((Direction::Forward, forward))
        } else if backward > jumps.backward {
            Some((Direction::Backward, backward))
        } else {
            None
        }
    }

    /// The reading at which the next check is due. The maximum at the end of the range.
    fn mark_after(&self, wall_ns: u64) -> u64 {
        L::packed(Duration::from_nanos(wall_ns).saturating_add(self.options.jumps.forward / 2))
    }
}

/// Half of a shift, rounded down, as it is stored.
fn halved(shift: i128) -> u64 {
    // This always fits, because a shift is between −2⁶⁴ and 2⁶⁴.
    u64::try_from((shift >> 1) + OFFSET).unwrap_or(u64::MAX)
}

/// A difference in nanoseconds as a duration. Zero if it is negative.
fn positive(difference: i128) -> Duration {
    const PER_SECOND: u128 = 1_000_000_000;
    let nanos = u128::try_from(difference).unwrap_or(0);
    let whole = u64::try_from(nanos / PER_SECOND).unwrap_or(u64::MAX);
    let part = u32::try_from(nanos % PER_SECOND).unwrap_or(0);
    Duration::new(whole, part)
}
