//! How long the load on a cluster lasts, and its figures.

use std::time::Duration;

use synod_kit::load::{Sample, percentile};

use crate::figure::{Figure, Row};
use crate::measure::{Effort, median};

/// How many rounds there are, and for how long each one measures.
pub fn rounds(effort: Effort) -> (usize, Duration) {
    match (effort.quick, effort.long) {
        (true, _) => (1, Duration::from_millis(200)),
        (_, true) => (7, Duration::from_secs(5)),
        _ => (3, Duration::from_secs(2)),
    }
}

/// The medians of some rounds. `metric` is the name for their throughput. Their costs, if any, come from `Processes::cpu_ns`.
pub fn figures(row: &Row, metric: &str, samples: &[Sample]) -> Vec<Figure> {
    let mut figures = Vec::new();
    let mut add = |metric: &str, unit, value: &dyn Fn(&Sample) -> Option<f64>| {
        let values: Option<Vec<_>> = samples.iter().map(value).collect();
        figures.extend(values.map(|values| row.figure(metric, median(&values), unit)));
    };
    add(metric, "1/s", &|it| Some(it.throughput()));
    for percent in [50.0, 99.0, 99.9] {
        add(&format!("p{percent}"), "µs", &|it| {
            Some(percentile(&it.latencies, percent)?.as_secs_f64() * 1e6)
        });
    }
    for (cost, name) in ["server CPU per op", "client CPU per op"].into_iter().enumerate() {
        add(name, "µs", &|it| Some(it.costs.get(cost)? / 1e3));
    }
    figures
}
