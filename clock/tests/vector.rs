//! Vector clocks: the laws of their order (P24), and a comparison with causal histories.

mod dotted;
mod pruned;
mod specification;

use crate::histories::{Step, assert_some_case_breaks, is_exact, run, steps};
use proptest::prelude::*;
use synod_clock::Causality::{self, After, Before, Concurrent, Equal};
use synod_clock::vector::{DenseClock, Epoch, VectorClock, VectorError};

type Clock = VectorClock<u8>;

pub(crate) fn clock(entries: &[(u8, u64)]) -> Clock {
    VectorClock::try_from(entries.to_vec()).unwrap()
}

/// Few ids and small counters, so that every relation occurs often. Some clocks name exactly the same ids.
fn clocks() -> impl Strategy<Value = Clock> {
    let any = prop::collection::btree_map(0..6u8, 0..4u64, 0..6);
    let alike = prop::collection::vec(1..3u64, 4).prop_map(|counters| (0..4u8).zip(counters).collect());
    prop_oneof![any, alike].prop_map(|entries| VectorClock::try_from(Vec::from_iter(entries)).unwrap())
}

/// The definition: compares the counters of all possible ids.
fn by_definition(left: &Clock, right: &Clock) -> Causality {
    let is_within = |left: &Clock, right: &Clock| (0..6).all(|id| left.get(&id) <= right.get(&id));
    Causality::from_inclusion(is_within(left, right), is_within(right, left))
}

#[test]
fn clock_p24_absent_is_zero() {
    let zero = clock(&[(0, 0)]);
    assert_eq!(zero, VectorClock::new());
    assert_eq!(zero.compare(&VectorClock::new()), Equal);
    assert_eq!(clock(&[(1, 0), (2, 5)]), clock(&[(2, 5)]));
    assert_eq!(VectorClock::<u8>::new().get(&3), 0);
    assert_eq!((zero.len(), zero.is_empty()), (0, true));
    assert_eq!((clock(&[(1, 2), (4, 1)]).len(), clock(&[(1, 2)]).is_empty()), (2, false));
}

#[test]
fn clock_p24_concurrent_clocks_are_not_greater_than_each_other() {
    let (left, right) = (clock(&[(0, 1)]), clock(&[(1, 1)]));
    assert_eq!((left.compare(&right), right.compare(&left)), (Concurrent, Concurrent));
    assert_eq!(left.partial_cmp(&right), None);
    assert_eq!(clock(&[(0, 1)]).compare(&clock(&[(0, 1), (1, 1)])), Before);
    assert_eq!(clock(&[(1, 2)]).compare(&clock(&[(0, 0), (1, 1)])), After);
}

#[test]
fn clock_p24_overflow_is_an_error_and_changes_nothing() {
    let full = clock(&[(1, u64::MAX), (2, 1)]);
    let mut sparse = full.clone();
    assert_eq!(sparse.tick(&1), Err(VectorError::CounterOverflow));
    assert_eq!(sparse.send(&1), Err(VectorError::CounterOverflow));
    assert_eq!(sparse, full);
    let mut other = clock(&[(3, 1)]);
    assert_eq!(other.receive(&1, &full), Err(VectorError::CounterOverflow));
    assert_eq!(other, clock(&[(3, 1)]), "nothing was merged");
    assert_eq!(other.receive(&3, &full), Ok(2), "the overflowing counter belongs to another process");

    let mut dense = DenseClock::new(Epoch(1), 2);
    let peer = DenseClock::from_counters(Epoch(1), [u64::MAX, 1]);
    assert_eq!(dense.receive(0, &peer), Err(VectorError::CounterOverflow));
    assert_eq!(dense.counters(), [0, 0]);
    dense.merge(&peer).unwrap();
    assert_eq!(dense.tick(0), Err(VectorError::CounterOverflow));
    assert_eq!(dense.send(0), Err(VectorError::CounterOverflow));
    assert_eq!(dense, peer);
}

#[test]
fn clock_vector_duplicate_processes_are_rejected() {
    let twice = VectorClock::try_from(vec![(1u8, 1), (2, 1), (1, 0)]);
    assert_eq!(twice, Err(VectorError::DuplicateProcess));
    assert_eq!(clock(&[(9, 1), (2, 1)]).iter().collect::<Vec<_>>(), [(&2, 1), (&9, 1)]);
}

