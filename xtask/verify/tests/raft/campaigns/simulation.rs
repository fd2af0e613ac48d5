//! Simulated clusters without planted faults.

use synod_verify::coverage::{Counts, add_counts};
use synod_verify::raft::coverage::EVENTS;
use synod_verify::raft::simulate;

/// The number of seeds for each cluster size. `cargo xtask sim raft --seeds N` runs more.
const SEEDS: u64 = 150;

#[test]
fn every_invariant_holds_and_every_fault_occurs() {
    let mut counts = Counts::new();
    for nodes in [1, 2, 3, 4, 5] {
        for seed in 0..SEEDS {
            let (outcome, _) = simulate(seed, nodes, None);
            assert_eq!(outcome.violation, None, "{nodes} nodes");
            add_counts(&mut counts, outcome.counts);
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

#[test]
fn every_interesting_event_occurs_in_three_hundred_simulations() {
    assert_all_occur(EVENTS, SEEDS, &[3, 5]);
}

/// Simulates each cluster with this many seeds. No invariant may break, and every event must occur.
pub(super) fn assert_all_occur(events: &[&str], seeds: u64, clusters: &[u64]) {
    let mut unseen = events.to_vec();
    for seed in 0..seeds {
        for nodes in clusters {
            let (outcome, coverage) = simulate(seed, *nodes, None);
            assert_eq!(outcome.violation, None);
            unseen.retain(|event| !coverage.saw(event));
        }
    }
    assert!(unseen.is_empty(), "{unseen:?}");
}
