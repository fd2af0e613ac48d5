//! P25: a clock that has forgotten something never claims an order that it cannot know.

use crate::histories::{Step, assert_some_case_breaks, for_all_pairs, is_exact, run, steps};
use proptest::prelude::*;
use synod_clock::Causality::{self, Concurrent};
use synod_clock::vector::{PrunedClock, VectorClock, VectorError};

fn pruned(entries: &[(u8, u64)], forgets: &[u8]) -> PrunedClock<u8> {
    VectorClock::try_from(entries.to_vec()).unwrap().prune(|id, _| !forgets.contains(id))
}

#[test]
fn clock_p25_an_order_that_depends_on_forgotten_counters_is_unknown() {
    // These clocks are concurrent: only the left one knows an event of 9, and only the right one knows an event of 2.
    let left = pruned(&[(1, 1), (9, 1)], &[9]);
    let right = pruned(&[(1, 1), (2, 1)], &[]);
    assert_eq!(left.compare(&right), None);
    assert_eq!((left.is_within(&right), right.is_within(&left)), (None, None));
    // 2 has counted more than any forgotten process. So the right clock is not within the left one, but it may still be
    // after it or concurrent.
    let right = pruned(&[(1, 1), (2, 5)], &[]);
    assert_eq!(right.is_within(&left), Some(false));
    assert_eq!(left.compare(&right), None);
    // Even clocks that look the same may have forgotten different things.
    assert_eq!(left.compare(&left.clone()), None);
}

#[test]
fn clock_p25_an_order_that_does_not_depend_on_forgotten_counters_is_known() {
    let left = pruned(&[(1, 7), (9, 1)], &[9]);
    let right = pruned(&[(1, 6), (2, 3)], &[]);
    assert_eq!(left.compare(&right), Some(Concurrent), "7 > 6, and 3 is more than any forgotten counter");
    let whole = pruned(&[(1, 7)], &[]);
    assert_eq!(whole.is_within(&left), Some(true), "the left clock still has all of its counters");
    assert!(whole.is_whole() && !left.is_whole());
}

#[test]
fn clock_p25_a_process_whose_own_counter_was_pruned_cannot_count() {
    let mut clock = pruned(&[(1, 7), (2, 3)], &[1]);
    assert_eq!((clock.bounds(&1), clock.bounds(&2)), (0..=7, 3..=3));
    assert_eq!((clock.len(), clock.is_empty(), clock.is_whole()), (1, false, false));
    assert!(clock.iter().eq([(&2, 3)]));
    assert!(clock.clone().prune(|_, least| least != 3).is_empty());
    assert_eq!(clock.tick(&1), Err(VectorError::OwnCounterPruned));
    assert_eq!(clock.receive(&1, &clock.clone()), Err(VectorError::OwnCounterPruned));
    assert_eq!(clock.tick(&2), Ok(4));
    let mut full = pruned(&[(1, u64::MAX)], &[]);
    assert_eq!(full.tick(&1), Err(VectorError::CounterOverflow));
    assert_eq!(clock.receive(&2, &pruned(&[(2, u64::MAX)], &[])), Err(VectorError::CounterOverflow));
    assert_eq!(clock.bounds(&2), 4..=4);
}

#[test]
fn clock_p25_a_newcomer_can_count_but_a_copy_cannot() {
    let known = pruned(&[(1, 3), (2, 2)], &[2]);
    assert_eq!(known.clone().tick(&9), Err(VectorError::OwnCounterPruned));
    let mut clock = PrunedClock::newcomer(&9, &known).unwrap();
    assert_eq!((clock.bounds(&9), clock.bounds(&1), clock.bounds(&2)), (1..=1, 3..=3, 0..=2));
    assert_eq!(clock.tick(&9), Ok(2));
    assert_eq!(clock.receive(&9, &known), Ok(3));
    // After a merge, a process may no longer know its own counter.
    clock.merge(&pruned(&[(2, 5)], &[2]));
    assert_eq!(clock.tick(&9), Err(VectorError::OwnCounterPruned));
    for named in [1, 9] {
        assert_eq!(PrunedClock::newcomer(&named, &clock).map(|_| ()), Err(VectorError::NotNew));
    }
}

/// Process 3 joins later, with the clock from a message. If it `rejoins`, it makes the mistake of joining again under its old id
/// whenever a message does not name it.
fn joining(steps: &[Step], forgets: [bool; 4], rejoins: bool) -> Result<(), TestCaseError> {
    let mut has_joined = false;
    let events = run(steps, empty, |clock, process, sent| {
        let invitation = sent.filter(|_| process == 3 && (!has_joined || rejoins));
        if let Some(Ok(new)) = invitation.map(|sent| PrunedClock::newcomer(&3, sent)) {
            has_joined = true;
            *clock = new;
            return clock.clone();
        }
        has_joined |= process == 3 && sent.is_none();
        forgetful(forgets)(clock, process, sent)
    });
    for_all_pairs(&events, |truth, left, right| {
        let claim = left.compare(right);
        prop_assert!(claim.is_none_or(|claim| claim == truth), "{claim:?} claimed, {truth} true");
        Ok(())
    })
}

