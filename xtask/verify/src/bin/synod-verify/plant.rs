//! `cargo xtask plant`: plants faults, and checks that their checkers find them.

use std::ops::Range;
use std::time::Instant;

use anyhow::{Result, bail, ensure};
use synod_verify::membership::{Fault, find};
use synod_verify::raft::leases::stale_read;
use synod_verify::raft::refine::{rejected, specification};
use synod_verify::raft::registry::{Checker, ENTRIES, Entry, Plant, REJECTED, entry, is_same};
use synod_verify::raft::small_cluster::{explore, setup_for};

use xtask::Verdict;

use crate::cores;
use crate::pages::{Simulation, TRACE};
use crate::report::verdict;

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    /// The name of a fault.
    #[arg(required_unless_present = "all", conflicts_with = "all")]
    name: Option<String>,
    /// Test all faults.
    #[arg(long)]
    all: bool,
    /// Only use this kind of checker.
    #[arg(long, value_parser = ["simulation", "leases", "exploration", "traces", "rule"], value_name = "KIND")]
    only: Option<String>,
    /// Try at most this many seeds for each fault.
    #[arg(long, value_name = "N")]
    seeds: Option<u64>,
}

/// The kind of checker that finds the faults of `synod-membership`: a function that returns a counterexample.
const RULE: &str = "rule";

/// A violation that a checker found.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Finding {
    /// The number of seeds or states until it was found.
    effort: u64,
    nodes: u64,
    invariant: &'static str,
    text: String,
}

/// One line of the table.
struct Row {
    entry: &'static Entry,
    checker: Checker,
    found: Option<Finding>,
    seconds: f64,
}

impl Row {
    fn is_good(&self) -> bool {
        self.found.as_ref().is_some_and(|found| self.entry.expects(found.invariant))
    }

    /// The command that repeats the check.
    fn again(&self) -> String {
        let name = self.entry.plant.name();
        match (self.checker, &self.found) {
            (Checker::Simulation { .. }, Some(found)) => {
                let seed = found.effort.saturating_sub(1);
                Simulation { seed, nodes: found.nodes, plant: Some(name) }.command(TRACE)
            }
            (Checker::Exploration, Some(_)) => format!("cargo xtask explore raft --plant {name}"),
            (Checker::Traces { .. }, Some(_)) => format!("cargo xtask validate --plant {name}"),
            (Checker::Leases { .. }, Some(_)) => format!("cargo xtask plant {name} --only leases"),
            (checker, None) => format!("cargo xtask plant {name} --only {}", kind(checker)),
        }
    }
}

fn kind(checker: Checker) -> &'static str {
    match checker {
        Checker::Simulation { .. } => "simulation",
        Checker::Leases { .. } => "leases",
        Checker::Exploration => "exploration",
        Checker::Traces { .. } => "traces",
    }
}

pub(crate) fn run(args: &Args) -> Result<Verdict> {
    let (entries, faults) = chosen(args)?;
    let is_wanted = |kind| args.only.as_deref().is_none_or(|only| only == kind);
    let mut bad = 0;
    let mut rows = 0;
    println!(
        "{:<28} {:<10} {:<12} {:>9} {:>8}  found (planted against)",
        "fault", "scenario", "checker", "effort", "seconds"
    );
    for entry in entries {
        for checker in entry.checkers.iter().copied().filter(|it| is_wanted(kind(*it))) {
            let row = check(entry, checker, args.seeds)?;
            print(&row);
            rows += 1;
            bad += usize::from(!row.is_good());
        }
    }
    for fault in faults.into_iter().filter(|_| is_wanted(RULE)) {
        let counterexample = check_rule(fault);
        rows += 1;
        bad += usize::from(counterexample.is_none());
        if let Some(text) = counterexample.filter(|_| args.name.is_some()) {
            println!("{}\n{text}", fault.about());
        }
    }
    ensure!(rows > 0, "this kind of checker cannot find this fault");
    println!("{} of {rows} found as expected", rows - bad);
    println!("effort: number of seeds, or of states in an exploration");
    println!(
        "Faults of stores, networks and clocks are tested by: cargo xtask check storage transport clock"
    );
    Ok(verdict(bad == 0))
}

/// The faults to test: those of Raft, and those of `synod-membership`.
fn chosen(args: &Args) -> Result<(Vec<&'static Entry>, Vec<Fault>)> {
    let Some(name) = &args.name else { return Ok((ENTRIES.iter().collect(), Fault::ALL.to_vec())) };
    let entry = Plant::from_name(name).and_then(entry);
    let fault = Fault::from_name(name);
    let names = ENTRIES.iter().map(|entry| entry.plant.name()).chain(Fault::ALL.iter().map(|it| it.name()));
    if entry.is_none() && fault.is_none() {
        bail!("no fault is called {name}; there are: {}", names.collect::<Vec<_>>().join(", "));
    }
    Ok((entry.into_iter().collect(), fault.into_iter().collect()))
}

