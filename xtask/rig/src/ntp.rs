//! `cargo xtask ntp`: tests the NTP client of `synod-clock` with a real server, chronyd, on the loopback interface.
//!
//! chronyd serves the time of this computer. To serve another time, it gets a simulated reference clock. The system clock is
//! never changed.

mod chronyd;
mod follow;

use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Parser, ValueEnum};
use synod_clock::ntp::Outcome;
use xtask::Verdict;

use chronyd::Chronyd;
use follow::{Follower, Seen};

/// How long a server may take to start and to accept its reference clock.
const STARTING: Duration = Duration::from_secs(60);
/// How long the client may take to follow the server.
const PATIENCE: Duration = Duration::from_secs(20);
const MILLISECOND: i64 = 1_000_000;

/// Tests the NTP client with a real server.
#[derive(Parser, Debug)]
#[command(name = "cargo xtask ntp", bin_name = "cargo xtask ntp")]
struct Args {
    /// Do something wrong on purpose. The test must then end with status 1.
    #[arg(long, value_name = "FAULT")]
    plant: Option<Plant>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Plant {
    /// The server is 60 ms ahead, although it should be right.
    AheadServer,
    /// The server is right, although it should be ahead.
    RightServer,
}

/// Returns what is wrong, if anything.
type Check = fn(Option<Plant>) -> Result<Option<String>>;

/// Runs the task with the arguments of this process.
pub fn main() -> std::process::ExitCode {
    xtask::finish(run(&Args::parse()))
}

fn run(args: &Args) -> Result<Verdict> {
    Chronyd::version()?;
    // Each with the planted fault that affects it.
    let checks: [(&str, Plant, Check); 4] = [
        ("the example agrees with chronyd", Plant::AheadServer, agrees),
        ("an offset of 4 ms is slewed", Plant::RightServer, |plant| slews(plant, 4 * MILLISECOND)),
        ("an offset of 300 ms is stepped", Plant::RightServer, |plant| steps(plant, 300 * MILLISECOND)),
        ("an offset of -300 ms is stepped, and the monotonic reading waits", Plant::RightServer, |plant| {
            steps(plant, -300 * MILLISECOND)
        }),
    ];
    let mut verdict = Verdict::Holds;
    for (name, _, check) in
        checks.into_iter().filter(|(_, fault, _)| args.plant.is_none_or(|it| it == *fault))
    {
        match check(args.plant)? {
            None => println!("passed: {name}"),
            Some(why) => {
                println!("FAILED: {name}: {why}");
                verdict = Verdict::Broken;
            }
        }
    }
    Ok(verdict)
}

/// The example and chronyd read the same clock, so the measured offset must be zero within the stated error.
fn agrees(plant: Option<Plant>) -> Result<Option<String>> {
    let server = Chronyd::start()?;
    let shift = (plant == Some(Plant::AheadServer)).then(|| server.shift(60 * MILLISECOND)).transpose()?;
    if shift.is_some() {
        served(&mut Follower::new(server.address)?, 60 * MILLISECOND)?;
    }
    let mut example = xtask::cargo_for_checks("run");
    example.current_dir(xtask::workspace_root()?);
    example.args(["--quiet", "--package", "synod-clock", "--example", "ntp_client", "--"]);
    example.args(["--answers", "8", "--burst-ms", "100", &server.address.to_string()]);
    let text = synod_kit::output(&mut example)?;
    let last = text.lines().last().unwrap_or_default();
    let numbers: Vec<i64> = last.split(' ').filter_map(|word| word.parse().ok()).collect();
    let [offset_ns, error_ns] = numbers[..] else {
        anyhow::bail!("unexpected last line of the example: {last}")
    };
    println!("ntp: {last}");
    // The stated error is at least 5 ms, half of MINDISP in RFC 5905. Ten times as much would be useless.
    let vacuous = error_ns > 50 * MILLISECOND;
    let off = offset_ns.abs() > error_ns;
    Ok((vacuous || off).then(|| last.to_owned()))
}

/// Waits until the server serves the requested time. The tolerance of a third is far more than the error on the loopback
/// interface.
fn served(follower: &mut Follower, ahead_ns: i64) -> Result<()> {
    let near = |seen: &Seen| {
        seen.sample
            .is_some_and(|it| it.offset_ns.abs_diff(ahead_ns) <= (ahead_ns / 3).unsigned_abs().max(1_000_000))
    };
    let is_served = follower.until(STARTING, near)?.is_some();
    anyhow::ensure!(is_served || follower.broken.is_some(), "chronyd does not change its time");
    Ok(())
}

/// Starts a client and a server, whose time then moves ahead. The server runs until the second result is dropped.
fn follow_shift(plant: Option<Plant>, ahead_ns: i64) -> Result<(Follower, impl Sized)> {
    let server = Chronyd::start()?;
    let mut follower = Follower::new(server.address)?;
    follower.until(STARTING, |seen| seen.outcome.is_some())?.context("chronyd does not answer")?;
    let ahead_ns = if plant == Some(Plant::RightServer) { 0 } else { ahead_ns };
    let reference = server.shift(ahead_ns)?;
    served(&mut follower, ahead_ns)?;
    Ok((follower, (reference, server)))
}

/// The clock gradually adjusts to the server, by at most 500 ppm.
fn slews(plant: Option<Plant>, ahead_ns: i64) -> Result<Option<String>> {
    let (mut follower, _server) = follow_shift(plant, ahead_ns)?;
    let done = follower.until(PATIENCE, |seen| {
        let there = seen.interval.is_some_and(|it| it.contains(seen.system.shifted(ahead_ns)));
        let slewed = seen.off_ns.abs_diff(ahead_ns) < 500_000;
        there && slewed && matches!(seen.outcome, Some(Outcome::Slewing { .. }))
    })?;
    if let Some(broken) = follower.broken {
        return Ok(Some(broken));
    }
    match done {
        None => Ok(Some(format!("not adjusted after {PATIENCE:?}"))),
        Some(_) if follower.steps > 0 => Ok(Some("it was stepped".to_owned())),
        Some(seen) => {
            println!("ntp: slewed by {} us in {:.1} s", seen.off_ns / 1000, seen.elapsed.as_secs_f64());
            Ok(None)
        }
    }
}

/// The clock keeps its time until the stepout has passed, and then jumps.
fn steps(plant: Option<Plant>, ahead_ns: i64) -> Result<Option<String>> {
    let (mut follower, _server) = follow_shift(plant, ahead_ns)?;
    let is_stepped = |seen: &Seen| matches!(seen.outcome, Some(Outcome::Stepped { .. }));
    let Some(seen) = follower.until(PATIENCE, is_stepped)? else {
        return Ok(follower.broken.or_else(|| Some(format!("not stepped after {PATIENCE:?}"))));
    };
    let error_ns = seen.interval.map_or(0, |it| it.width().as_nanos() / 2);
    let missed_by = u128::from(seen.off_ns.abs_diff(ahead_ns));
    println!("ntp: stepped to {} us after {} doubts", seen.off_ns / 1000, follower.doubts);
    if follower.doubts == 0 || missed_by > error_ns {
        return Ok(Some(format!(
            "{} doubtful answers; the clock is off by {missed_by} ns, but the stated error is {error_ns} ns",
            follower.doubts
        )));
    }
    // The monotonic reading continues when the clock has caught up with it.
    let caught_up = follower.until(PATIENCE, |seen| seen.held.nanos_since(seen.reading) == 0)?;
    Ok(follower
        .broken
        .or_else(|| caught_up.is_none().then(|| "the monotonic reading does not continue".to_owned())))
}
