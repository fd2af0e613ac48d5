//! Random clusters of a few nodes. Clocks drift and are set, processes crash during any operation of their store, and
//! messages are lost, duplicated and delayed. Vector clocks record which event happened before which.

mod cluster;

use std::collections::{BTreeMap, BTreeSet};

use cluster::{Cluster, Event, Mistake, Seen};
use synod_clock::hybrid::NodeTimestamp;

/// The first rule that these events violate, if any.
fn violation(events: &[Event]) -> Option<String> {
    let mut all = BTreeSet::new();
    for event in events {
        if !all.insert(NodeTimestamp::<usize>::new(event.stamp, event.node)) {
            return Some(format!("this stamp was given twice: {event:?}"));
        }
        if event.lead > cluster::MAX_LEAD {
            return Some(format!("this stamp is too far ahead of the wall clock: {event:?}"));
        }
    }
    for late in events {
        for early in events {
            if early.happened_before(late) && early.stamp >= late.stamp {
                return Some(format!("{early:?} happened before {late:?}, but its stamp is not smaller"));
            }
        }
    }
    None
}

fn run(seed: u64, calm: bool, mistake: Option<Mistake>) -> (Vec<Event>, Seen) {
    let mut cluster = Cluster::new(seed, calm, mistake);
    for _ in 0..300 {
        cluster.step();
    }
    (cluster.events, cluster.seen)
}

#[synod_slow::slow]
#[test]
fn stamps_follow_causality_despite_drift_steps_restarts_and_crashes() {
    let mut seen = BTreeMap::new();
    for seed in 0..400 {
        let (events, of_run) = run(seed, false, None);
        assert_eq!(violation(&events), None, "seed {seed}");
        of_run.into_iter().for_each(|what| *seen.entry(what).or_insert(0) += 1);
    }
    // If one of these never happened, the simulation would prove little.
    assert!(seen.len() == cluster::SITUATIONS && seen.values().all(|count| *count >= 20), "{seen:?}");
}

#[synod_slow::slow]
#[test]
fn without_steps_no_clock_is_further_ahead_than_wall_clocks_differ() {
    let mut most = 0;
    for seed in 0..200 {
        let (events, _) = run(seed, true, None);
        assert_eq!(violation(&events), None, "seed {seed}");
        for event in &events {
            assert!(event.lead <= event.skew + 1, "seed {seed}: {event:?}");
            most = most.max(event.lead);
        }
    }
    assert!(most > 1_000, "no clock was ever ahead");
}

#[synod_slow::slow]
#[test]
fn the_same_seed_gives_the_same_run() {
    assert_eq!(run(7, false, None).0, run(7, false, None).0);
}

#[synod_slow::slow]
#[test]
fn every_naive_use_of_the_clock_is_found() {
    for mistake in Mistake::ALL {
        let found = (0..400).find(|seed| violation(&run(*seed, false, Some(mistake)).0).is_some());
        assert!(found.is_some(), "{mistake:?} is not found");
    }
}
