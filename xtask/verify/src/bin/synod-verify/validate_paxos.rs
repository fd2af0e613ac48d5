//! `cargo xtask validate --protocol paxos`: checks every step of simulated runs of Multi-Paxos against `paxos/spec/Log.tla`.

use std::fs::File;
use std::io::BufWriter;
use std::ops::Range;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use synod_verify::paxos::Fault;
use synod_verify::paxos::log_cluster::{Counts, simulate_traced};
use synod_verify::paxos::refine::{Module, simulated};
use synod_verify::raft::refine::{RunError, TraceError};
use xtask::Verdict;

const COMMAND: &str = "cargo xtask validate --protocol paxos";

pub(crate) fn run(seeds: Range<u64>, plant: Option<&str>) -> Result<Verdict> {
    ensure!(!seeds.is_empty(), "--seeds must not be zero");
    let module = Module::read()?;
    match plant {
        Some(name) => planted(&module, seeds, name),
        None => Ok(without_fault(&module, seeds)),
    }
}

/// Saves the trace of the run with this seed.
pub(crate) fn record(seed: u64, path: &Path) -> Result<Verdict> {
    let outcome = File::create(path).and_then(|file| simulate_traced(seed, Box::new(BufWriter::new(file))));
    let outcome = outcome.with_context(|| format!("cannot write {}", path.display()))?;
    println!("the trace of seed {seed} is in {}", path.display());
    let Some(violation) = outcome.violation else { return Ok(Verdict::Holds) };
    println!("seed {seed}: {violation}");
    Ok(Verdict::Broken)
}

/// Runs simulations, which must all conform to the specification.
fn without_fault(module: &Module, seeds: Range<u64>) -> Verdict {
    let (begun, runs, mut seen) = (Instant::now(), seeds.end - seeds.start, Counts::new());
    for seed in seeds {
        match simulated(module, seed, None) {
            Ok(counts) => {
                counts.into_iter().for_each(|(event, count)| *seen.entry(event).or_default() += count);
            }
            Err(error) => {
                println!("seed {seed}: {error}\nto repeat: {COMMAND} --from {seed} --seeds 1");
                return Verdict::Broken;
            }
        }
    }
    println!("{runs} simulations conform to the specification, {:.1} s", begun.elapsed().as_secs_f64());
    seen.iter().for_each(|(event, count)| println!("{count:>12}  {event}"));
    Verdict::Holds
}

/// Plants a fault, and expects that the specification rejects a run. A run that fails for another reason doesn't count.
fn planted(module: &Module, seeds: Range<u64>, name: &str) -> Result<Verdict> {
    let Some(fault) = Fault::from_name(name) else { bail!("no fault of Paxos is called {name}") };
    let (from, runs) = (seeds.start, seeds.end - seeds.start);
    for seed in seeds {
        match simulated(module, seed, Some(fault)) {
            Ok(_) => {}
            Err(TraceError::Run(why @ RunError::Refused { .. })) => {
                println!("{name}: rejected at seed {seed}: {why}");
                println!("to repeat: {COMMAND} --plant {name} --from {seed} --seeds 1");
                return Ok(Verdict::Holds);
            }
            Err(TraceError::Run(why @ RunError::Unfit { .. })) => {
                println!("{name}: seed {seed} fails before the specification rejects a step: {why}");
            }
            Err(error) => return Err(error.into()),
        }
    }
    println!(
        "{name}: NOT REJECTED in {runs} runs; to repeat: {COMMAND} --plant {name} --from {from} --seeds {runs}"
    );
    Ok(Verdict::Broken)
}
