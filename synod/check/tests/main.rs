//! Simulated nodes pass, and every planted fault is found.

use std::collections::BTreeMap;

use synod_node_check::{Fault, episodes, find, group_episodes, run, run_groups};

#[test]
fn real_nodes_survive_every_kind_of_episode() {
    let mut seen = BTreeMap::new();
    for seed in 0..episodes().count() as u64 {
        seen.extend(run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")).counters);
    }
    let missing: Vec<_> = episodes().filter(|name| !seen.contains_key(name)).collect();
    assert!(missing.is_empty(), "no run had {missing:?}");
}

#[test]
fn groups_survive_every_kind_of_episode() {
    let mut seen = BTreeMap::new();
    for seed in 0..group_episodes().count() as u64 {
        let report = run_groups(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        seen.extend(report.counters);
    }
    let events = ["runs with leases", "runs with short logs", "replicas that were erased", "reads", "writes"];
    let missing: Vec<_> = group_episodes().chain(events).filter(|name| !seen.contains_key(name)).collect();
    assert!(missing.is_empty(), "no run had {missing:?}");
}

#[cfg(tokio_unstable)]
#[test]
fn a_seed_repeats_a_run_exactly() {
    for seed in 0..2 {
        assert_eq!(run(seed, None), run(seed, None));
    }
    assert_eq!(run_groups(0, None), run_groups(0, None));
}

#[test]
fn every_planted_fault_is_found() {
    let missed: Vec<_> = Fault::ALL.iter().filter(|fault| find(**fault, 0..400).is_none()).collect();
    assert!(missed.is_empty(), "no run reveals {missed:?}");
}
