//! The code reaches the same states as its specification and takes only allowed steps. Faulty code does not pass.

use synod_verify::raft::refine::{edges, expected_states, setup_of, simulated, specification};
use synod_verify::raft::registry::{self, Checker, Plant};
use synod_verify::raft::small_cluster::{Setup, explore};
use synod_verify::raft::{CHURN, Fault, MANAGED, REPEATS};
use synod_verify::refine::{RunError, TraceError};

/// The cfgs of `Raft.tla` that describe an exploration, with the number of states that TLC finds.
fn cfgs() -> Vec<(String, Setup, u64)> {
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../raft/spec")).unwrap();
    let paths =
        files.map(|file| file.unwrap().path()).filter(|path| path.extension().is_some_and(|it| it == "cfg"));
    let setups = paths.filter_map(|path| {
        let cfg = std::fs::read_to_string(&path).unwrap();
        Some((path.file_stem()?.to_str()?.to_owned(), setup_of(&cfg)?, expected_states(&cfg)?))
    });
    setups.collect()
}

#[test]
fn the_code_reaches_as_many_states_as_the_specification() {
    let cfgs = cfgs();
    assert!(cfgs.len() >= 8, "{cfgs:?}");
    for (name, setup, expected) in cfgs {
        let explored = explore(&setup, 2, |_| {}).unwrap();
        assert!(explored.report.holds(), "{name}: {:?}", explored.broken());
        assert_eq!(explored.report.states, expected, "{name}");
    }
}

#[test]
fn every_explored_step_is_allowed() {
    for (name, setup, expected) in cfgs().into_iter().filter(|(_, _, states)| *states < 10_000) {
        let found = edges(&setup, 2).unwrap();
        assert_eq!(found.refused.map(|refusal| refusal.to_string()), None, "{name}");
        assert_eq!(found.states, expected, "{name}");
        assert!(found.edges > expected, "{name}");
    }
}

#[test]
fn a_step_that_is_not_allowed_is_explained() {
    let setup = setup_of(include_str!("../../../../../raft/spec/election.cfg"))
        .unwrap()
        .with(Some(Fault::AckBeforeSync));
    let refused = edges(&setup, 2).unwrap().refused.expect("a refusal").to_string();
    assert!(refused.contains("Receive") && refused.contains("Appended"), "{refused}");
}

#[test]
fn simulated_runs_are_allowed() {
    let module = specification().unwrap();
    // The last two have no pre-vote.
    for seed in [0, 1, 2, 3, 5, 9, 14] {
        match simulated(&module, seed, 3 + 2 * (seed % 2), None) {
            Ok(steps) => assert!(steps > 300, "seed {seed}: {steps} steps"),
            Err(error) => panic!("seed {seed}: {error}"),
        }
    }
}

/// These runs also have snapshots, transfers and leases.
#[test]
fn simulated_runs_with_changing_members_are_allowed() {
    let module = specification().unwrap();
    for seed in 0..6 {
        if let Err(error) = simulated(&module, seed, MANAGED, None) {
            panic!("seed {seed}: {error}");
        }
    }
}

/// The specification rejects the very step in which the code is wrong, long before an invariant is violated.
#[test]
fn runs_with_a_planted_fault_are_not_allowed() {
    let module = specification().unwrap();
    for fault in [Fault::VoteNotPersisted, Fault::AckBeforeSync, Fault::CommitOlderTerm] {
        let refused = (0..40).find_map(|seed| simulated(&module, seed, 3, Some(fault)).err());
        match refused.unwrap_or_else(|| panic!("{} was accepted", fault.name())) {
            TraceError::Run(RunError::Refused { .. } | RunError::Unfit { .. }) => {}
            other => panic!("{}: {other}", fault.name()),
        }
    }
}

/// `raft/spec/README.md` says why these have none. The models have neither changes of the members nor leases.
#[test]
fn every_other_planted_fault_has_a_model_that_finds_it() {
    let has_model = |fault: &Fault| {
        let cfg = format!("{}/../../raft/spec/fault-{}.cfg", env!("CARGO_MANIFEST_DIR"), fault.name());
        std::path::Path::new(&cfg).is_file()
    };
    let is_specified = |fault: &Fault| {
        let entry = registry::entry(Plant::Core(*fault)).unwrap();
        !matches!(
            entry.checkers,
            [Checker::Simulation { clusters: [MANAGED | CHURN | REPEATS], .. } | Checker::Leases { .. }]
        )
    };
    let without: Vec<_> = Fault::ALL
        .iter()
        .filter(|fault| is_specified(fault) && !has_model(fault))
        .map(|fault| fault.name())
        .collect();
    let reads = ["read-without-quorum", "read-before-own-commit", "reuse-read-token"];
    assert_eq!(without, [&reads[..], &["hint-counts-as-match"]].concat());
}
