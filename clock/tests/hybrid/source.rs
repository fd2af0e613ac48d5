//! A time source that a test controls, and shorthands.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use synod_clock::hybrid::{HybridClock, JumpPolicy, Jumps, Micros, Options, TimeSource, Timestamp};
use synod_transport::time::Instant;

/// A wall clock and a monotonic clock, in microseconds. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestSource {
    wall: Arc<AtomicU64>,
    monotonic: Arc<AtomicU64>,
    has_monotonic: bool,
    readings: Arc<AtomicU64>,
    /// How long the thread is suspended right after the next reading of the wall clock.
    pub(crate) pause: Arc<AtomicU64>,
}

impl TestSource {
    pub(crate) fn at(wall: u64) -> Self {
        let number = |value| Arc::new(AtomicU64::new(value));
        Self { wall: number(wall), monotonic: number(7), has_monotonic: true, ..Self::default() }
    }

    pub(crate) fn without_monotonic(wall: u64) -> Self {
        Self { has_monotonic: false, ..Self::at(wall) }
    }

    /// Sets only the wall clock.
    pub(crate) fn set(&self, wall: u64) {
        self.wall.store(wall, Ordering::Relaxed);
    }

    /// Lets time pass on both clocks.
    pub(crate) fn advance(&self, micros: u64) {
        self.wall.fetch_add(micros, Ordering::Relaxed);
        self.monotonic.fetch_add(micros, Ordering::Relaxed);
    }

    pub(crate) fn wall_us(&self) -> u64 {
        self.wall.load(Ordering::Relaxed)
    }

    /// How often the wall clock was read.
    pub(crate) fn readings(&self) -> u64 {
        self.readings.load(Ordering::Relaxed)
    }
}

impl TimeSource for TestSource {
    fn wall(&self) -> Duration {
        Duration::from_nanos(self.wall_ns())
    }
    fn wall_ns(&self) -> u64 {
        self.readings.fetch_add(1, Ordering::Relaxed);
        let reading = self.wall_us().saturating_mul(1000);
        self.advance(self.pause.swap(0, Ordering::Relaxed));
        reading
    }
    fn monotonic(&self) -> Instant {
        let micros = if self.has_monotonic { self.monotonic.load(Ordering::Relaxed) } else { 0 };
        Instant::from_nanos(micros * 1000)
    }
}

/// 2024-01-01, in microseconds.
pub(crate) const NOW: u64 = 1_704_067_200_000_000;
pub(crate) const MILLI: u64 = 1_000;
pub(crate) const SECOND: u64 = 1_000_000;
pub(crate) const HOUR: u64 = 3_600 * SECOND;

pub(crate) fn stamp(physical: u64, logical: u64) -> Timestamp {
    Timestamp::from_parts(physical, logical).unwrap()
}

pub(crate) fn clock(source: &TestSource, options: Options) -> HybridClock<TestSource, Micros> {
    HybridClock::with_options(source.clone(), options)
}

/// Options without limits, except those of the resolution.
pub(crate) fn boundless() -> Options {
    Options { max_offset: Duration::MAX, max_lead: Duration::MAX, ..on_jump(JumpPolicy::Ignore) }
}

pub(crate) fn on_jump(policy: JumpPolicy) -> Options {
    Options { jumps: Jumps { policy, ..Jumps::default() }, ..Options::default() }
}

/// A source at [`NOW`], and a clock that reads it.
pub(crate) fn setup(options: Options) -> (TestSource, HybridClock<TestSource>) {
    let source = TestSource::at(NOW);
    (source.clone(), clock(&source, options))
}
