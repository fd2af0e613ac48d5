//! Lets the periodic tasks of a node run at the same instants, because waking the runtime costs more than their work.

use std::time::Duration;

use tokio::time::{Instant, Interval, MissedTickBehavior, Sleep, interval_at, sleep};

/// The origin from which all periods count. Tasks share their wake-ups if one period is a multiple of the other.
#[derive(Clone, Copy)]
pub(crate) struct Ticks(Instant);

impl Ticks {
    pub(crate) fn new() -> Self {
        Self(Instant::now())
    }

    /// Waits for the next multiple of the period, which may be very soon.
    pub(crate) fn next(self, period: Duration) -> Sleep {
        let past = self.0.elapsed().as_nanos().checked_rem(period.as_nanos()).unwrap_or(0);
        sleep(period.saturating_sub(Duration::from_nanos(u64::try_from(past).unwrap_or(0))))
    }

    /// Ticks at once, and then at each multiple of the period.
    pub(crate) fn every(self, period: Duration) -> Interval {
        let mut ticks = interval_at(self.0, period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        ticks
    }
}
