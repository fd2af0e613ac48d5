//! Conversions to and from [`SystemTime`], through which `chrono`, `jiff` and `time` read our times.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::UnixTime;
use crate::hybrid::{HybridError, Micros, Millis42, Millis48, Ntp64, Resolution, Timestamp};
use crate::unix::nanos_of;

/// A custom resolution may last longer than `SystemTime`, so only ours convert.
macro_rules! into_system_time {
    ($($resolution:ty),*) => {$(
        /// The physical part of the stamp.
        impl From<Timestamp<$resolution>> for SystemTime {
            fn from(stamp: Timestamp<$resolution>) -> Self {
                UNIX_EPOCH + stamp.wall()
            }
        }
    )*};
}

into_system_time!(Micros, Millis42, Millis48, Ntp64);

/// The least stamp of that tick. A time before 1970 or beyond the resolution is [`HybridError::Exhausted`].
impl<L: Resolution> TryFrom<SystemTime> for Timestamp<L> {
    type Error = HybridError;

    fn try_from(time: SystemTime) -> Result<Self, HybridError> {
        time.duration_since(UNIX_EPOCH).ok().and_then(Self::from_wall).ok_or(HybridError::Exhausted)
    }
}

/// On WebAssembly, `SystemTime` begins in 1970, so earlier times saturate.
impl From<UnixTime> for SystemTime {
    fn from(time: UnixTime) -> Self {
        let later = UNIX_EPOCH + time.since(UnixTime::EPOCH);
        later.checked_sub(UnixTime::EPOCH.since(time)).unwrap_or(UNIX_EPOCH)
    }
}

/// Saturates outside the years 1677 to 2262.
impl From<SystemTime> for UnixTime {
    fn from(time: SystemTime) -> Self {
        match time.duration_since(UNIX_EPOCH) {
            Ok(later) => Self::from_nanos(nanos_of(later)),
            Err(earlier) => Self::EPOCH.shifted_back(nanos_of(earlier.duration())),
        }
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    #[test]
    fn a_stamp_converts_to_its_tick_and_back() {
        let stamp: Timestamp = "2024-01-01T00:00:00.000123Z#0042".parse().unwrap();
        let time = SystemTime::from(stamp);
        assert_eq!(time, UNIX_EPOCH + Duration::from_micros(1_704_067_200_000_123));
        assert_eq!(
            Timestamp::<Micros>::try_from(time).unwrap().to_string(),
            "2024-01-01T00:00:00.000123Z#0000"
        );
        for outside in [UNIX_EPOCH - Duration::from_secs(1), SystemTime::from(Timestamp::<Millis48>::MAX)] {
            assert_eq!(Timestamp::<Micros>::try_from(outside), Err(HybridError::Exhausted));
        }
    }

    #[test]
    fn unix_time_converts_on_both_sides_of_1970_and_saturates() {
        for time in [-1_500_000_000, 0, 1_704_067_200_000_123_400].map(UnixTime::from_nanos) {
            assert_eq!(UnixTime::from(SystemTime::from(time)), time);
        }
        assert_eq!(UnixTime::from(SystemTime::from(Timestamp::<Millis48>::MAX)), UnixTime::MAX);
    }
}
