//! Writes the history to a file, and prints a summary and the verdict.

use std::path::Path;
use std::time::Instant;

use serde_json::json;
use synod_kit::load::percentile;
use synod_sim::linear::{Kind, Operation};
use xtask::Verdict;

use super::audit::{End, Findings, check_history};
use super::calls::{Run, history};
use super::faults::Act;
use crate::process::command_line;

/// A name and a value in the summary.
pub(super) type Row = (&'static str, String);

/// Checks a run. Prints what is wrong, then the summary with the scenario's own rows.
pub(super) fn judge(
    run: &Run,
    ends: &[End],
    misplaced: Vec<String>,
    rows: &[Row],
    folder: &Path,
) -> anyhow::Result<Findings> {
    let (history, path) = (history(&run.calls), folder.join("history.ndjson"));
    let failures =
        run.failures.iter().map(|it| json!({ "at": it.at, "node": it.node + 1, "event": it.what }));
    crate::history::write(&path, failures, history.iter())?;
    let begun = Instant::now();
    let findings = Findings { misplaced, ..check_history(&history, ends) };
    let checking = begun.elapsed();
    let Findings { lost, differing, misplaced, .. } = &findings;
    for (what, lines) in [("lost write", lost), ("nodes differ", differing), ("placement", misplaced)] {
        for line in lines {
            println!("{what}: {line}");
        }
    }
    if let Some(offence) = &findings.offence {
        println!("\n{offence}");
    }
    println!();
    let row = |name: &str, value: String| println!("  {name:<22}{value}");
    let reads = || history.iter().filter(|it| it.kind == Kind::Get && it.complete.is_some());
    crate::history::counts(&history).into_iter().for_each(|(name, count)| row(name, count.to_string()));
    row("rejected, no effect", (run.calls.len() - history.len()).to_string());
    row("operations per second", format!("{:.0}", history.len() as f64 / run.span.as_secs_f64()));
    row("write p50 / p99", percentiles(run.writes()));
    row("read p50 / p99", percentiles(reads()));
    for (name, value) in rows {
        row(name, value.clone());
    }
    row("lost writes", findings.lost.len().to_string());
    let verdict = if findings.is_empty() { "linearizable, nothing lost" } else { "VIOLATED" };
    row("verdict", format!("{verdict} (checked in {:.2} s)", checking.as_secs_f64()));
    row("history", path.display().to_string());
    Ok(findings)
}

/// A run that proves nothing fails too.
pub(super) fn verdict(findings: &Findings, vacuous: Option<String>) -> Verdict {
    match vacuous {
        _ if !findings.is_empty() => println!("To repeat the run: {}", command_line("demo")),
        Some(why) => println!("This run proves nothing: {why}. To repeat it: {}", command_line("demo")),
        None => return Verdict::Holds,
    }
    Verdict::Broken
}

/// A row for each failure of the only leader.
pub(super) fn failovers(run: &Run) -> Vec<Row> {
    let describe = |it: &Act| {
        let time = failover_ms(run, it).map_or("never".to_owned(), |ms| format!("{ms} ms"));
        ("failover", format!("{time} (node {} {})", it.node + 1, it.what))
    };
    run.failures.iter().map(describe).collect()
}

/// Why a run proves nothing, if it does: no write was acknowledged, or none after a failure.
pub(super) fn vacuous(run: &Run) -> Option<String> {
    if run.writes().next().is_none() {
        return Some("no write was acknowledged".to_owned());
    }
    let dead = run.failures.iter().find(|failure| failover_ms(run, failure).is_none())?;
    Some(format!("no write was acknowledged after node {} was {}", dead.node + 1, dead.what))
}

/// The time from a failure until a write was acknowledged that began after the failure.
fn failover_ms(run: &Run, failure: &Act) -> Option<u64> {
    let end = run.writes().filter(|it| it.invoke >= failure.at).filter_map(|it| it.complete).min()?;
    Some(end.saturating_sub(failure.at) / 1_000_000)
}

/// The median and the 99th percentile of how long operations took.
fn percentiles<'a>(operations: impl Iterator<Item = &'a Operation>) -> String {
    let times = Vec::from_iter(operations.filter_map(|it| Some(it.complete?.saturating_sub(it.invoke))));
    let ms = |percent| percentile(&times, percent).map_or(0.0, |nanos| *nanos as f64 / 1e6);
    format!("{:.2} / {:.2} ms", ms(50.0), ms(99.0))
}

#[cfg(test)]
mod tests {
    use synod_sim::linear::Answer;

    use super::*;

    #[test]
    fn percentiles_of_fast_and_slow_operations() {
        let took = |ms: u64| Operation {
            client: 1,
            key: "k".to_owned(),
            kind: Kind::Get,
            invoke: 5,
            complete: Some(ms * 1_000_000 + 5),
            result: Answer::Value(None),
        };
        let times: Vec<Operation> = (1..=200).rev().map(took).collect();
        assert_eq!(percentiles(times.iter()), "100.00 / 198.00 ms");
        assert_eq!(percentiles([took(8000)].iter()), "8000.00 / 8000.00 ms");
        assert_eq!(percentiles([].iter()), "0.00 / 0.00 ms");
    }
}
