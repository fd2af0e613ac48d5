//! What a round of durable writes has measured.

use std::time::{Duration, Instant};

use anyhow::Result;
use synod_kit::load::percentile;

use crate::case::{Case, Column};
use crate::figure::Row;
use crate::measure::{greatest, median, number, process_cpu_ns};

/// Payload bytes of an entry.
pub(crate) const ENTRY_BYTES: usize = 256;

/// How many rounds there are, and how long each one lasts.
pub(crate) const fn rounds(is_quick: bool) -> (usize, Duration) {
    if is_quick { (1, Duration::from_millis(100)) } else { (7, Duration::from_secs(1)) }
}

/// The counts of a round.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) entries: u64,
    pub(crate) syncs: u64,
    /// How long each write took until it was durable.
    pub(crate) waits: Vec<Duration>,
}

/// The start of a round.
pub(crate) struct Stopwatch {
    pub(crate) began: Instant,
    cpu_ns: f64,
}

impl Stopwatch {
    pub(crate) fn start() -> Self {
        Self { began: Instant::now(), cpu_ns: process_cpu_ns() }
    }

    pub(crate) fn stop(self, tally: Tally) -> Outcome {
        Outcome { elapsed: self.began.elapsed(), cpu_ns: process_cpu_ns() - self.cpu_ns, tally }
    }
}

/// A finished round.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) tally: Tally,
    elapsed: Duration,
    /// Of the whole process.
    cpu_ns: f64,
}

impl Outcome {
    /// The samples that the columns of [`case`] refer to.
    fn samples(self) -> Vec<f64> {
        let Tally { entries, syncs, waits } = &self.tally;
        let wait_us = |percent| percentile(waits, percent).map_or(0.0, |it| it.as_secs_f64() * 1e6);
        let per_second = |count: u64| number(count) / self.elapsed.as_secs_f64();
        let cpu_ns = self.cpu_ns / number(*entries).max(1.0);
        vec![per_second(*entries), per_second(*syncs), cpu_ns, wait_us(50.0), wait_us(99.0)]
    }
}

/// A line of a table whose rounds are durable writes.
pub(crate) fn case(row: Row, counts_syncs: bool, round: impl Fn() -> Result<Outcome> + 'static) -> Case {
    let mut columns: Vec<Column> = vec![
        ("durable entries", "1/s", 0, median),
        ("best round", "1/s", 0, greatest),
        ("syncs", "1/s", 1, median),
        ("CPU per entry", "ns", 2, median),
        ("wait p50", "us", 3, median),
        ("wait p99", "us", 4, median),
    ];
    columns.retain(|(metric, ..)| counts_syncs || *metric != "syncs");
    Case::new(row, &columns, move || Ok(round()?.samples()))
}