proptest! {
    #[test]
    fn clock_p24_compare_follows_the_definition(left in clocks(), right in clocks()) {
        is_an_order(&left, &right, VectorClock::compare)?;
        prop_assert_eq!(left.compare(&right), by_definition(&left, &right));
        prop_assert_eq!(left.partial_cmp(&right), left.compare(&right).ordering());
    }

    /// Counters are compared in blocks. There are several blocks here, and the difference can be anywhere.
    #[synod_slow::slow]
    #[test]
    fn clock_p24_clocks_of_many_processes_are_compared_completely(
        width in 1..140usize,
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<bool>()), 0..4),
    ) {
        let (mut left, mut right) = (vec![5u64; width], vec![5u64; width]);
        for (place, is_left) in changes {
            let side = if is_left { &mut left } else { &mut right };
            side[place.index(width)] += 1;
        }
        let is_within = |left: &[u64], right: &[u64]| left.iter().zip(right).all(|(left, right)| left <= right);
        let truth = Causality::from_inclusion(is_within(&left, &right), is_within(&right, &left));
        let sparse = |counters: &[u64]| VectorClock::try_from(Vec::from_iter((0u64..).zip(counters.to_vec()))).unwrap();
        prop_assert_eq!(sparse(&left).compare(&sparse(&right)), truth);
        let dense = |counters: &[u64]| DenseClock::from_counters(Epoch(1), counters);
        prop_assert_eq!(dense(&left).compare(&dense(&right)), Ok(truth));
    }

    #[test]
    fn clock_p24_order_is_transitive(one in clocks(), two in clocks(), three in clocks()) {
        let larger = { let mut it = one.clone(); it.merge(&two); it };
        for (low, high) in [(&one, &larger), (&two, &larger)] {
            prop_assert!(low.compare(high).is_within());
        }
        if one.compare(&two).is_within() && two.compare(&three).is_within() {
            prop_assert!(one.compare(&three).is_within());
        }
    }

    #[test]
    fn clock_p24_merge_is_the_least_upper_bound(one in clocks(), two in clocks(), three in clocks()) {
        is_a_join([&one, &two, &three], |left, right| { let mut it = left.clone(); it.merge(right); it })?;
    }

    #[test]
    fn clock_p24_a_tick_strictly_grows(before in clocks(), id in 0..6u8) {
        let mut after = before.clone();
        let counter = after.tick(&id).unwrap();
        prop_assert_eq!(counter, before.get(&id) + 1);
        prop_assert_eq!(before.compare(&after), Before);
    }

    #[test]
    fn clock_vector_receive_is_merge_and_tick(own in clocks(), sent in clocks(), id in 0..6u8) {
        let mut received = own.clone();
        received.receive(&id, &sent).unwrap();
        let mut expected = own;
        expected.merge(&sent);
        expected.tick(&id).unwrap();
        prop_assert_eq!(received, expected);
    }
}

/// Swapping the sides reverses the result, and only equal clocks compare as equal.
fn is_an_order(
    left: &Clock,
    right: &Clock,
    compare: impl Fn(&Clock, &Clock) -> Causality,
) -> Result<(), TestCaseError> {
    prop_assert_eq!(compare(right, left), compare(left, right).reverse());
    prop_assert_eq!(compare(left, right) == Equal, left == right);
    prop_assert_eq!(compare(left, left), Equal);
    Ok(())
}

/// Merging is idempotent, commutative and associative, and yields exactly the larger counter of each process.
fn is_a_join(
    [one, two, three]: [&Clock; 3],
    merged: impl Fn(&Clock, &Clock) -> Clock,
) -> Result<(), TestCaseError> {
    prop_assert_eq!(&merged(one, one), one);
    prop_assert_eq!(merged(one, two), merged(two, one));
    prop_assert_eq!(merged(&merged(one, two), three), merged(one, &merged(two, three)));
    for id in 0..6 {
        prop_assert_eq!(merged(one, two).get(&id), one.get(&id).max(two.get(&id)));
    }
    prop_assert!(one.compare(&merged(one, two)).is_within());
    Ok(())
}

