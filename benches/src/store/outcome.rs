//! What a round of durable writes has measured.

use std::time::{Duration, Instant};

use synod_kit::load::percentile;

use crate::figure::{Figure, Row};
use crate::measure::{number, process_cpu_ns};

/// Payload bytes of an entry.
pub const ENTRY_BYTES: usize = 256;

/// How many rounds there are, and how long each one lasts.
pub const fn rounds(is_quick: bool) -> (usize, Duration) {
    if is_quick { (1, Duration::from_millis(100)) } else { (5, Duration::from_millis(200)) }
}

/// The counts of a round.
pub struct Tally {
    /// The start of the round.
    pub began: Instant,
    /// How many entries are durable.
    pub entries: u64,
    /// Zero if the store doesn't count them.
    pub syncs: u64,
    /// How long each write took until it was durable.
    pub waits: Vec<Duration>,
    /// Of the whole process, at the start.
    cpu_ns: f64,
}

impl Tally {
    /// Begins a round.
    pub fn start() -> Self {
        Self { began: Instant::now(), entries: 0, syncs: 0, waits: Vec::new(), cpu_ns: process_cpu_ns() }
    }

    /// Ends the round.
    pub fn figures(self, row: &Row) -> Vec<Figure> {
        let (seconds, cpu_ns) = (self.began.elapsed().as_secs_f64(), process_cpu_ns() - self.cpu_ns);
        let mut figures = vec![row.figure("durable entries", number(self.entries) / seconds, "1/s")];
        figures.extend((self.syncs > 0).then(|| row.figure("syncs", number(self.syncs) / seconds, "1/s")));
        figures.push(row.figure("CPU per entry", cpu_ns / number(self.entries.max(1)), "ns"));
        for percent in [50.0, 99.0] {
            let wait = percentile(&self.waits, percent).map_or(0.0, Duration::as_secs_f64);
            figures.push(row.figure(&format!("wait p{percent}"), wait * 1e6, "us"));
        }
        figures
    }
}