#[synod_slow::slow]
#[test]
fn clock_p25_the_check_finds_a_newcomer_with_an_old_id() {
    assert_some_case_breaks(forgetful_runs(), |(steps, forgets)| joining(&steps, forgets, true));
}

type Pruned = PrunedClock<usize>;

fn empty() -> Pruned {
    VectorClock::new().into()
}

/// After receiving a message, a process forgets some of the processes in `forgets`, but never itself.
fn forgetful(forgets: [bool; 4]) -> impl Fn(&mut Pruned, usize, Option<&Pruned>) -> Pruned {
    move |clock, process, sent| {
        if let Some(sent) = sent {
            clock.receive(&process, sent).unwrap();
            *clock = clock.clone().prune(|id, least| *id == process || !(forgets[*id] && least % 2 == 0));
        } else {
            clock.tick(&process).unwrap();
        }
        clock.clone()
    }
}

fn forgetful_runs() -> impl Strategy<Value = (Vec<Step>, [bool; 4])> {
    (steps(), prop::array::uniform4(any::<bool>()))
}

proptest! {
    #[synod_slow::slow]
    #[test]
    fn clock_p25_every_claimed_order_is_true_when_processes_join((steps, forgets) in forgetful_runs()) {
        joining(&steps, forgets, false)?;
    }

    #[synod_slow::slow]
    #[test]
    fn clock_p25_every_claimed_order_is_true((steps, forgets) in forgetful_runs()) {
        let events = run(&steps, empty, forgetful(forgets));
        for_all_pairs(&events, |truth, left, right| {
            let claim = left.compare(right);
            prop_assert!(claim.is_none_or(|claim| claim == truth), "{claim:?} claimed, {truth} true");
            let within = left.is_within(right);
            prop_assert!(within.is_none_or(|claim| claim == truth.is_within()));
            if left.is_whole() && right.is_whole() {
                prop_assert_eq!(claim, Some(truth));
            }
            Ok(())
        })?;
    }

    #[synod_slow::slow]
    #[test]
    fn clock_p25_bounds_contain_the_forgotten_counters(
        counters in prop::collection::btree_map(0..6u8, 1..9u64, 0..6),
        others in prop::collection::btree_map(0..6u8, 1..9u64, 0..6),
        keep in any::<[u8; 2]>(),
    ) {
        let truth = |entries: &std::collections::BTreeMap<u8, u64>| {
            VectorClock::try_from(Vec::from_iter(entries.clone())).unwrap()
        };
        let keeps = |mask: u8| move |id: &u8, _| mask >> id & 1 == 1;
        let (mut left, mut right) = (truth(&counters), truth(&others));
        let mut known = left.clone().prune(keeps(keep[0]));
        known.merge(&right.clone().prune(keeps(keep[1])));
        left.merge(&right);
        for id in 0..6 {
            prop_assert!(known.bounds(&id).contains(&left.get(&id)), "{id}: {known:?}");
        }
        // Merging in the other order gives the same bounds.
        let mut swapped = right.clone().prune(keeps(keep[1]));
        right.merge(&truth(&counters));
        swapped.merge(&truth(&counters).prune(keeps(keep[0])));
        for id in 0..6 {
            prop_assert_eq!(swapped.bounds(&id), known.bounds(&id));
        }
    }
}

#[synod_slow::slow]
#[test]
fn clock_p25_the_check_finds_clocks_that_treat_forgotten_counters_as_zero() {
    assert_some_case_breaks(forgetful_runs(), |(steps, forgets)| {
        let events = run(&steps, VectorClock::new, |clock, process, sent| {
            let Some(sent) = sent else { return clock.send(&process).unwrap() };
            clock.receive(&process, sent).unwrap();
            let mut kept = Vec::from(clock.clone());
            kept.retain(|(id, count)| *id == process || !(forgets[*id] && count % 2 == 0));
            *clock = VectorClock::try_from(kept).unwrap();
            clock.clone()
        });
        is_exact(&events, VectorClock::compare)
    });
}

/// A clock that always answers "unknown" would pass the checks above, but would be useless.
#[test]
fn clock_p25_many_orders_are_still_known_after_pruning() {
    let talk = |from, to| Step::Message { from, to };
    let steps: Vec<Step> = (0..40)
        .map(|step| if step % 3 == 0 { Step::Event(step % 4) } else { talk(step % 4, step % 3) })
        .collect();
    let events = run(&steps, empty, forgetful([false, false, true, true]));
    let is_known = |wanted: Causality| {
        let forgot = |left: &PrunedClock<usize>, right: &PrunedClock<usize>| {
            !(left.is_whole() && right.is_whole()) && left.compare(right) == Some(wanted)
        };
        events.iter().any(|left| events.iter().any(|right| forgot(&left.stamp, &right.stamp)))
    };
    assert!(is_known(Concurrent), "no pair is known to be concurrent");
    let within = events.iter().any(|left| {
        events.iter().any(|right| !right.stamp.is_whole() && left.stamp.is_within(&right.stamp) == Some(true))
    });
    assert!(within, "no clock is known to be within a pruned one");
}
