//! The clocks of Linux. rustix reads them without a system call.

use rustix::time::{ClockId, Timespec, clock_gettime};

use crate::unix::UnixTime;

/// The wall clock (`CLOCK_REALTIME`).
#[inline]
pub fn realtime() -> UnixTime {
    unix(clock_gettime(ClockId::Realtime))
}

/// The wall clock at its last tick (`CLOCK_REALTIME_COARSE`). This is up to a few milliseconds old, but takes only a
/// sixth of the time.
#[inline]
pub fn realtime_coarse() -> UnixTime {
    unix(clock_gettime(ClockId::RealtimeCoarse))
}

/// Nanoseconds since some moment (`CLOCK_MONOTONIC`, which `std::time::Instant` uses). It is slewed together with the
/// wall clock and stands still while the machine is suspended.
#[inline]
pub fn monotonic_ns() -> u64 {
    count(clock_gettime(ClockId::Monotonic))
}

/// Nanoseconds since the machine was started, including suspend (`CLOCK_BOOTTIME`). It is slewed together with the wall
/// clock. Only on Linux.
#[inline]
pub fn boot_ns() -> u64 {
    count(clock_gettime(ClockId::Boottime))
}

/// Nanoseconds since some moment, directly from the oscillator (`CLOCK_MONOTONIC_RAW`). It is never slewed and stands
/// still while the machine is suspended. Only on Linux.
#[inline]
pub fn raw_ns() -> u64 {
    count(clock_gettime(ClockId::MonotonicRaw))
}

#[inline]
fn unix(time: Timespec) -> UnixTime {
    UnixTime::from_nanos(time.tv_sec.saturating_mul(1_000_000_000).saturating_add(time.tv_nsec))
}

#[inline]
fn count(time: Timespec) -> u64 {
    u64::try_from(unix(time).as_nanos()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_p34_a_wall_clock_before_1970_does_not_panic() {
        let before = Timespec { tv_sec: -2, tv_nsec: 999_999_999 };
        assert_eq!(unix(before), UnixTime::from_nanos(-1_000_000_001));
        assert_eq!(unix(Timespec { tv_sec: i64::MAX, tv_nsec: 0 }), UnixTime::MAX);
        assert_eq!(count(before), 0);
    }

    #[test]
    fn all_counters_advance() {
        for counter in [monotonic_ns, boot_ns, raw_ns] {
            let first = counter();
            while counter() == first {}
            assert!(counter() > first);
        }
    }

    #[test]
    fn the_coarse_clock_is_never_ahead_of_the_precise_one() {
        let tick = count(rustix::time::clock_getres(ClockId::RealtimeCoarse));
        assert!((1..=10_000_000).contains(&tick));
        // Wait for a tick, because the coarse clock then stands still until the next one.
        let first = realtime_coarse();
        while realtime_coarse() == first {}
        // Try again if somebody sets the clock between the two readings.
        assert!((0..100).any(|_| realtime_coarse() <= realtime()));
    }
}
