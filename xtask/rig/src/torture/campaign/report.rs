//! The table at the end of a run, and its files.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use serde_json::json;
use synod_sim::linear;

use super::args::Args;
use super::checks::Check;
use super::journal::{Journal, group_of};
use super::kind::Fault;
use crate::process::name;

/// How many problems of each check are printed.
const MAX_PROBLEMS: usize = 5;

pub(super) fn publish(
    args: &Args,
    journal: &Journal,
    checks: &[Check],
    checking: Duration,
    directory: &Path,
) -> Result<()> {
    let history = directory.join("history.ndjson");
    write_history(journal, &history)?;
    for check in checks.iter().filter(|it| !it.problems.is_empty()) {
        println!("\n{}: {} problems", check.name, check.problems.len());
        check.problems.iter().take(MAX_PROBLEMS).for_each(|problem| println!("  {problem}"));
    }
    print_faults(journal);
    if !journal.procedures.is_empty() {
        println!("\n  procedure          count");
        journal.procedures.iter().for_each(|(name, count)| println!("  {name:19}{count:5}"));
    }
    print_operations(args, journal);
    println!("\n  check              verdict   evidence");
    for Check { name, evidence, problems } in checks {
        println!("  {name:19}{:10}{evidence}", if problems.is_empty() { "holds" } else { "VIOLATED" });
    }
    println!("\n  {:19}{:.2} s", "checked in", checking.as_secs_f64());
    println!("  {:19}{}", "history", history.display());
    Ok(())
}

fn print_faults(journal: &Journal) {
    let (mut kinds, outages) = (BTreeMap::new(), outages(journal));
    for fault in &journal.faults {
        let (count, longest) = kinds.entry(fault.kind).or_insert((0, Duration::ZERO));
        let begun = outages.iter().filter(|(from, until)| *until > fault.begin && *from < fault.end);
        *longest = begun.map(|(from, until)| *until - *from).fold(*longest, Duration::max);
        *count += 1;
    }
    println!("\n  fault              count   longest outage, with overlapping faults");
    for (kind, (count, longest)) in &kinds {
        println!("  {:19}{count:5}   {:5.1} s", name(kind), longest.as_secs_f64());
    }
    let (from, until) = outages.into_iter().max_by_key(|(from, until)| *until - *from).unwrap_or_default();
    let (all, longest) = (format!("all {} kinds", kinds.len()), (until - from).as_secs_f64());
    println!("  {all:19}{:5}   {longest:5.1} s, from {:.1} s on", journal.faults.len(), from.as_secs_f64());
}

fn print_operations(args: &Args, journal: &Journal) {
    println!("\n  operations in {:.0} s", journal.span.as_secs_f64());
    for (what, count) in crate::history::counts(&journal.history) {
        println!("  {what:17}{count:7}");
    }
    let groups = journal.history.iter().filter_map(|it| group_of(&it.key));
    if let Some(count) = args.groups() {
        println!("  {:17}{:7}", format!("in the {count} groups"), groups.count());
    }
    for (what, reasons) in [("refused", &journal.refusals), ("retried", &journal.retries)] {
        for (why, count) in reasons {
            println!("  {what:17}{count:7}   {why}");
        }
    }
}

fn write_history(journal: &Journal, path: &Path) -> Result<()> {
    let faults = journal.faults.iter().map(|Fault { kind, begin, end, description }| {
        json!({ "event": name(kind), "at": begin.as_nanos(), "until": end.as_nanos(), "what": description })
    });
    crate::history::write(path, faults, journal.history.iter().chain(&journal.last_reads))
}

/// The intervals in which the default group acknowledged no write, and those in which no other group did, while the clients ran.
fn outages(Journal { history, pauses, span, .. }: &Journal) -> Vec<(Duration, Duration)> {
    let (default, others): (Vec<_>, Vec<_>) = history.iter().partition(|it| group_of(&it.key).is_none());
    let mut all =
        [gaps(&default, *span), if others.is_empty() { Vec::new() } else { gaps(&others, *span) }].concat();
    all.retain(|(from, until)| !pauses.iter().any(|(stop, start)| until > stop && from < start));
    all
}

fn gaps(history: &[&linear::Operation], span: Duration) -> Vec<(Duration, Duration)> {
    let writes = history.iter().filter(|it| it.kind != linear::Kind::Get).filter_map(|it| it.complete);
    let mut times = Vec::from_iter(writes.map(Duration::from_nanos).chain([Duration::ZERO, span]));
    times.sort_unstable();
    times.iter().copied().zip(times.iter().copied().skip(1)).collect()
}
