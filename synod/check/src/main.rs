//! `cargo xtask sim node`.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::Parser;
use indicatif::ProgressBar;
use synod_node_check::{Fault, find, run};

/// Simulates real nodes under crashes, partitions, and lost, damaged and full disks.
#[derive(Parser)]
#[command(name = "cargo xtask sim node")]
struct Flags {
    /// How many seeds to run.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// Run only this seed, and print what the nodes log.
    #[arg(long, conflicts_with_all = ["seeds", "faults"])]
    seed: Option<u64>,
    /// Plant each fault in turn, and show the first seed that reveals it.
    #[arg(long)]
    faults: bool,
    /// Plant only the faults with these names.
    #[arg(long, requires = "faults", value_delimiter = ',', value_parser = fault)]
    only: Vec<Fault>,
}

fn fault(name: &str) -> Result<Fault, &'static str> {
    Fault::ALL.iter().copied().find(|fault| fault.name() == name).ok_or("src/fault.rs has no such fault")
}

fn main() -> ExitCode {
    let flags = Flags::parse();
    let holds = match flags.seed {
        Some(seed) => {
            tracing_subscriber::fmt().without_time().with_max_level(tracing::Level::DEBUG).init();
            run(seed, None)
                .inspect(|report| println!("{report:#?}"))
                .inspect_err(|violation| println!("{violation}"))
                .is_ok()
        }
        None if !flags.only.is_empty() => plant(&flags.only, flags.seeds),
        None if flags.faults => plant(Fault::ALL, flags.seeds),
        None => sweep(flags.seeds),
    };
    if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE }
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

fn sweep(seeds: u64) -> bool {
    let (next, progress) = (AtomicU64::new(0), ProgressBar::new(seeds));
    let totals = Mutex::new(BTreeMap::from([("violations", 0)]));
    let work = || {
        for seed in
            std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|seed| *seed < seeds)
        {
            let counters = run(seed, None).map_or_else(
                |violation| {
                    progress.suspend(|| {
                        println!("{violation}; repeat it with: cargo xtask sim node --seed {seed}");
                    });
                    BTreeMap::from([("violations", 1)])
                },
                |report| report.counters,
            );
            let mut totals = totals.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
            counters.into_iter().for_each(|(name, count)| *totals.entry(name).or_default() += count);
            progress.inc(1);
        }
    };
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    progress.finish_and_clear();
    let totals = totals.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    println!("{seeds:>10}  runs");
    totals.iter().for_each(|(name, count)| println!("{count:>10}  {name}"));
    totals.get("violations") == Some(&0)
}
