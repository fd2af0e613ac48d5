//! Simulated clusters without planted faults.

use synod_verify::raft::simulate;

/// The number of seeds for each cluster size. `cargo xtask sim raft --seeds N` runs more.
const SEEDS: u64 = 150;

#[test]
fn every_invariant_holds_and_every_fault_occurs() {
    let mut counts = std::collections::BTreeMap::<&str, u64>::new();
    for nodes in [1, 2, 3, 4, 5] {
        for seed in 0..SEEDS {
            let (outcome, _) = simulate(seed, nodes, None);
            assert_eq!(outcome.violation, None, "{nodes} nodes");
            for (kind, count) in outcome.counts {
                *counts.entry(kind).or_default() += count;
            }
        }
    }
    let expected = [
        "loss",
        "duplicate",
        "reorder",
        "delay",
        "partition",
        "flap",
        "crash",
        "crash-before-sync",
        "crash-all",
        "pause",
        "slow-disk",
        "disk-failure",
        "clock-rate",
        "torn-write",
        "unsynced-writes-lost",
        "leaders",
        "liveness-proven",
        "read-refused",
        "proposal-lost-to-another-leader",
    ];
    for kind in expected {
        assert!(counts.get(kind).is_some_and(|count| *count > 0), "{kind} never occurred: {counts:?}");
    }
}

#[test]
fn a_seed_always_gives_the_same_run() {
    for seed in 0..20 {
        let run = |seed| simulate(seed, 3, None).0;
        let first = run(seed);
        assert_eq!(first, run(seed));
        assert_ne!(first.hash, run(seed + 1000).hash);
    }
}
