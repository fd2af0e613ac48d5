//! `cargo xtask sim lease` and `cargo xtask sim paxos`: many seeds, and how often everything happened.

use std::ops::Range;
use std::time::Instant;

use anyhow::{Result, ensure};
use synod_plant::PlantedFault;
use synod_verify::coverage::{Counts, add_counts};
use xtask::Verdict;

use crate::cores;
use crate::report::print_counts;

/// How many seeds a thread simulates before it asks for more.
const CHUNK: u64 = 20;
/// With at least this many seeds, everything must have happened.
const ENOUGH: u64 = 60;

/// Simulates seeds, perhaps with a fault. Returns how often everything happened, or a violation.
type Simulate<F> = fn(Range<u64>, Option<&F>) -> Outcome;
type Outcome = Result<Counts, String>;

pub(super) fn run<F: PlantedFault>(
    simulate: Simulate<F>,
    seeds: Range<u64>,
    plant: Option<&str>,
) -> Result<Verdict> {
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
            print_counts(&seen);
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
    let (end, mut sum) = (seeds.end, Ok(Counts::new()));
    let run = |first| Ok(simulate(first..end.min(first + CHUNK), fault));
    cores::run_seeds(seeds.step_by(CHUNK.try_into()?), run, |_, outcome| {
        match (&mut sum, outcome) {
            (Ok(sum), Ok(seen)) => add_counts(sum, seen),
            (_, Err(violation)) => sum = Err(violation),
            (Err(_), Ok(_)) => {}
        }
        sum.is_ok()
    })?;
    Ok(sum)
}
