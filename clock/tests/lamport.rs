//! Lamport's clock, compared with causal histories.

use crate::histories::{Step, assert_some_case_breaks, for_all_pairs, run, steps};
use proptest::prelude::*;
use synod_clock::Causality;
use synod_clock::lamport::{Exhausted, LamportClock, LamportStamp};

#[test]
fn clock_lamport_overflow_is_an_error_and_changes_nothing() {
    let clock = LamportClock::after(u64::MAX - 1);
    assert_eq!(clock.receive(u64::MAX), Err(Exhausted(u64::MAX)));
    assert_eq!(clock.latest(), u64::MAX - 1);
    assert_eq!(clock.tick(), Ok(u64::MAX));
    for outcome in [clock.tick(), clock.send(), clock.receive(0), clock.receive(7)] {
        assert_eq!(outcome, Err(Exhausted(u64::MAX)));
    }
    assert_eq!(clock.latest(), u64::MAX);
}

/// An event that happened before another has a smaller number, and different events have different stamps.
/// The naive version ignores the numbers in messages.
fn clock_condition(steps: &[Step], listens: bool) -> Result<(), TestCaseError> {
    let events = run(steps, LamportClock::new, |clock, node, sent: Option<&LamportStamp<usize>>| {
        let time = match sent {
            Some(sent) => clock.receive(if listens { sent.time } else { 0 }),
            None => clock.tick(),
        };
        LamportStamp { time: time.unwrap(), node }
    });
    for_all_pairs(&events, |truth, left, right| {
        match truth {
            Causality::Equal => prop_assert_eq!(left, right),
            Causality::Before => prop_assert!(left.time < right.time && left < right),
            Causality::After => prop_assert!(left.time > right.time && left > right),
            Causality::Concurrent => prop_assert_ne!(left, right),
        }
        Ok(())
    })
}

proptest! {
    #[synod_slow::slow]
    #[test]
    fn clock_lamport_agrees_with_happened_before(steps in steps()) {
        clock_condition(&steps, true)?;
    }
}

#[synod_slow::slow]
#[test]
fn clock_lamport_the_check_finds_a_clock_that_ignores_messages() {
    assert_some_case_breaks(steps(), |steps| clock_condition(&steps, false));
}
