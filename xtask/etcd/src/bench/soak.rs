//! Steady writes with compaction and watchers. Memory and latency must not grow.
//!
//! The load is 1000 puts per second to 100,000 keys, with four watchers of all keys and a compaction every 10,000 revisions.

use anyhow::{Result, ensure};
use synod_etcd_check::load::{KEYS, Report, Work};

use super::target::{Programs, median};

const INTERVALS: u32 = 60;
/// The first sixth is the warm-up, in which caches fill. The second is compared with the last.
const SIXTH: usize = INTERVALS as usize / 6;

/// A figure's name, and the factor by which its median may grow. Times vary more than memory when the host does other work.
type Limit = (&'static str, fn(&Report) -> f64, f64);
const LIMITS: [Limit; 5] = [
    ("memory [MiB]", |it| it.memory_mib, 1.1),
    ("p50 [ms]", |it| it.p50_ms, 1.5),
    ("p99 [ms]", |it| it.p99_ms, 2.0),
    ("server CPU per put [µs]", |it| it.server_cpu_us, 1.5),
    ("time between puts [ms]", |it| 1e3 / it.rate, 1.1),
];

pub(super) fn run(programs: &Programs, minutes: u32) -> Result<()> {
    let target = programs.start("soak", programs.server.clone(), Vec::new())?;
    target.measure(Work::Fill { puts: KEYS, compact_every: KEYS })?;
    println!(
        "| second | puts/s | p50 [ms] | p99 [ms] | server CPU per put [µs] | memory [MiB] | peak [MiB] |"
    );
    println!("|---:|---:|---:|---:|---:|---:|---:|");
    let (seconds, mut elapsed) = (minutes * 60 / INTERVALS, 0);
    let reports = target.follow(Work::Steady { intervals: INTERVALS, seconds }, |it| {
        elapsed += seconds;
        println!(
            "| {elapsed} | {:.0} | {:.2} | {:.2} | {:.0} | {:.1} | {:.1} |",
            it.rate, it.p50_ms, it.p99_ms, it.server_cpu_us, it.memory_mib, it.peak_memory_mib
        );
    })?;
    target.finish()?;
    let mut grown = Vec::new();
    for (name, figure, factor) in LIMITS {
        let early = median(reports.iter().skip(SIXTH).take(SIXTH).map(figure));
        let late = median(reports.iter().rev().take(SIXTH).map(figure));
        println!("{name}: {early:.2} in the second sixth, {late:.2} in the last; the limit is × {factor}");
        let is_flat = late <= early * factor;
        grown.extend((!is_flat).then_some(name));
    }
    ensure!(grown.is_empty(), "these have grown: {}", grown.join(", "));
    Ok(())
}
