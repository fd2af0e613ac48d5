//! `cargo xtask sim lease` and `cargo xtask sim paxos`: many seeds, and how often everything happened.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use synod_plant::PlantedFault;
use xtask::Verdict;

use crate::cores;

/// How many seeds a thread simulates before it asks for more.
const CHUNK: u64 = 20;
/// With at least this many seeds, everything must have happened.
const ENOUGH: u64 = 60;

/// Simulates seeds, perhaps with a fault. Returns how often everything happened, or a violation.
type Simulate<F> = fn(Range<u64>, Option<&F>) -> Outcome;
type Outcome = Result<BTreeMap<&'static str, u64>, String>;

pub(super) fn run<F: PlantedFault>(
    simulate: Simulate<F>,
    seeds: Range<u64>,
    plant: Option<&str>,
) -> Result<Verdict> {
    ensure!(!seeds.is_empty(), "--seeds must not be zero");
    let Some(name) = plant else { return without_fault(simulate, seeds) };
    let faults: Vec<&F> = F::ALL.iter().filter(|it| name == "all" || it.name() == name).collect();
    ensure!(!faults.is_empty(), "no fault is called {name}; `--plant all` lists them");
    let mut found = 0;
    for fault in &faults {
        match simulate_all(simulate, seeds.clone(), Some(fault))? {
            Err(violation) => {
                found += 1;
                println!("{}: found: {violation}", fault.name());
            }
            Ok(_) => println!("{}: not found: {}", fault.name(), fault.about().trim()),
        }
    }
    println!(
        "these simulations find {found} of {} planted faults; the tests of the package must find all",
        faults.len()
    );
    Ok(if found == 0 { Verdict::Broken } else { Verdict::Holds })
}

fn without_fault<F: PlantedFault>(simulate: Simulate<F>, seeds: Range<u64>) -> Result<Verdict> {
    let (begun, count) = (Instant::now(), seeds.end - seeds.start);
    match simulate_all(simulate, seeds, None)? {
        Ok(seen) => {
            println!("{count} simulations in {:.0} s, without a violation", begun.elapsed().as_secs_f64());
            seen.iter().for_each(|(event, count)| println!("{count:>12}  {event}"));
            let never: Vec<_> =
                seen.iter().filter(|(_, count)| **count == 0).map(|(event, _)| *event).collect();
            if count >= ENOUGH && !never.is_empty() {
                println!("This proves little, because these events never happened: {}", never.join(", "));
                return Ok(Verdict::Broken);
            }
            Ok(Verdict::Holds)
        }
        Err(violation) => {
            println!("violation: {violation}");
            Ok(Verdict::Broken)
        }
    }
}

/// Simulates all seeds on all cores.
fn simulate_all<F: PlantedFault>(
    simulate: Simulate<F>,
    seeds: Range<u64>,
    fault: Option<&F>,
) -> Result<Outcome> {
    let next = AtomicU64::new(seeds.start);
    let sum = Mutex::new(Ok(BTreeMap::new()));
    let work = || -> Result<()> {
        loop {
            let first = next.fetch_add(CHUNK, Ordering::Relaxed);
            if first >= seeds.end {
                return Ok(());
            }
            let outcome = simulate(first..seeds.end.min(first + CHUNK), fault);
            let mut sum = sum.lock().ok().context("another thread has panicked")?;
            match (&mut *sum, outcome) {
                (Ok(sum), Ok(seen)) => {
                    for (event, count) in seen {
                        *sum.entry(event).or_default() += count;
                    }
                }
                (_, Err(violation)) => {
                    *sum = Err(violation);
                    next.store(seeds.end, Ordering::Relaxed);
                }
                (Err(_), Ok(_)) => {}
            }
        }
    };
    cores::use_all(work)?;
    sum.into_inner().ok().context("a thread has panicked")
}
