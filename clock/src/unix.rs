//! Wall clock time as a signed number of nanoseconds. Times before 1970 are not special.

use core::fmt;
use core::time::Duration;

/// Nanoseconds since 1970-01-01 00:00:00 UTC, without leap seconds, as in POSIX. The range is from 1677 to 2262.
/// Arithmetic saturates instead of wrapping.
///
/// With the feature `serde`, it is serialized as a whole number. Readable formats use a string, because many JSON
/// parsers round integers above 2^53. Both forms are accepted.
///
/// From a database, an integer is read as nanoseconds, and a `timestamp` as UTC. Convert seconds, as from
/// SQLite's `unixepoch`, and local times in the query. To compare with SQLite's text times, bind a
/// `SqlTimestamp`: a `UnixTime` parameter is an integer, and so is always less.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub struct UnixTime(#[cfg_attr(feature = "serde", serde(with = "crate::number"))] i64);

impl UnixTime {
    /// 1970-01-01 00:00:00.
    pub const EPOCH: Self = Self(0);
    /// The earliest time.
    pub const MIN: Self = Self(i64::MIN);
    /// The latest time.
    pub const MAX: Self = Self(i64::MAX);

    /// Creates a time from nanoseconds since 1970.
    #[inline]
    pub const fn from_nanos(nanos: i64) -> Self {
        Self(nanos)
    }

    /// Creates a time from seconds since 1970.
    #[inline]
    pub const fn from_secs(seconds: i64) -> Self {
        Self(seconds.saturating_mul(1_000_000_000))
    }

    /// Creates a time from milliseconds since 1970.
    #[inline]
    pub const fn from_millis(millis: i64) -> Self {
        Self(millis.saturating_mul(1_000_000))
    }

    /// Nanoseconds since 1970.
    #[inline]
    pub const fn as_nanos(self) -> i64 {
        self.0
    }

    /// The time `nanos` later, or earlier if `nanos` is negative.
    #[inline]
    #[must_use]
    pub const fn shifted(self, nanos: i64) -> Self {
        Self(self.0.saturating_add(nanos))
    }

    /// The time `nanos` earlier, or later if `nanos` is negative.
    #[inline]
    #[must_use]
    pub const fn shifted_back(self, nanos: i64) -> Self {
        Self(self.0.saturating_sub(nanos))
    }

    /// The nanoseconds since `earlier`. Negative if this time is before it.
    #[inline]
    pub const fn nanos_since(self, earlier: Self) -> i64 {
        self.0.saturating_sub(earlier.0)
    }

    /// The time since `earlier`. Zero if this time is before it.
    #[inline]
    pub const fn since(self, earlier: Self) -> Duration {
        if self.0 <= earlier.0 { Duration::ZERO } else { Duration::from_nanos(self.0.abs_diff(earlier.0)) }
    }
}

impl fmt::Debug for UnixTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (seconds, nanos) = (self.0.div_euclid(1_000_000_000), self.0.rem_euclid(1_000_000_000));
        write!(f, "{seconds}s+{nanos}ns")
    }
}

/// A duration in nanoseconds. Saturates at 292 years.
#[inline]
pub(crate) fn nanos_of(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

/// Converts to `i64` and saturates.
#[inline]
pub(crate) fn clamp_i64(value: i128) -> i64 {
    i64::try_from(value).unwrap_or(if value < 0 { i64::MIN } else { i64::MAX })
}

/// How far a clock can drift in `elapsed_ns` if its rate is off by at most `rate_ppb`. Rounded up, and never negative.
#[inline]
pub(crate) fn drift_ns(elapsed_ns: i64, rate_ppb: i64) -> i64 {
    let product = i128::from(elapsed_ns.max(0)) * i128::from(rate_ppb.max(0));
    // For a few minutes the product fits into 64 bits, and the division is much cheaper.
    match u64::try_from(product) {
        Ok(small) => i64::try_from(small.div_ceil(1_000_000_000)).unwrap_or(i64::MAX),
        Err(_) => clamp_i64((product + 999_999_999) / 1_000_000_000),
    }
}

/// `parts_per_billion` of `span_ns`, rounded down.
#[cfg(feature = "ntp")]
pub(crate) fn scaled(span_ns: i64, parts_per_billion: i64) -> i64 {
    clamp_i64((i128::from(span_ns) * i128::from(parts_per_billion)).div_euclid(1_000_000_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_p34_times_before_1970_and_extreme_times_are_plain_numbers() {
        let before = UnixTime::from_secs(-1).shifted(1);
        assert_eq!(before.as_nanos(), -999_999_999);
        assert_eq!(alloc::format!("{before:?}"), "-1s+1ns");
        assert_eq!(UnixTime::MIN.shifted(-1), UnixTime::MIN);
        assert_eq!(UnixTime::MAX.shifted(1), UnixTime::MAX);
        assert_eq!(UnixTime::MIN.shifted_back(i64::MAX), UnixTime::MIN);
        assert_eq!(UnixTime::MAX.since(UnixTime::MIN), Duration::from_nanos(u64::MAX));
        assert_eq!(UnixTime::MIN.since(UnixTime::MAX), Duration::ZERO);
    }

    #[test]
    fn drift_is_rounded_up_and_never_negative() {
        assert_eq!(drift_ns(1, 1), 1);
        assert_eq!(drift_ns(1_000_000_000, 500_000), 500_000);
        assert_eq!(drift_ns(-5, 500_000), 0);
        assert_eq!(drift_ns(i64::MAX, i64::MAX), i64::MAX);
    }

    #[cfg(feature = "serde")]
    #[test]
    fn clock_p31_json_keeps_every_nanosecond_and_accepts_numbers_and_strings() {
        // 2^53 + 1, which a double cannot represent.
        let time = UnixTime(9_007_199_254_740_993);
        assert_eq!(serde_json::to_string(&time).unwrap(), "\"9007199254740993\"");
        assert_eq!(serde_json::from_str::<UnixTime>("\"9007199254740993\"").unwrap(), time);
        assert!(serde_json::from_str::<UnixTime>("9007199254740993").is_err());
        assert_eq!(serde_json::from_str::<UnixTime>("-5").unwrap(), UnixTime(-5));
        for text in ["\"\"", "\"1.5\"", "1.5", "9223372036854775808", "null", "\"9223372036854775808\""] {
            assert!(serde_json::from_str::<UnixTime>(text).is_err(), "{text}");
        }
    }
}
