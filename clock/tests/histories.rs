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

pub(crate) fn steps(processes: usize) -> impl Strategy<Value = Vec<Step>> {
    let event = (0..processes).prop_map(Step::Event);
    let message = (0..processes, 0..processes).prop_map(|(from, to)| Step::Message { from, to });
    prop::collection::vec(prop_oneof![event, message], 1..60)
}

/// The clocks of several processes, under test.
pub(crate) trait Clocks {
    type Stamp: Clone;
    fn event(&mut self, process: usize) -> Self::Stamp;
    fn receive(&mut self, process: usize, sent: &Self::Stamp) -> Self::Stamp;
}

/// An event with its stamp and the numbers of all events in its past, itself included.
#[derive(Clone, Debug)]
pub(crate) struct Event<S> {
    pub(crate) stamp: S,
    pub(crate) past: BTreeSet<usize>,
}

/// Runs the steps and returns all events. An event's number is its position.
pub(crate) fn run<C: Clocks>(steps: &[Step], mut clocks: C) -> Vec<Event<C::Stamp>> {
    let mut pasts = vec![BTreeSet::new(); 64];
    let mut events: Vec<Event<C::Stamp>> = Vec::new();
    let mut add = |pasts: &mut Vec<BTreeSet<usize>>, process: usize, stamp| {
        pasts[process].insert(events.len());
        events.push(Event { stamp, past: pasts[process].clone() });
    };
    for step in steps {
        match *step {
            Step::Event(process) => add(&mut pasts, process, clocks.event(process)),
            Step::Message { from, to } => {
                let sent = clocks.event(from);
                add(&mut pasts, from, sent.clone());
                let carried = pasts[from].clone();
                pasts[to].extend(carried);
                add(&mut pasts, to, clocks.receive(to, &sent));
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

/// Demands that the check fails for a naive version. A check that accepts everything proves nothing.
pub(crate) fn assert_some_case_breaks<T: std::fmt::Debug>(
    cases: impl Strategy<Value = T>,
    check: impl Fn(T) -> Result<(), TestCaseError>,
) {
    let broken = TestRunner::deterministic().run(&cases, check);
    assert!(broken.is_err(), "the check does not find the mistake of the naive version");
}
