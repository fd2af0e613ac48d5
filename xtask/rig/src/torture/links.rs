//! `cargo xtask torture links`: a node catches up over a slow link. Each row has a cluster in a sandbox of its own.
//!
//! It counts the bytes that the switch sends to the node, with all headers and TCP's own retransmissions. A
//! row fails if those exceed `GOAL`, if there is an election, or after twice the ideal time plus 40 s.

mod measure;
mod row;

use std::fs;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use synod_kit::Process;
use xtask::Verdict;

use crate::process::in_parallel;
use crate::sandbox::{self, Output};
use crate::torture::control::Engine;
use measure::Outcome;
use row::Row;

/// The most bytes on the link for each byte of payload.
const GOAL: f64 = 1.2;
const OUTCOME: &str = "outcome.json";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Only the rows with these numbers.
    #[arg(long, value_delimiter = ',')]
    rows: Vec<usize>,
    /// How many rows run at once.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u8).range(1..=32))]
    jobs: u8,
}

pub(crate) fn run(args: &Args) -> Result<Verdict> {
    let all = Vec::from_iter((1..).zip(row::all(&[Engine::Raft, Engine::Paxos])));
    ensure!(args.rows.iter().all(|it| (1..=all.len()).contains(it)), "the rows are 1 to {}", all.len());
    let rows = all.into_iter().filter(|(number, _)| args.rows.is_empty() || args.rows.contains(number));
    let mut rows = Vec::from_iter(rows);
    if let Some(directory) = sandbox::enter()? {
        let (_, row) = rows.first().context("no row")?;
        fs::write(directory.join(OUTCOME), serde_json::to_string(&measure::run(&directory, row)?)?)?;
        return Ok(Verdict::Holds);
    }
    crate::torture::link::check_tools()?;
    let output = Output::claim("torture", "links")?;
    // The longest begin first.
    rows.sort_by_key(|(_, row)| row.ideal_time());
    let mut done = run_all(&output.path, rows, args.jobs)?;
    done.sort_by_key(|(number, ..)| *number);
    println!(
        "\n row  engine  node     by        payload         link     RTT    ideal     time  sent/payload  TCP resends  elections"
    );
    let failed = done.iter().filter(|(number, row, outcome)| !print(*number, row, outcome)).count();
    println!("\nGoal: at most {GOAL} times the payload, with all headers, and no election.");
    println!("{failed} of {} rows miss it. The logs are in {}.", done.len(), output.path.display());
    Ok(if failed == 0 { Verdict::Holds } else { Verdict::Broken })
}

fn run_all(directory: &Path, rows: Vec<(usize, Row)>, jobs: u8) -> Result<Vec<(usize, Row, Outcome)>> {
    let (count, waiting) = (rows.len(), Mutex::new(rows));
    let next = || waiting.lock().unwrap_or_else(PoisonError::into_inner).pop();
    let work = |_| {
        let run = |(number, row)| {
            Ok((number, row, run_one(directory, number).with_context(|| format!("row {number}"))?))
        };
        std::iter::from_fn(next).map(run).collect::<Result<Vec<_>>>()
    };
    println!("Running {count} rows, {jobs} at a time.");
    Ok(in_parallel(0..jobs, work)?.into_iter().flatten().collect())
}

fn run_one(root: &Path, number: usize) -> Result<Outcome> {
    let directory = root.join(format!("row-{number}"));
    fs::create_dir(&directory)?;
    let mut command = sandbox::command(&directory)?;
    let status =
        Process::spawn(command.args(["links", "--rows", &number.to_string()]))?.wait(Duration::MAX)?;
    ensure!(status.success(), "it wasn't completed ({status}); see {}", directory.display());
    let outcome: Outcome = serde_json::from_slice(&fs::read(directory.join(OUTCOME))?)?;
    println!("row {number} has ended after {:.1} s", outcome.time.as_secs_f64());
    Ok(outcome)
}

/// Returns whether the row meets the goal.
fn print(number: usize, row: &Row, outcome: &Outcome) -> bool {
    let ratio = outcome.sent_bytes as f64 / row.payload_bytes() as f64;
    let missed = [(ratio > GOAL, "too many bytes"), (outcome.elections > 0, "elections")];
    let missed = missed.into_iter().filter_map(|(is_missed, why)| is_missed.then_some(why));
    let problems = Vec::from_iter(outcome.problems.iter().map(String::as_str).chain(missed));
    println!(
        "{number:4}  {:6}  {:7}  {:8}  {:3} MiB  {:4} Mbit/s  {:3} ms  {:5.1} s  {:5.1} s  {ratio:12.2}  {:11}  {:9}  {}",
        row.engine,
        if row.is_new { "new" } else { "lagging" },
        if row.by_snapshot { "snapshot" } else { "log" },
        row.mebibytes,
        row.megabits,
        row.round_trip.as_millis(),
        row.ideal_time().as_secs_f64(),
        outcome.time.as_secs_f64(),
        outcome.retransmitted_segments,
        outcome.elections,
        if problems.is_empty() { "ok".to_owned() } else { format!("FAILED: {}", problems.join("; ")) },
    );
    problems.is_empty()
}