fn check(entry: &'static Entry, checker: Checker, most: Option<u64>) -> Result<Row> {
    let begun = Instant::now();
    let at_most = |seeds: u64| most.map_or(seeds, |most| most.min(seeds));
    let found = match (checker, entry.plant) {
        (Checker::Simulation { seeds, clusters }, plant) => {
            // Some faults are so rare that only the recorded seed shows them in a reasonable time.
            let seeds = if entry.seed >= seeds { entry.seed..entry.seed + 1 } else { 0..at_most(seeds) };
            simulate(plant, seeds, clusters)?
        }
        // Only simulations have a driver.
        (_, Plant::Driver(_)) => None,
        (Checker::Leases { seeds }, Plant::Core(fault)) => {
            first_seed(at_most(seeds), entry.breaks, |seed| {
                stale_read(seed, Some(fault)).map_err(anyhow::Error::msg)
            })?
        }
        (Checker::Exploration, Plant::Core(fault)) => {
            let explored = explore(&setup_for(fault), cores::count(), |_| {})?;
            explored.found().map(|(length, violation)| Finding {
                effort: explored.report.states,
                nodes: 0,
                invariant: violation.invariant,
                text: format!("{length} steps: {}", violation.text),
            })
        }
        (Checker::Traces { seeds }, Plant::Core(fault)) => {
            let module = specification()?;
            first_seed(at_most(seeds), REJECTED, |seed| Ok(rejected(&module, fault, seed)?))?
        }
    };
    Ok(Row { entry, checker, found, seconds: begun.elapsed().as_secs_f64() })
}

/// Runs the rule that the fault should break, and returns its counterexample.
fn check_rule(fault: Fault) -> Option<String> {
    let begun = Instant::now();
    let found = find(fault);
    let (scenario, rule) = fault.breaks().split_once(": ").unwrap_or(("", fault.breaks()));
    let verdict = if found.is_some() { rule.to_owned() } else { format!("NOT FOUND ({rule})") };
    print_line(fault.name(), scenario, RULE, "-", begun.elapsed().as_secs_f64(), &verdict);
    found
}

fn print_line(name: &str, scenario: &str, kind: &str, effort: &str, seconds: f64, verdict: &str) {
    println!("{name:<28} {scenario:<10} {kind:<12} {effort:>9} {seconds:>8.1}  {verdict}");
}

fn print(row: &Row) {
    let Row { entry, found, seconds, .. } = row;
    let (name, scenario, kind) = (entry.plant.name(), entry.scenario, kind(row.checker));
    let effort = found.as_ref().map_or_else(|| "-".to_owned(), |found| found.effort.to_string());
    let verdict = match found {
        None => format!("NOT FOUND ({})", entry.breaks),
        Some(found) if found.invariant == REJECTED => format!("rejected by {REJECTED}"),
        Some(found) if is_same(found.invariant, entry.breaks) => found.invariant.to_owned(),
        Some(found) if row.is_good() => format!("{} ({}: {})", found.invariant, entry.breaks, entry.because),
        Some(found) => format!("NOT AS EXPECTED: {} ({}): {}", found.invariant, entry.breaks, found.text),
    };
    print_line(name, scenario, kind, &effort, *seconds, &verdict);
    if !row.is_good() {
        println!("    to repeat: {}", row.again());
    }
}

/// Finds the first seed for which `check` says how it breaks this invariant.
fn first_seed(
    seeds: u64,
    invariant: &'static str,
    check: impl Fn(u64) -> Result<Option<String>>,
) -> Result<Option<Finding>> {
    for seed in 0..seeds {
        if let Some(text) = check(seed)? {
            return Ok(Some(Finding { effort: seed + 1, nodes: 0, invariant, text }));
        }
    }
    Ok(None)
}

/// Finds the lowest seed that violates an invariant, regardless of the order in which threads finish.
fn simulate(plant: Plant, seeds: Range<u64>, clusters: &[u64]) -> Result<Option<Finding>> {
    let run = |seed| {
        Ok(clusters.iter().find_map(|&nodes| {
            let broken = synod_verify::raft::simulate(seed, nodes, Some(plant)).0.violation?;
            Some(Finding { effort: seed + 1, nodes, invariant: broken.invariant, text: broken.text })
        }))
    };
    let mut found = Vec::new();
    cores::run_seeds(seeds, run, |_, finding| {
        found.extend(finding);
        found.is_empty()
    })?;
    Ok(found.into_iter().min())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(invariant: Option<&'static str>) -> Row {
        let entry = super::entry(Plant::from_name("ack-before-sync").expect("there")).expect("listed");
        let found =
            invariant.map(|invariant| Finding { effort: 7, nodes: 3, invariant, text: String::new() });
        Row { entry, checker: Checker::Simulation { seeds: 10, clusters: &[3] }, found, seconds: 0.0 }
    }

    #[test]
    fn only_the_expected_violation_counts() {
        assert!(row(Some("committed is durable")).is_good());
        assert!(!row(Some("liveness")).is_good());
        assert!(!row(None).is_good());
        assert!(row(Some("x")).again().contains("--seed 6 --nodes 3 --plant ack-before-sync"));
    }

    #[test]
    fn the_lowest_seed_is_reported() {
        let plant = Plant::from_name("skips-entries").expect("there");
        let found = simulate(plant, 0..20, &[5, 3]).expect("it runs").expect("found");
        let again = simulate(plant, 0..found.effort, &[5, 3]).expect("it runs").expect("found");
        assert_eq!(again, found);
        assert_eq!(found.invariant, "applied-in-order");
    }

    #[test]
    fn a_fault_that_is_not_found_is_a_failure() {
        let args = |name: Option<&str>, only: &str| Args {
            name: name.map(str::to_owned),
            all: name.is_none(),
            only: Some(only.to_owned()),
            seeds: Some(3),
        };
        assert_eq!(run(&args(Some("forget-vote"), "simulation")).expect("it runs"), Verdict::Broken);
        assert_eq!(run(&args(Some("lying-disks"), "simulation")).expect("it runs"), Verdict::Holds);
        assert!(run(&args(Some("lying-disks"), "exploration")).is_err());
        assert!(run(&args(Some("none such"), "simulation")).is_err());
        assert_eq!(run(&args(Some("new-half-commits"), "rule")).expect("it runs"), Verdict::Holds);
        assert!(run(&args(Some("new-half-commits"), "simulation")).is_err());
    }
}
