//! Random histories in which every event carries the set of all events that happened before it. Clocks must agree with
//! these sets.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use synod_clock::Causality;

/// What happens next: an event of one process, or a message from one to another (or to itself).
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Event(usize),
    Message { from: usize, to: usize },
}

const PROCESSES: usize = 4;

pub(crate) fn steps() -> impl Strategy<Value = Vec<Step>> {
    let event = (0..PROCESSES).prop_map(Step::Event);
    let message = (0..PROCESSES, 0..PROCESSES).prop_map(|(from, to)| Step::Message { from, to });
    prop::collection::vec(prop_oneof![event, message], 1..60)
}

/// An event with its stamp and the numbers of all events in its past, itself included.
#[derive(Clone, Debug)]
pub(crate) struct Event<S> {
    pub(crate) stamp: S,
    pub(crate) past: BTreeSet<usize>,
}

/// Runs the steps and returns all events. An event's number is its position.
///
/// `stamp(clock, process, message)` records an event in the clock of a process. The event may be the receipt of a message.
pub(crate) fn run<C, S: Clone>(
    steps: &[Step],
    new: fn() -> C,
    mut stamp: impl FnMut(&mut C, usize, Option<&S>) -> S,
) -> Vec<Event<S>> {
    let mut clocks = [(); PROCESSES].map(|()| new());
    let mut pasts = vec![BTreeSet::new(); PROCESSES];
    let mut events: Vec<Event<S>> = Vec::new();
    let mut add = |pasts: &mut Vec<BTreeSet<usize>>, process: usize, stamp| {
        pasts[process].insert(events.len());
        events.push(Event { stamp, past: pasts[process].clone() });
    };
    for step in steps {
        match *step {
            Step::Event(process) => add(&mut pasts, process, stamp(&mut clocks[process], process, None)),
            Step::Message { from, to } => {
                let sent = stamp(&mut clocks[from], from, None);
                add(&mut pasts, from, sent.clone());
                let carried = pasts[from].clone();
                pasts[to].extend(carried);
                add(&mut pasts, to, stamp(&mut clocks[to], to, Some(&sent)));
            }
        }
    }
    events
}

/// Calls `check(truth, left, right)` for every pair of events.
pub(crate) fn for_all_pairs<S>(
    events: &[Event<S>],
    check: impl Fn(Causality, &S, &S) -> Result<(), TestCaseError>,
) -> Result<(), TestCaseError> {
    for (left_number, left) in events.iter().enumerate() {
        for (right_number, right) in events.iter().enumerate() {
            let truth = Causality::from_inclusion(
                right.past.contains(&left_number),
                left.past.contains(&right_number),
            );
            check(truth, &left.stamp, &right.stamp)?;
        }
    }
    Ok(())
}

/// Checks that `compare` gives the true relation of every pair of events.
pub(crate) fn is_exact<S>(
    events: &[Event<S>],
    compare: fn(&S, &S) -> Causality,
) -> Result<(), TestCaseError> {
    for_all_pairs(events, |truth, left, right| {
        prop_assert_eq!(compare(left, right), truth);
        Ok(())
    })
}

/// Demands that the check fails for a naive version. A check that accepts everything proves nothing.
pub(crate) fn assert_some_case_breaks<T: std::fmt::Debug>(
    cases: impl Strategy<Value = T>,
    check: impl Fn(T) -> Result<(), TestCaseError>,
) {
    let broken = TestRunner::deterministic().run(&cases, check);
    assert!(broken.is_err(), "the check does not find the mistake of the naive version");
}
