//! The rules and the exploration of configuration changes find nothing, and find every planted fault.

use std::collections::BTreeSet;

use synod_verify::membership::explore::{explore, outage};
use synod_verify::membership::{Fault, find, rules};

#[test]
fn every_rule_holds_without_a_fault() {
    for (name, rule) in rules() {
        assert_eq!(rule(), Ok(()), "{name}");
    }
}

#[test]
fn every_planted_fault_breaks_its_rule() {
    let missed: Vec<_> = Fault::ALL.iter().filter(|fault| find(**fault).is_none()).collect();
    assert!(missed.is_empty(), "these faults break no rule: {missed:?}");
    let broken: BTreeSet<_> = Fault::ALL.iter().map(|fault| fault.breaks()).collect();
    let unbroken: Vec<_> = rules().filter(|(name, _)| !broken.contains(name)).collect();
    assert!(unbroken.is_empty(), "no planted fault breaks {unbroken:?}");
}

#[test]
fn no_pair_of_changes_loses_data() {
    for (voters, pairs) in [(2, 121), (3, 202)] {
        let explored = explore(voters);
        assert_eq!(explored.counterexample, None);
        assert_eq!(explored.pairs, pairs, "{voters} voters");
    }
}

#[test]
fn no_change_stops_the_cluster() {
    assert_eq!(outage(), None);
}

#[test]
fn without_a_safety_guard_data_is_lost() {
    for (fault, voters) in [
        (Fault::OverlappingChanges, 3),
        (Fault::LeaveEarly, 2),
        (Fault::SingleStep, 2),
        (Fault::ReuseId, 2),
        (Fault::AnyStore, 2),
        (Fault::ApplyLate, 2),
        (Fault::KeepTruncated, 4),
    ] {
        let explored = fault.during(|| explore(voters));
        assert!(explored.counterexample.is_some(), "{}", fault.name());
    }
}

/// From an even number of voters, two leaders can each take a different step whose majorities don't overlap. An odd number
/// hides this, which is why nobody noticed until 2015.
#[test]
fn c01_a_change_by_a_new_leader_loses_data_only_with_four_voters() {
    let found = |voters| Fault::ChangeAtOnce.during(|| explore(voters).counterexample);
    assert_eq!(found(3), None);
    let text = found(4).unwrap();
    assert!(text.contains("becomes leader of term 2"), "{text}");
    assert!(text.contains("can both win the next election"), "{text}");
}

#[test]
fn without_an_availability_guard_the_cluster_gets_stuck() {
    for fault in [
        Fault::LeaveOnlyAtOnce,
        Fault::RemoveVoter,
        Fault::SilentWhenDemoted,
        Fault::PhantomVoter,
        Fault::DeadMajority,
        Fault::KeepTheDead,
        Fault::DemoteLeader,
    ] {
        assert!(fault.during(outage).is_some(), "{}", fault.name());
    }
}