#[synod_slow::slow]
#[test]
fn clock_p24_the_checks_find_naive_orders_and_merges() {
    // Looks only at the processes of one side, so both clocks can be greater than each other.
    let own_only = |left: &Clock, right: &Clock| {
        let larger = |left: &Clock, right: &Clock| left.iter().all(|(id, count)| count >= right.get(id));
        Causality::from_inclusion(larger(right, left), larger(left, right))
    };
    // Compares the clocks as sets of entries.
    let entries = |left: &Clock, right: &Clock| {
        let contains =
            |left: &Clock, right: &Clock| left.iter().all(|entry| right.iter().any(|it| it == entry));
        Causality::from_inclusion(contains(left, right), contains(right, left))
    };
    assert_some_case_breaks((clocks(), clocks()), |(left, right)| is_an_order(&left, &right, own_only));
    assert_some_case_breaks((clocks(), clocks()), |(left, right)| {
        prop_assert_eq!(entries(&left, &right), by_definition(&left, &right));
        Ok(())
    });

    let three = || (clocks(), clocks(), clocks());
    let combined = |combine: fn(u64, u64) -> u64| {
        move |left: &Clock, right: &Clock| {
            let counters = (0..6).map(|id| (id, combine(left.get(&id), right.get(&id))));
            VectorClock::try_from(counters.collect::<Vec<_>>()).unwrap()
        }
    };
    for naive in [|left, right| left + right, |_, right| right, |left: u64, right: u64| left.min(right)] {
        let check = |(one, two, three)| is_a_join([&one, &two, &three], combined(naive));
        assert_some_case_breaks(three(), check);
    }
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let correct = |(one, two, three)| is_a_join([&one, &two, &three], combined(u64::max));
    runner.run(&three(), correct).unwrap();
}

/// The mistake that the processes make.
#[derive(Clone, Copy, PartialEq)]
enum Mistake {
    None,
    MergesWithoutTick,
    OverwritesInsteadOfMerging,
    TicksWithoutMerge,
}

fn order_is_happened_before(steps: &[Step], mistake: Mistake) -> Result<(), TestCaseError> {
    let events = run(steps, VectorClock::new, |clock, process, sent| {
        let Some(sent) = sent else { return clock.send(&process).unwrap() };
        match mistake {
            Mistake::None => drop(clock.receive(&process, sent).unwrap()),
            Mistake::MergesWithoutTick => clock.merge(sent),
            Mistake::OverwritesInsteadOfMerging => {
                let own = clock.get(&process);
                *clock = sent.clone();
                while clock.get(&process) <= own {
                    clock.tick(&process).unwrap();
                }
            }
            Mistake::TicksWithoutMerge => drop(clock.tick(&process).unwrap()),
        }
        clock.clone()
    });
    is_exact(&events, VectorClock::compare)
}

proptest! {
    #[synod_slow::slow]
    #[test]
    fn clock_vector_order_is_happened_before(steps in steps()) {
        order_is_happened_before(&steps, Mistake::None)?;
        let events = run(&steps, || DenseClock::new(Epoch(7), 4), |clock, process, sent| {
            let Some(sent) = sent else { return clock.send(process).unwrap() };
            clock.receive(process, sent).unwrap();
            clock.clone()
        });
        is_exact(&events, |left, right| left.compare(right).unwrap())?;
    }
}

#[synod_slow::slow]
#[test]
fn clock_vector_the_check_finds_naive_processes() {
    use Mistake::{MergesWithoutTick, OverwritesInsteadOfMerging, TicksWithoutMerge};
    for mistake in [MergesWithoutTick, OverwritesInsteadOfMerging, TicksWithoutMerge] {
        assert_some_case_breaks(steps(), |steps| order_is_happened_before(&steps, mistake));
    }
}

#[test]
fn clock_vector_clocks_of_different_epochs_are_not_compared() {
    let (old, new) = (DenseClock::new(Epoch(1), 3), DenseClock::new(Epoch(2), 3));
    let different = VectorError::DifferentEpochs { left: Epoch(1), right: Epoch(2) };
    assert_eq!(old.compare(&new), Err(different));
    assert_eq!((old.epoch(), new.epoch()), (Epoch(1), Epoch(2)));
    let mut own = old.clone();
    assert_eq!(own.merge(&new), Err(different));
    assert_eq!(own.receive(0, &new), Err(different));
    assert_eq!(own, old);
    let wider = DenseClock::new(Epoch(1), 4);
    assert_eq!(own.merge(&wider), Err(VectorError::DifferentMembers { left: 3, right: 4 }));
    let unknown = VectorError::NoSuchMember { member: 3, members: 3 };
    assert_eq!((own.tick(3), own.receive(3, &old)), (Err(unknown), Err(unknown)));
    assert_eq!(own, old);
}

#[test]
fn clock_vector_processes_come_and_go() {
    let mut a: VectorClock<String> = VectorClock::new();
    let mut newcomer = VectorClock::new();
    a.tick(&"a".to_owned()).unwrap();
    let hello = newcomer.send(&"b".to_owned()).unwrap();
    a.receive(&"a".to_owned(), &hello).unwrap();
    // b has left, but its event still happened before everything that a does from now on.
    let later = a.send(&"a".to_owned()).unwrap();
    assert_eq!(hello.compare(&later), Before);
    assert_eq!(later.to_string(), "[a:3 b:1]");
}
