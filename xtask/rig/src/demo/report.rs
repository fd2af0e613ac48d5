//! Writes the history to a file and prints a summary.

use std::path::Path;
use std::time::Duration;

use serde_json::json;
use synod_kit::load::percentile;
use synod_sim::linear::{Kind, Operation};

use super::Run;
use super::audit::Findings;
use super::faults::Failure;

/// A name and a value in the summary.
pub(super) type Row = (&'static str, String);

/// Writes each operation and each failure as a line of JSON.
pub(super) fn write_history(path: &Path, run: &Run) -> anyhow::Result<()> {
    let failures = run.failures.iter().map(|it| json!({ "at": it.at, "node": it.node + 1, "event": it.how }));
    crate::history::write(path, failures, run.history.iter())
}

/// Prints what is wrong, then the summary with the scenario's own rows.
pub(super) fn print(run: &Run, findings: &Findings, rows: &[Row], checking: Duration, folder: &Path) {
    let Findings { lost, differing, misplaced, .. } = findings;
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
    let known = |is_read: bool| {
        run.history.iter().filter(move |it| is_read == (it.kind == Kind::Get) && it.complete.is_some())
    };
    row("writes", known(false).count().to_string());
    row("reads", known(true).count().to_string());
    let unknown = run.history.iter().filter(|it| it.complete.is_none()).count();
    row("unknown outcomes", unknown.to_string());
    row("rejected, no effect", run.refused.to_string());
    row("operations per second", per_second(run));
    row("write p50 / p99", percentiles(known(false)));
    row("read p50 / p99", percentiles(known(true)));
    for (name, value) in rows {
        row(name, value.clone());
    }
    row("lost writes", findings.lost.len().to_string());
    let verdict = if findings.is_empty() { "linearizable, nothing lost" } else { "VIOLATED" };
    row("verdict", format!("{verdict} (checked in {:.2} s)", checking.as_secs_f64()));
    row("history", folder.join("history.ndjson").display().to_string());
}

/// A row for each failure of the only leader.
pub(super) fn failovers(run: &Run) -> Vec<Row> {
    let describe = |it: &Failure| format!("{} (node {} {})", failover(run, it.at), it.node + 1, it.how);
    run.failures.iter().map(|failure| ("failover", describe(failure))).collect()
}

fn per_second(run: &Run) -> String {
    let count = u32::try_from(run.history.len()).unwrap_or(u32::MAX);
    format!("{:.0}", f64::from(count) / run.span.as_secs_f64())
}

/// Why a run proves nothing, if it does: no write was acknowledged, or none after a failure.
pub(super) fn vacuous(run: &Run) -> Option<String> {
    let acknowledged_from = |at: u64| {
        run.history.iter().any(|it| it.kind != Kind::Get && it.invoke >= at && it.complete.is_some())
    };
    if !acknowledged_from(0) {
        return Some("no write was acknowledged".to_owned());
    }
    let dead = run.failures.iter().find(|failure| !acknowledged_from(failure.at))?;
    Some(format!("no write was acknowledged after node {} was {}", dead.node + 1, dead.how))
}

/// The time from a failure until a write was acknowledged that began after the failure.
fn failover(run: &Run, at: u64) -> String {
    let writes = run.history.iter().filter(|it| it.kind != Kind::Get && it.invoke >= at);
    match writes.filter_map(|it| it.complete).min() {
        None => "never".to_owned(),
        Some(end) => format!("{} ms", end.saturating_sub(at) / 1_000_000),
    }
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
