//! `cargo xtask sim`: simulates a protocol with many seeds, and checks its invariants after every step.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use indicatif::ProgressBar;
use synod_verify::coverage::{Counts, add_counts};
use synod_verify::raft::coverage::EVENTS;
use synod_verify::raft::registry::Plant;
use synod_verify::raft::{CHURN, REPEATS, churn, managed};

use xtask::Verdict;

use crate::pages::{Simulation, TRACE, nodes_option};
use crate::report::{print_counts, progress, verdict};
use crate::{cores, sim_seeds, sim_unreliable};

#[derive(clap::Parser, Clone, Debug)]
pub(crate) struct Args {
    /// The protocol.
    #[arg(value_parser = ["raft", "lease", "paxos"])]
    protocol: String,
    /// Number of seeds for each cluster size.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// The cluster sizes; 0 is a cluster whose members change, `churn` one whose voters change all the time, and `repeats` one whose network
    /// repeats messages. --trace, and --html with --seed, only use the first one.
    #[arg(long, value_delimiter = ',', default_value = "3,5,0,churn,repeats", value_parser = parse_nodes)]
    nodes: Vec<u64>,
    /// Plant a fault, and stop at the first seed that finds it. `all` tests every fault. An unknown name lists all names.
    #[arg(long, value_name = "NAME")]
    plant: Option<String>,
    /// Only run this seed.
    #[arg(long, conflicts_with_all = ["seeds", "from"])]
    seed: Option<u64>,
    /// Save a trace of everything that happens, as JSON lines. For Multi-Paxos, use `validate --protocol paxos --record`.
    #[arg(long, value_name = "FILE", requires = "seed")]
    trace: Option<PathBuf>,
    /// Save an interactive page of the run with --seed, or of the first run that finds the planted fault.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Measure the time to commit and to catch up while a tenth of all messages is lost, and fail if it exceeds its bound. For Raft and Paxos.
    #[arg(long, conflicts_with_all = ["nodes", "trace", "html"])]
    unreliable: bool,
}

fn parse_nodes(word: &str) -> Result<u64, &'static str> {
    match word {
        "churn" => Ok(CHURN),
        "repeats" => Ok(REPEATS),
        _ => word.parse().ok().filter(|nodes| *nodes <= 7).ok_or("must be from 0 to 7, `churn` or `repeats`"),
    }
}

impl Args {
    /// The cluster sizes to run. A single trace or page uses only the first one.
    fn sizes(&self) -> &[u64] {
        let one = self.seed.is_some() && (self.trace.is_some() || self.html.is_some());
        let most = if one { 1 } else { self.nodes.len() };
        self.nodes.get(..most).unwrap_or_default()
    }

    fn range(&self) -> Range<u64> {
        match self.seed {
            Some(seed) => seed..seed.saturating_add(1),
            None => self.from..self.from.saturating_add(self.seeds),
        }
    }
}

