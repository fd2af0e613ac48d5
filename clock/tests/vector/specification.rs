//! Explores the code within the bounds of `spec/Vector.tla`. It must reach as many states as the specification, and the
//! specification's invariants must hold in each.

use std::collections::BTreeSet;

use synod_clock::Causality::{Before, Equal};
use synod_clock::vector::VectorClock;

use crate::shared::Cfg;

/// An event: its process and its number.
type Name = (usize, u64);
type Past = BTreeSet<Name>;
/// A clock as an element of a set. Clocks themselves have no total order.
type Entries = Vec<(usize, u64)>;

#[derive(Clone, PartialEq, Eq, Hash)]
struct State {
    clocks: Vec<VectorClock<usize>>,
    pasts: Vec<Past>,
    events: BTreeSet<(Name, Entries, Past)>,
    sent: BTreeSet<(Entries, Past)>,
}

impl State {
    fn count(&self, process: usize) -> u64 {
        u64::try_from(self.pasts[process].iter().filter(|(whose, _)| *whose == process).count()).unwrap()
    }

    /// The process has an event, which changes its clock by `act`. It may learn of another past from a message.
    fn happens(
        &self,
        process: usize,
        heard: Option<&Past>,
        act: impl Fn(&mut VectorClock<usize>),
    ) -> (Self, (Entries, Past)) {
        let mut next = self.clone();
        let name = (process, self.count(process) + 1);
        act(&mut next.clocks[process]);
        next.pasts[process].extend(heard.into_iter().flatten().chain([&name]));
        let stamp = (Vec::from(next.clocks[process].clone()), next.pasts[process].clone());
        next.events.insert((name, stamp.0.clone(), stamp.1.clone()));
        (next, stamp)
    }

    fn successors(&self, most_events: u64) -> Vec<Self> {
        let mut successors = Vec::new();
        for process in (0..self.clocks.len()).filter(|process| self.count(*process) < most_events) {
            successors.push(self.happens(process, None, |clock| _ = clock.tick(&process).unwrap()).0);
            let (mut next, stamp) = self.happens(process, None, |clock| _ = clock.send(&process).unwrap());
            next.sent.insert(stamp);
            successors.push(next);
            for (entries, past) in &self.sent {
                let sent = VectorClock::try_from(entries.clone()).unwrap();
                let receive = |clock: &mut VectorClock<usize>| _ = clock.receive(&process, &sent).unwrap();
                successors.push(self.happens(process, Some(past), receive).0);
            }
        }
        successors
    }

    fn check(&self) {
        let clock_of = |entries: &Entries| VectorClock::try_from(entries.clone()).unwrap();
        for (name, left, past) in &self.events {
            for (_, right, other) in &self.events {
                let within = matches!(clock_of(left).compare(&clock_of(right)), Equal | Before);
                assert_eq!(within, other.contains(name), "OrderIsHappenedBefore: {left:?} {right:?}");
                assert_eq!(within, past.is_subset(other), "OrderIsInclusion: {left:?} {right:?}");
            }
            assert!(left.iter().all(|(_, counter)| *counter > 0), "NoZeroKept: {left:?}");
        }
        for (clock, past) in self.clocks.iter().zip(&self.pasts) {
            for (process, own) in self.clocks.iter().enumerate() {
                let known = past.iter().filter(|(whose, _)| *whose == process).count();
                assert_eq!(clock.get(&process), u64::try_from(known).unwrap(), "ClockCountsPast");
                assert!(clock.get(&process) <= own.get(&process), "OwnIsNewest");
            }
        }
    }
}

fn explore(name: &str, processes: usize, most_events: u64) {
    let start = State {
        clocks: vec![VectorClock::new(); processes],
        pasts: vec![Past::new(); processes],
        events: BTreeSet::new(),
        sent: BTreeSet::new(),
    };
    Cfg::read(name).explore(start, State::clone, |state| {
        state.check();
        let successors = state.successors(most_events);
        for (old, new) in successors.iter().flat_map(|next| state.clocks.iter().zip(&next.clocks)) {
            assert!(matches!(old.compare(new), Equal | Before), "ClocksGrow");
        }
        successors
    });
}

#[synod_slow::slow]
#[test]
fn clock_vector_reaches_the_states_of_the_specification() {
    explore("vector-two", 2, 3);
    explore("vector-three", 3, 2);
}
