//! Simulated clusters whose members change.

use synod_verify::raft::coverage::EVENTS as ALWAYS;
use synod_verify::raft::managed::EVENTS;
use synod_verify::raft::registry::Plant;
use synod_verify::raft::{CHURN, Fault, MANAGED, churn, simulate};

/// `cargo xtask sim raft --seeds N` runs more.
const SEEDS: u64 = 300;

#[test]
fn members_change_while_clients_and_faults_go_on() {
    let mut unseen: Vec<&str> = ALWAYS.iter().chain(EVENTS).copied().collect();
    for seed in 0..SEEDS {
        let (outcome, coverage) = simulate(seed, MANAGED, None);
        assert_eq!(outcome.violation, None);
        unseen.retain(|event| !coverage.saw(event));
    }
    assert!(unseen.is_empty(), "{unseen:?}");
}

#[test]
fn voters_change_all_the_time_while_links_are_delayed() {
    let mut unseen = churn::EVENTS.to_vec();
    for seed in 0..60 {
        let (outcome, coverage) = simulate(seed, CHURN, None);
        assert_eq!(outcome.violation, None);
        unseen.retain(|event| !coverage.saw(event));
    }
    assert!(unseen.is_empty(), "{unseen:?}");
}

/// So the second tier doesn't depend on a lucky seed.
#[test]
fn each_quarter_of_the_seeds_of_ci_finds_a_learner_that_keeps_leading() {
    let script =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.ci/areas/raft")).unwrap();
    let plant = Some(Plant::Core(Fault::LearnerKeepsLeading));
    for seeds in churn::quarters_of_seeds(&script, "raft").unwrap() {
        let found = seeds.clone().find_map(|seed| simulate(seed, CHURN, plant).0.violation);
        assert_eq!(found.map(|violation| violation.invariant), Some("leader votes"), "{seeds:?}");
    }
}