/// Runs a simulation, and perhaps saves its trace.
type Runner = fn(&Simulation<'_>, Option<&Path>) -> Result<Sum>;

/// Simulates Raft.
fn raft(simulation: &Simulation<'_>, trace: Option<&Path>) -> Result<Sum> {
    let plant = simulation.plant()?;
    let (outcome, coverage) = match trace {
        None => synod_verify::raft::simulate(simulation.seed, simulation.nodes, plant),
        Some(path) => {
            let file =
                std::fs::File::create(path).with_context(|| format!("cannot write {}", path.display()))?;
            let out = Box::new(std::io::BufWriter::new(file));
            synod_verify::raft::simulate_traced(simulation.seed, simulation.nodes, plant, out)?
        }
    };
    Ok(Sum {
        simulations: 1,
        steps: outcome.steps,
        faults: outcome.counts,
        seen: coverage.counts(),
        found: outcome.violation.map(|violation| (simulation.seed, simulation.nodes, violation.to_string())),
    })
}

/// The result of one simulation or of many.
#[derive(Debug, Default)]
struct Sum {
    simulations: u64,
    steps: u64,
    faults: Counts,
    /// The number of simulations in which each important event happened.
    seen: Counts,
    /// The violation with the lowest seed and number of nodes, regardless of the order in which threads finish.
    found: Option<(u64, u64, String)>,
}

impl Sum {
    fn add(&mut self, other: Self) {
        self.simulations += other.simulations;
        self.steps += other.steps;
        add_counts(&mut self.faults, other.faults);
        add_counts(&mut self.seen, other.seen);
        self.found = self.found.take().into_iter().chain(other.found).min();
    }
}

pub(crate) fn run(args: &Args) -> Result<Verdict> {
    ensure!(!args.range().is_empty(), "--seeds must not be zero");
    if args.unreliable {
        return sim_unreliable::run(&args.protocol, args.range(), args.plant.as_deref());
    }
    if args.protocol == "lease" {
        return sim_seeds::run(synod_verify::lease::simulate, args.range(), args.plant.as_deref());
    }
    if args.protocol == "paxos" {
        ensure!(
            args.trace.is_none(),
            "these simulations record no trace; use `validate --protocol paxos --record FILE`"
        );
        return sim_seeds::run(synod_verify::paxos::simulate_all, args.range(), args.plant.as_deref());
    }
    ensure!(args.trace.is_none() || args.seed.is_some(), "--trace needs --seed");
    if args.html.is_some() {
        let one = args.seed.is_some();
        let planted = args.plant.as_deref().is_some_and(|plant| plant != "all");
        ensure!(one || planted, "--html needs --seed, or --plant with the name of a fault");
    }
    let plants: Vec<_> = Plant::all().map(Plant::name).collect();
    match args.plant.as_deref() {
        None => {
            let has_changes = args.nodes.contains(&0);
            let changes = managed::EVENTS.iter().filter(|_| has_changes);
            let changes = changes.chain(churn::EVENTS.iter().filter(|_| args.nodes.contains(&CHURN)));
            without_fault(args, raft, &EVENTS.iter().chain(changes).copied().collect::<Vec<_>>())
        }
        Some("all") => all_plants(args, &plants, raft),
        Some(name) => {
            ensure!(plants.contains(&name), "no fault is called {name}; there are: {}", plants.join(", "));
            all_plants(args, &[name], raft)
        }
    }
}

/// With at least this many simulations, every important event must have happened.
const ENOUGH: u64 = 200;

/// Runs the correct protocol. No seed may violate an invariant, and all important events must have happened.
fn without_fault(args: &Args, runner: Runner, important: &[&'static str]) -> Result<Verdict> {
    let begun = Instant::now();
    let sum = simulate(args, None, runner)?;
    let seconds = begun.elapsed().as_secs_f64();
    #[expect(clippy::cast_precision_loss, reason = "for people to read")]
    let rate = sum.simulations as f64 / seconds.max(1e-9);
    println!(
        "{} simulations, {} steps, {seconds:.1} s, {rate:.0} simulations per second",
        sum.simulations, sum.steps
    );
    print_counts(&sum.faults);
    let unseen = coverage(&sum, important);
    let Some((seed, nodes, violation)) = sum.found else {
        println!("no violation");
        if let (Some(seed), Some(nodes), Some(html)) = (args.seed, args.sizes().first(), &args.html) {
            Simulation { seed, nodes: *nodes, plant: None }.draw(Some(html))?;
        }
        if sum.simulations >= ENOUGH && !unseen.is_empty() {
            println!(
                "But these simulations prove little, because these events never happened: {}",
                unseen.join(", ")
            );
            return Ok(Verdict::Broken);
        }
        return Ok(Verdict::Holds);
    };
    let simulation = Simulation { seed, nodes, plant: None };
    println!(
        "Violation at seed {seed} with {} nodes: {violation}. To repeat it: {}",
        nodes_option(nodes),
        simulation.command(TRACE)
    );
    simulation.draw(args.html.as_deref())?;
    Ok(Verdict::Broken)
}

/// Prints how often each important event happened, and returns those that never did.
fn coverage(sum: &Sum, important: &[&'static str]) -> Vec<&'static str> {
    println!("share of simulations with each event:");
    for what in important {
        let count = sum.seen.get(what).copied().unwrap_or(0);
        #[expect(clippy::cast_precision_loss, reason = "for people to read")]
        let share = 100.0 * count as f64 / sum.simulations.max(1) as f64;
        println!("{share:>10.2} %  {what}");
    }
    important.iter().copied().filter(|what| !sum.seen.contains_key(what)).collect()
}

/// Plants each fault, which must be found.
fn all_plants(args: &Args, names: &[&str], runner: Runner) -> Result<Verdict> {
    let mut missed = 0usize;
    for name in names {
        missed += usize::from(!plant(args, name, runner)?);
    }
    println!("{} of {} planted faults found", names.len() - missed, names.len());
    Ok(verdict(missed == 0))
}

/// Whether a seed finds the fault.
fn plant(args: &Args, name: &str, runner: Runner) -> Result<bool> {
    let sum = simulate(args, Some(name), runner)?;
    let Some((seed, nodes, violation)) = sum.found else {
        println!(
            "{name}: NOT FOUND in {} simulations. To repeat: cargo xtask sim raft --plant {name}",
            sum.simulations
        );
        return Ok(false);
    };
    let simulation = Simulation { seed, nodes, plant: Some(name) };
    let seeds = seed - args.range().start + 1;
    println!(
        "{name}: found after {seeds} seeds, {} nodes: {violation}. To repeat it: {}",
        nodes_option(nodes),
        simulation.command(TRACE)
    );
    if args.html.is_some() {
        simulation.draw(args.html.as_deref())?;
    }
    Ok(true)
}

/// Runs simulations on all cores. With a planted fault, it stops after the lowest seed that finds it.
fn simulate(args: &Args, plant: Option<&str>, runner: Runner) -> Result<Sum> {
    let range = args.range();
    let bar = progress(ProgressBar::new(range.end - range.start), "{wide_bar} {pos}/{len} seeds {eta}")?;
    let trace = args.trace.as_deref();
    let option = trace.map_or(TRACE.to_owned(), |path| format!("--trace {}", path.display()));
    let run = |seed, nodes| {
        let simulation = Simulation { seed, nodes, plant };
        runner(&simulation, trace).with_context(|| format!("cannot run: {}", simulation.command(&option)))
    };
    let run_sizes = |seed| args.sizes().iter().map(|nodes| run(seed, *nodes)).collect();
    let mut sum = Sum::default();
    cores::run_seeds(range, run_sizes, |_, results: Vec<Sum>| {
        results.into_iter().for_each(|result| sum.add(result));
        bar.inc(1);
        plant.is_none() || sum.found.is_none()
    })?;
    bar.finish_and_clear();
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    fn args(line: &str) -> Result<Args, clap::Error> {
        Args::try_parse_from(std::iter::once("sim").chain(line.split(' ')))
    }

    fn toy(simulation: &Simulation<'_>, _: Option<&Path>) -> Result<Sum> {
        let Simulation { seed, nodes, plant } = *simulation;
        let found = (plant.is_some() && seed >= 7).then(|| (seed, nodes, format!("broken at {seed}")));
        let seen = (seed == 3).then_some(("rare", 1)).into_iter().collect();
        Ok(Sum { simulations: 1, steps: 10, faults: Counts::from([("lost", 2)]), seen, found })
    }

    #[test]
    fn many_simulations_without_an_important_event_prove_nothing() {
        let many = args("raft --nodes 3,5 --seeds 100").expect("good");
        assert_eq!(without_fault(&many, toy, &["rare"]).expect("it runs"), Verdict::Holds);
        assert_eq!(without_fault(&many, toy, &["rare", "never"]).expect("it runs"), Verdict::Broken);
        let few = args("raft --nodes 3,5 --seeds 99").expect("good");
        assert_eq!(without_fault(&few, toy, &["rare", "never"]).expect("it runs"), Verdict::Holds);
    }

    #[test]
    fn every_seed_runs_at_every_cluster_size() {
        let sum = simulate(&args("raft --nodes 3,5 --seeds 20").expect("good"), None, toy).expect("it runs");
        assert_eq!((sum.simulations, sum.steps, sum.faults.get("lost")), (40, 400, Some(&80)));
        assert_eq!(sum.found, None);
    }

    #[test]
    fn the_lowest_seed_is_reported_and_can_be_repeated() {
        let many = args("raft --nodes 3,5 --seeds 1000 --from 3").expect("good");
        let sum = simulate(&many, Some("toy"), toy).expect("it runs");
        assert_eq!(sum.found, Some((7, 3, "broken at 7".to_owned())));
        assert!(sum.simulations < 2000);
        let simulation = Simulation { seed: 7, nodes: 3, plant: Some("toy") };
        let again = simulation.command(TRACE);
        let again = args(again.strip_prefix("cargo xtask sim ").expect("a command")).expect("it is valid");
        assert_eq!((again.seed, again.nodes, again.plant.as_deref()), (Some(7), vec![3], Some("toy")));
    }

    #[test]
    fn a_fault_that_no_seed_finds_is_a_failure() {
        let few = args("raft --seeds 5").expect("good");
        assert_eq!(all_plants(&few, &["toy"], toy).expect("it runs"), Verdict::Broken);
        let many = args("raft --seeds 50").expect("good");
        assert_eq!(all_plants(&many, &["toy"], toy).expect("it runs"), Verdict::Holds);
    }

    #[test]
    fn pages_show_a_seed_or_the_run_that_finds_a_planted_fault() {
        let folder = tempfile::tempdir().expect("a folder");
        let draw = |name: &str, line: &str| {
            let path = folder.path().join(name);
            let args = args(&format!("raft {line} --html {}", path.display())).expect("good");
            assert_eq!(run(&args).expect("it runs"), Verdict::Holds);
            std::fs::read_to_string(path).expect("a page")
        };
        let correct = draw("correct.html", "--seed 7");
        assert!(correct.contains("Seed 7: 3 Raft nodes") && correct.contains(r#""violation":null"#));
        let planted = draw("planted.html", "--plant read-without-quorum --seeds 100");
        let sentences = [
            "A fault was planted on purpose",
            "A linearizable read must see",
            "The red line marks the violation",
        ];
        assert!(sentences.iter().all(|sentence| planted.contains(sentence)));
        assert!(planted.contains(r#""violation":["#));
    }

    #[test]
    fn contradictory_options_are_rejected() {
        assert!(args("zab").is_err());
        assert!(args("raft --unreliable --nodes 3").is_err());
        assert!(run(&args("lease --unreliable").expect("parses")).is_err());
        assert!(args("raft --nodes 8").is_err());
        assert!(args("raft --seed 1 --seeds 5").is_err());
        assert!(args("raft --trace x.ndjson").is_err());
        // clap ignores a required option that conflicts with another one.
        assert!(run(&args("raft --seeds 3 --trace x.ndjson").expect("parses")).is_err());
        assert!(run(&args("raft --seeds 0").expect("parses")).is_err());
    }
}
