//! How long the load on a cluster lasts, and its figures.

use std::time::Duration;

use synod_kit::load::{Sample, percentile};

use crate::figure::{Figure, Row};
use crate::measure::Effort;

/// How many rounds there are, and for how long each one measures.
pub fn rounds(effort: Effort) -> (usize, Duration) {
    effort.choose((1, Duration::from_millis(200)), (3, Duration::from_secs(2)), (7, Duration::from_secs(5)))
}

/// The figures of a round. `metric` is the name for its throughput. Its costs, if any, come from `Processes::cpu_ns`.
pub fn figures(row: &Row, metric: &str, sample: &Sample) -> Vec<Figure> {
    eprintln!("{}, {}: {:.0}/s", row.0.title(), row.0.implementation, sample.throughput());
    let mut figures = vec![row.figure(metric, sample.throughput(), "1/s")];
    for percent in [50.0, 99.0, 99.9] {
        let latency = percentile(&sample.latencies, percent);
        figures.extend(latency.map(|it| row.figure(&format!("p{percent}"), it.as_secs_f64() * 1e6, "µs")));
    }
    for (name, cost) in ["server CPU per op", "client CPU per op"].into_iter().zip(&sample.costs) {
        figures.push(row.figure(name, cost / 1e3, "µs"));
    }
    figures
}
