//! `cargo xtask sim raft --unreliable`, and the same for Paxos: the time to commit and to catch up on a network that loses messages.

use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context as _, Result, bail, ensure};
use synod_verify::paxos::Fault;
use synod_verify::raft::unreliable::{Scenario, Times};
use xtask::Verdict;

use crate::cores;

pub(super) fn run(protocol: &str, seeds: Range<u64>, plant: Option<&str>) -> Result<Verdict> {
    ensure!(!seeds.is_empty(), "--seeds must not be zero");
    let fault = Fault::WaitForTimer;
    let simulate: fn(Scenario, u64) -> Result<Times, String> = match (protocol, plant) {
        ("raft", None) => synod_verify::raft::simulate_unreliable,
        ("paxos", None) => synod_verify::paxos::log_cluster::simulate_unreliable,
        ("paxos", Some(name)) if name == fault.name() => |scenario, seed| {
            Fault::WaitForTimer
                .during(|| synod_verify::paxos::log_cluster::simulate_unreliable(scenario, seed))
        },
        (_, None) => bail!("--unreliable needs the protocol raft or paxos"),
        (_, Some(_)) => bail!("the only fault for --unreliable is `paxos --plant {}`", fault.name()),
    };
    let mut has_failed = false;
    for scenario in Scenario::ALL {
        let (times, failures) = measure(seeds.clone(), scenario, simulate)?;
        print!("{scenario:?}: {} of {} seeds fail\n{times}", failures.len(), seeds.end - seeds.start);
        if let Some((seed, violation)) = failures.iter().min() {
            let plant = plant.map(|name| format!(" --plant {name}")).unwrap_or_default();
            println!(
                "{violation}. To repeat it: cargo xtask sim {protocol} --unreliable --seed {seed}{plant}"
            );
            has_failed = true;
        }
    }
    Ok(if has_failed == plant.is_some() { Verdict::Holds } else { Verdict::Broken })
}

/// Runs all seeds on all cores. Returns what they have measured, and the seeds that violate an invariant or a bound.
fn measure(
    seeds: Range<u64>,
    scenario: Scenario,
    simulate: fn(Scenario, u64) -> Result<Times, String>,
) -> Result<(Times, Vec<(u64, String)>)> {
    let (next, sum) = (AtomicU64::new(seeds.start), Mutex::new((Times::default(), Vec::new())));
    cores::use_all(|| {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return Ok(());
            }
            let measured = simulate(scenario, seed);
            let (all, failures) = &mut *sum.lock().ok().context("another thread has panicked")?;
            let result = measured.and_then(|times| {
                let result = times.check(scenario);
                all.extend(times);
                result
            });
            failures.extend(result.err().map(|violation| (seed, violation)));
        }
    })?;
    sum.into_inner().ok().context("a thread has panicked")
}
