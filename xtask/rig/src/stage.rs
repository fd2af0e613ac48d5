//! The clock of a run, and its progress on the terminal.

use std::fmt::Arguments;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use indicatif::{ProgressBar, ProgressStyle};

/// Shared by all tasks of a run.
#[derive(Clone)]
pub(crate) struct Stage {
    start: Instant,
    wall: SystemTime,
    length: Duration,
    bar: ProgressBar,
    over: Arc<AtomicBool>,
}

impl Stage {
    /// Starts the clock. The progress bar only appears on a terminal.
    pub(crate) fn new(length: Duration) -> Self {
        let bar = ProgressBar::new(u64::try_from(length.as_millis()).unwrap_or(u64::MAX));
        if let Ok(style) = ProgressStyle::with_template("{bar:40.cyan/dim} {msg}") {
            bar.set_style(style);
        }
        Self { start: Instant::now(), wall: SystemTime::now(), length, bar, over: Arc::default() }
    }

    /// Time since the start.
    pub(crate) fn at(&self) -> Duration {
        self.start.elapsed()
    }

    /// Time since the start in nanoseconds, as used in histories.
    pub(crate) fn nanos(&self) -> u64 {
        u64::try_from(self.at().as_nanos()).unwrap_or(u64::MAX)
    }

    /// The wall-clock time at the start, in nanoseconds since 1970.
    pub(crate) fn unix_nanos(&self) -> u64 {
        let since = self.wall.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
    }

    /// How much longer clients run.
    pub(crate) fn left(&self) -> Duration {
        self.length.saturating_sub(self.at())
    }

    /// Updates the progress bar.
    pub(crate) fn tick(&self, operations: u64) {
        let at = self.at().min(self.length);
        self.bar.set_position(u64::try_from(at.as_millis()).unwrap_or(u64::MAX));
        self.bar.set_message(format!("{operations} operations"));
    }

    /// Prints a line with the time.
    pub(crate) fn say(&self, what: Arguments<'_>) {
        let line = format!("{:7.2} s  {what}", self.at().as_secs_f64());
        if self.bar.is_hidden() { println!("{line}") } else { self.bar.println(line) }
    }

    /// The same clock and progress bar, for clients that are called off on their own.
    #[cfg(feature = "hosts")]
    pub(crate) fn fork(&self) -> Self {
        Self { over: Arc::default(), ..self.clone() }
    }

    /// Tells the clients to stop.
    pub(crate) fn call_off(&self) {
        self.over.store(true, Ordering::Relaxed);
    }

    /// Whether clients must stop.
    pub(crate) fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }

    /// Removes the progress bar.
    pub(crate) fn finish(&self) {
        self.bar.finish_and_clear();
    }
}
