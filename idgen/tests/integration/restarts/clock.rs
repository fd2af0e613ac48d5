//! Clocks that are set by hand, and a small layout. Clones of a clock are the same clock.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use synod_idgen::wall::TimeSource;
use synod_transport::time::Instant;

synod_idgen::layout! {
    /// Four ids per millisecond, so that sequences overflow and ceilings are reached.
    pub(crate) struct Small { bits: 48, epoch_ms: 0, time: 42, node: 4, sequence: 2 }
}

pub(crate) const NOON: u64 = 1_704_110_400_000;

/// A wall clock, in milliseconds.
#[derive(Clone, Debug)]
pub(crate) struct ManualClock(pub(crate) Rc<Cell<u64>>);

impl ManualClock {
    pub(crate) fn at(ms: u64) -> Self {
        Self(Rc::new(Cell::new(ms)))
    }
    pub(crate) fn set(&self, ms: u64) {
        self.0.set(ms);
    }
    pub(crate) fn advance(&self, ms: u64) {
        self.0.set(self.0.get() + ms);
    }
    pub(crate) fn back(&self, ms: u64) {
        self.0.set(self.0.get().saturating_sub(ms));
    }
}

impl TimeSource for ManualClock {
    fn wall(&self) -> Duration {
        Duration::from_millis(self.0.get())
    }
    fn monotonic(&self) -> Instant {
        Instant::ZERO
    }
}

/// A monotonic clock, in milliseconds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ticks(pub(crate) Rc<Cell<u64>>);

impl TimeSource for Ticks {
    fn wall(&self) -> Duration {
        Duration::from_millis(self.0.get())
    }
    fn monotonic(&self) -> Instant {
        Instant::ZERO.plus(self.wall())
    }
}
