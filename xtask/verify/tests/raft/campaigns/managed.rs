//! Simulated clusters whose members change.

use synod_verify::raft::coverage::EVENTS as ALWAYS;
use synod_verify::raft::managed::EVENTS;
use synod_verify::raft::registry::Plant;
use synod_verify::raft::{CHURN, Fault, MANAGED, churn, simulate};

use super::simulation::assert_all_occur;

/// `cargo xtask sim raft --seeds N` runs more.
const SEEDS: u64 = 300;

#[test]
fn members_change_while_clients_and_faults_go_on() {
    assert_all_occur(&[ALWAYS, EVENTS].concat(), SEEDS, &[MANAGED]);
}

#[test]
fn voters_change_all_the_time_while_links_are_delayed() {
    assert_all_occur(churn::EVENTS, 60, &[CHURN]);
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
