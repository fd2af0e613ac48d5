//! `cargo xtask sim raft --unreliable`, and the same for Paxos: the time to commit and to catch up on a network that loses messages.

use std::ops::Range;

use anyhow::{Result, bail};
use synod_verify::paxos::Fault;
use synod_verify::raft::unreliable::{Scenario, Times};
use xtask::Verdict;

use crate::cores;
use crate::report::verdict;

pub(super) fn run(protocol: &str, seeds: Range<u64>, plant: Option<&str>) -> Result<Verdict> {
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
        let (mut times, mut failures) = (Times::default(), Vec::new());
        let run = |seed| Ok(simulate(scenario, seed));
        cores::run_seeds(seeds.clone(), run, |seed, measured| {
            let result = measured.and_then(|measured| {
                let result = measured.check(scenario);
                times.extend(measured);
                result
            });
            failures.extend(result.err().map(|violation| (seed, violation)));
            true
        })?;
        print!("{scenario:?}: {} of {} seeds fail\n{times}", failures.len(), seeds.end - seeds.start);
        if let Some((seed, violation)) = failures.iter().min() {
            let plant = plant.map_or_default(|name| format!(" --plant {name}"));
            println!(
                "{violation}. To repeat it: cargo xtask sim {protocol} --unreliable --seed {seed}{plant}"
            );
            has_failed = true;
        }
    }
    Ok(verdict(has_failed == plant.is_some()))
}
