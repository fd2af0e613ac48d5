//! The runner for clusters, loads and counts, where one round yields several figures.
//!
//! Other programs on the host disturb measurements. So the implementations take turns, and a figure is the median of its rounds.

use anyhow::{Context as _, Result};
use synod_kit::load::percentile;

use crate::figure::{Figure, Row, grouped, write_all};
use crate::measure::{greatest, least, median};

/// The metrics that also report their least disturbed round: the start of the benchmark's name, the metric, and the name for that round.
const BEST_ROUNDS: &[(&[&str], &str, &str)] = &[
    (&["hybrid", "bare", "bounded", "idgen"], "CPU per op", "least"),
    (&["hybrid", "bare", "bounded", "idgen"], "two threads", "best"),
    (&["idgen"], "encode", "encode, least"),
    (&["idgen"], "decode", "decode, least"),
    (&["lease"], "CPU per renewal", "least"),
    (&["membership"], "CPU per node and second", "least"),
    (&["membership"], "CPU to apply known members again", "least"),
    (&["raft", "paxos"], "CPU per op, median", "CPU per op, least"),
    (&["transport"], "round trip", "least"),
    (&["transport"], "throughput", "best"),
    (&["wal", "log store", "shared log"], "durable entries", "best round"),
];

/// Measures each contender once per round. `round` gets the contender's row of the table.
pub fn in_turns<C>(
    table: &Row,
    rounds: usize,
    contenders: &[(impl AsRef<str>, C)],
    mut round: impl FnMut(&Row, &C) -> Result<Vec<Figure>>,
) -> Result<Vec<Figure>> {
    eprintln!("{}", table.0.title());
    let mut figures = Vec::new();
    for (name, contender) in (0..rounds).flat_map(|_| contenders) {
        let name = name.as_ref();
        figures.extend(round(&table.of(name), contender).context(name.to_owned())?);
    }
    Ok(summarize(&figures))
}

/// Merges the rounds of each measurement into one figure with a spread.
pub fn summarize(rounds: &[Figure]) -> Vec<Figure> {
    let mut figures = Vec::new();
    for (first, all) in grouped(rounds, Figure::key) {
        let values = Vec::from_iter(all.iter().map(|it| it.value));
        let value = match first.metric.as_str() {
            "errors" => values.iter().sum(),
            "log entries per command" => greatest(&values),
            _ => median(&values),
        };
        let rank = |percent| percentile(&values, percent).copied();
        let spread = rank(10.0).zip(rank(90.0)).filter(|_| values.len() > 1);
        figures.push(Figure { value, spread, ..first.clone() });
        for (benches, metric, name) in BEST_ROUNDS {
            if first.metric == *metric && benches.iter().any(|it| first.bench.starts_with(it)) {
                let value = if first.is_rate() { greatest(&values) } else { least(&values) };
                figures.push(Figure { metric: (*name).to_owned(), value, ..first.clone() });
            }
        }
    }
    figures
}

/// Whether the figure only repeats the least disturbed round of another one.
pub fn is_best_round(figure: &Figure) -> bool {
    BEST_ROUNDS.iter().any(|(.., name)| figure.metric == *name)
}

/// Writes figures to the standard output.
pub fn print(figures: &[Figure]) -> Result<()> {
    Ok(write_all(figures, &mut std::io::stdout().lock())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_become_a_median_with_its_spread_and_the_best_round() {
        let rounds = [3.0, 1.0, 7.0].map(|rate| Row::new("wal", "a").figure("durable entries", rate, "1/s"));
        let found = Vec::from_iter(summarize(&rounds).iter().map(|it| (it.value, it.spread)));
        assert_eq!(found, [(3.0, Some((1.0, 7.0))), (7.0, None)]);
    }
}
