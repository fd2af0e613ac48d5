//! `cargo xtask sim node`.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};

use clap::Parser;
use indicatif::ProgressBar;
use synod_node_check::{Fault, Report, find, needs_groups, run, run_groups};
use tokio::time::Instant;
use tracing_subscriber::fmt::format::Writer;

/// Simulates real nodes under crashes, partitions, and lost, damaged and full disks.
#[derive(Parser)]
#[command(name = "cargo xtask sim node")]
struct Flags {
    /// Simulate many groups, which are created, moved and deleted. With --faults: plant only their faults.
    #[arg(long)]
    groups: bool,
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
    fn run(&self, seed: u64) -> Result<Report, String> {
        if self.groups { run_groups(seed, None) } else { run(seed, None) }
    }
}

fn fault(name: &str) -> Result<Fault, &'static str> {
    Fault::ALL.iter().copied().find(|fault| fault.name() == name).ok_or("src/fault.rs has no such fault")
}

fn main() -> ExitCode {
    let flags = Flags::parse();
    let holds = match flags.seed {
        Some(seed) => {
            let timer: fn(&mut Writer<'_>) -> std::fmt::Result = simulated_time;
            tracing_subscriber::fmt().with_timer(timer).with_max_level(tracing::Level::DEBUG).init();
            flags
                .run(seed)
                .inspect(|report| println!("{report:#?}"))
                .inspect_err(|violation| println!("{violation}"))
                .is_ok()
        }
        None if !flags.only.is_empty() => plant(&flags.only, flags.seeds),
        None if flags.faults => {
            let faults = Fault::ALL.iter().copied().filter(|fault| !flags.groups || needs_groups(*fault));
            plant(&faults.collect::<Vec<_>>(), flags.seeds)
        }
        None => sweep(&flags),
    };
    if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// The seconds since the first message.
fn simulated_time(out: &mut Writer<'_>) -> std::fmt::Result {
    static ORIGIN: OnceLock<Instant> = OnceLock::new();
    write!(out, "{:7.3}", ORIGIN.get_or_init(Instant::now).elapsed().as_secs_f64())
}

fn plant(faults: &[Fault], seeds: u64) -> bool {
    let is_found = |fault: &&Fault| {
        let found = find(**fault, 0..seeds);
        let text = found
            .as_ref()
            .map_or("NOT FOUND".to_owned(), |(seed, violation)| format!("seed {seed}: {violation}"));
        println!("{:26} {text}", fault.name());
        found.is_some()
    };
    let found = faults.iter().filter(is_found).count();
    println!("{found} of {} planted faults were found", faults.len());
    found == faults.len()
}

fn sweep(flags: &Flags) -> bool {
    let (seeds, mode) = (flags.seeds, if flags.groups { " --groups" } else { "" });
    let (next, progress) = (AtomicU64::new(flags.from), ProgressBar::new(seeds));
    let totals = Mutex::new(BTreeMap::from([("violations", 0)]));
    let work = || {
        for seed in std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed))
            .take_while(|seed| *seed < flags.from.saturating_add(seeds))
        {
            let counters = flags.run(seed).map_or_else(
                |violation| {
                    progress.suspend(|| {
                        println!("{violation}; repeat it with: cargo xtask sim node{mode} --seed {seed}");
                    });
                    BTreeMap::from([("violations", 1)])
                },
                |report| report.counters,
            );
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
