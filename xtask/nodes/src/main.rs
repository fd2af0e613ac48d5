//! `cargo xtask sim node`.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::process::ExitCode;
use std::sync::{Mutex, OnceLock};

use clap::Parser;
use indicatif::ProgressBar;
use synod_node_check::{Fault, Simulation, find};
use tokio::time::Instant;
use tracing_subscriber::fmt::format::Writer;

/// Simulates real nodes under crashes, partitions, and lost, damaged and full disks.
#[derive(Parser)]
#[command(name = "cargo xtask sim node")]
struct Flags {
    /// Simulate many groups, which are created, moved and deleted. With --faults: plant only their faults.
    #[arg(long)]
    groups: bool,
    /// Simulate timers, failing databases and wrong wall clocks. With --faults: plant only their faults.
    #[arg(long, conflicts_with_all = ["groups", "only"])]
    timers: bool,
    /// Simulate an operator who makes mistakes. With --faults: plant only the faults that this reveals.
    #[arg(long, conflicts_with_all = ["groups", "timers"])]
    mistakes: bool,
    /// Simulate databases that are their own snapshots, and power failures. With --faults: plant only their faults.
    #[arg(long, conflicts_with_all = ["groups", "timers", "mistakes"])]
    markers: bool,
    /// Simulate an emptied, restored or recovered member beside failing links. With --faults: plant only the faults that this reveals.
    #[arg(long, conflicts_with_all = ["groups", "timers", "mistakes", "markers"])]
    rivalry: bool,
    /// How many threads run seeds. Default: one for each core.
    #[arg(long)]
    jobs: Option<NonZero<usize>>,
    /// How many seeds to run.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// The first of them.
    #[arg(long, default_value_t = 0, conflicts_with = "faults")]
    from: u64,
    /// Run only this seed, and print what the nodes log.
    #[arg(long, conflicts_with_all = ["seeds", "from", "faults"])]
    seed: Option<u64>,
    /// Plant each fault in turn, and show the first seed that reveals it.
    #[arg(long)]
    faults: bool,
    /// Plant only the faults with these names.
    #[arg(long, requires = "faults", value_delimiter = ',', value_parser = fault)]
    only: Vec<Fault>,
}

impl Flags {
    /// The chosen simulation, and the flag that selects it.
    fn simulation(&self) -> (Simulation, &'static str) {
        match (self.groups, self.timers) {
            (true, _) => (Simulation::Groups, " --groups"),
            (_, true) => (Simulation::Timers, " --timers"),
            _ if self.mistakes => (Simulation::Mistakes, " --mistakes"),
            _ if self.rivalry => (Simulation::Rivalry, " --rivalry"),
            _ if self.markers => (Simulation::Markers, " --markers"),
            _ => (Simulation::Plain, ""),
        }
    }
}

fn fault(name: &str) -> Result<Fault, &'static str> {
    Fault::from_name(name).ok_or("src/fault.rs has no such fault")
}

fn main() -> ExitCode {
    let flags = Flags::parse();
    let holds = match flags.seed {
        Some(seed) => {
            let timer: fn(&mut Writer<'_>) -> std::fmt::Result = simulated_time;
            tracing_subscriber::fmt().with_timer(timer).with_max_level(tracing::Level::DEBUG).init();
            let (simulation, _) = flags.simulation();
            let outcome = simulation.run(seed).inspect(|report| println!("{report:#?}"));
            outcome.inspect_err(|violation| println!("{violation}")).is_ok()
        }
        None if flags.faults => plant(&flags),
        None => sweep(&flags),
    };
    if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// The seconds since the first message.
fn simulated_time(out: &mut Writer<'_>) -> std::fmt::Result {
    static ORIGIN: OnceLock<Instant> = OnceLock::new();
    write!(out, "{:7.3}", ORIGIN.get_or_init(Instant::now).elapsed().as_secs_f64())
}

fn plant(flags: &Flags) -> bool {
    let (simulation, _) = flags.simulation();
    let is_chosen = |fault: &&Fault| match flags.only.is_empty() {
        true => simulation == Simulation::Plain || simulation == Simulation::revealing(**fault),
        false => flags.only.contains(fault),
    };
    let of_node = Fault::ALL.iter().filter(is_chosen).map(|it| (it.name(), find(*it, 0..flags.seeds)));
    let of_service = [Simulation::Timers, Simulation::Markers]
        .into_iter()
        .filter(|it| [Simulation::Plain, *it].contains(&simulation) && flags.only.is_empty())
        .flat_map(|it| it.service_faults().iter().map(move |fault| (it, *fault)))
        .map(|(it, fault)| (fault.name(), it.find_in_service(fault, 0..flags.seeds)));
    let (mut found, mut all) = (0, 0);
    for (name, outcome) in of_node.chain(of_service) {
        (found, all) = (found + usize::from(outcome.is_some()), all + 1);
        let text =
            outcome.map_or("NOT FOUND".to_owned(), |(seed, violation)| format!("seed {seed}: {violation}"));
        println!("{name:26} {text}");
    }
    println!("{found} of {all} planted faults were found");
    found == all
}

fn sweep(flags: &Flags) -> bool {
    let (seeds, (simulation, flag)) = (flags.seeds, flags.simulation());
    let (waiting, progress) =
        (Mutex::new(flags.from..flags.from.saturating_add(seeds)), ProgressBar::new(seeds));
    let totals = Mutex::new(BTreeMap::from([("violations", 0)]));
    let next = || waiting.lock().ok()?.next();
    let work = || {
        for seed in std::iter::from_fn(next) {
            let counters = match simulation.run(seed) {
                Ok(report) => report.counters,
                Err(violation) => {
                    let command = format!("cargo xtask sim node{flag} --seed {seed}");
                    progress.suspend(|| println!("{violation}; repeat it with: {command}"));
                    BTreeMap::from([("violations", 1)])
                }
            };
            let mut totals = totals.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
            counters.into_iter().for_each(|(name, count)| *totals.entry(name).or_default() += count);
            progress.inc(1);
            // A log file shows no progress bar.
            if progress.is_hidden() && progress.position() % 250 == 0 {
                eprintln!("{} of {seeds} runs after {} s", progress.position(), progress.elapsed().as_secs());
            }
        }
    };
    let threads = flags.jobs.or(std::thread::available_parallelism().ok()).map_or(1, usize::from);
    std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    progress.finish_and_clear();
    let totals = totals.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    println!("{seeds:>10}  runs");
    totals.iter().for_each(|(name, count)| println!("{count:>10}  {name}"));
    totals.get("violations") == Some(&0)
}
