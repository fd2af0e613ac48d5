//! The Bloom clock, compared with causal histories, and the probability that it states, compared with how often it
//! errs.

use crate::histories::{Step, assert_some_case_breaks, for_all_pairs, run, steps};
use proptest::prelude::*;
use synod_clock::Causality::{Before, Concurrent};
use synod_clock::bloom::BloomClock;
use synod_clock::vector::Dot;

/// So few cells that errors are common.
type Small = BloomClock<16, 2>;

/// Ordered events are never reported as concurrent or in reverse order. Only concurrent events may be reported wrongly.
fn no_order_is_denied(steps: &[Step], merges: bool) -> Result<(), TestCaseError> {
    let events = run(
        steps,
        || (Small::new(), 0),
        |(clock, counter), process, sent| {
            if let Some(sent) = sent.filter(|_| merges) {
                clock.merge(sent);
            }
            *counter += 1;
            clock.tick(&Dot { id: process as u64, counter: *counter }).unwrap();
            clock.clone()
        },
    );
    for_all_pairs(&events, |truth, left, right| {
        let verdict = left.compare(right);
        if truth != Concurrent {
            prop_assert_eq!(verdict.causality, truth);
        }
        prop_assert!((0.0..=1.0).contains(&verdict.false_positive));
        if verdict.causality == Concurrent {
            prop_assert!(verdict.false_positive.abs() < f64::EPSILON);
        }
        let back = right.compare(left);
        prop_assert_eq!(back.causality, verdict.causality.reverse());
        prop_assert!((back.false_positive - verdict.false_positive).abs() < 1e-12);
        Ok(())
    })
}

proptest! {
    #[synod_slow::slow]
    #[test]
    fn clock_bloom_ordered_events_are_always_reported_as_ordered(steps in steps()) {
        no_order_is_denied(&steps, true)?;
    }
}

#[synod_slow::slow]
#[test]
fn clock_bloom_the_check_finds_a_clock_that_ignores_messages() {
    assert_some_case_breaks(steps(), |steps| no_order_is_denied(&steps, false));
}

/// A clock that knows these events, each from a different process.
fn of<const CELLS: usize, const HASHES: usize>(
    events: impl IntoIterator<Item = u64>,
) -> BloomClock<CELLS, HASHES> {
    let mut clock = BloomClock::new();
    events.into_iter().for_each(|id| clock.tick(&Dot { id, counter: 1 + id % 7 }).unwrap());
    clock
}

type Large = BloomClock<64, 3>;

/// Merges `clocks` clocks that know `events` events each, none of them shared.
fn merged(first: u64, events: u64, clocks: u64) -> Large {
    let parts = (0..clocks).map(|clock| first + clock * events);
    parts.fold(BloomClock::new(), |mut merged, part| {
        merged.merge(&of(part..part + events));
        merged
    })
}

/// Returns the stated probability that the left clock looks earlier by chance.
fn stated(small: &Large, large: &Large) -> f64 {
    small.compare(large).false_positive
}

const DRAWS: u32 = 2000;

/// Compares many small clocks with a large one that does not know their events. Returns how much more often a small
/// clock looks earlier than the stated probability allows, with a margin of three standard deviations, and the ratio of
/// the two. An excess above zero means that the statement is wrong. Each value is the largest for several large clocks.
fn excess(
    [small_events, small_clocks, shared]: [u64; 3],
    [large_events, large_clocks]: [u64; 2],
    stated: fn(&Large, &Large) -> f64,
) -> (f64, f64) {
    let (mut most, mut ratio) = (f64::MIN, 0.0f64);
    for round in 0..4_u64 {
        let first = round << 40;
        let large = merged(first, large_events, large_clocks);
        let (mut mistaken, mut bound) = (0_u32, 0.0f64);
        for draw in 1..=u64::from(DRAWS) {
            let mut small = merged(first + (draw << 20), small_events, small_clocks);
            small.merge(&of(first..first + shared));
            if small.compare(&large).causality.is_within() {
                mistaken += 1;
                bound = bound.max(stated(&small, &large));
            }
        }
        assert!(mistaken > 0, "no clock looked earlier, so this proves nothing");
        let rate = f64::from(mistaken) / f64::from(DRAWS);
        let noise = 3.0 * (bound * (1.0 - bound) / f64::from(DRAWS)).max(0.0).sqrt();
        most = most.max(rate - bound - noise);
        ratio = ratio.max(rate / bound);
    }
    (most, ratio)
}

#[synod_slow::slow]
#[test]
fn clock_bloom_errors_are_no_more_frequent_than_stated() {
    for (small, large) in [
        // No merges.
        ([1, 1, 0], [4, 1]),
        ([1, 1, 0], [20, 1]),
        ([2, 1, 0], [40, 1]),
        // The large clock is merged from 101 clocks with one event each, 6 with 20, or 201 with 4.
        ([1, 1, 0], [1, 101]),
        ([1, 1, 0], [20, 6]),
        ([3, 1, 0], [4, 201]),
        // The small clock is merged too, or shares events with the large one.
        ([1, 3, 0], [20, 6]),
        ([1, 1, 10], [20, 1]),
        ([1, 1, 10], [20, 6]),
    ] {
        let (excess, _) = excess(small, large, stated);
        assert!(excess <= 0.0, "{small:?} in {large:?}: {excess} more than stated");
    }
    // The stated probability is not needlessly high: with a single unknown event, errors are about as frequent as
    // stated.
    for large in [[20, 1], [20, 6], [1, 101]] {
        let (_, ratio) = excess([1, 1, 0], large, stated);
        assert!(ratio > 0.8, "in {large:?}, {ratio} of what is stated");
    }
}

/// The cells, read from the serialized clock.
fn cells<const CELLS: usize, const HASHES: usize>(clock: &BloomClock<CELLS, HASHES>) -> Vec<u64> {
    let value = serde_json::to_value(clock).unwrap();
    value["cells"].as_array().unwrap().iter().map(|cell| cell.as_str().unwrap().parse().unwrap()).collect()
}

/// The naive probability `(1 - (1 - 1/m)^large)^small`, computed from the sums of all cells. It is wrong after a merge,
/// which keeps only the higher of two cells.
fn by_sums(small: &Large, large: &Large) -> f64 {
    let sum = |clock| i32::try_from(cells(clock).iter().sum::<u64>()).unwrap();
    let missed_once: f64 = 1.0 - 1.0 / 64.0;
    (1.0 - missed_once.powi(sum(large))).powi(sum(small))
}

#[synod_slow::slow]
#[test]
fn clock_bloom_the_check_finds_a_bound_that_is_wrong_after_merges() {
    for (small, large) in
        [([1, 1, 0], [1, 101]), ([1, 1, 0], [20, 6]), ([3, 1, 0], [4, 201]), ([1, 1, 10], [20, 1])]
    {
        let (excess, _) = excess(small, large, by_sums);
        assert!(excess > 0.1, "{small:?} in {large:?}: {excess}");
    }
}

#[test]
fn clock_bloom_the_probability_in_a_worked_example() {
    // Four events with two cells each, seven of which are different.
    let large = of::<16, 2>(0..4);
    assert_eq!(cells(&large).iter().filter(|cell| **cell > 0).count(), 7);
    // (7/16)^2
    let verdict = of([0]).compare(&large);
    assert_eq!(verdict.causality, Before);
    assert!((verdict.false_positive - 0.191_406_25).abs() < 1e-12, "{verdict:?}");
    assert!((large.compare(&large).false_positive - 0.191_406_25).abs() < 1e-12);
    // An empty clock is certainly within every other.
    let nothing = BloomClock::new().compare(&large);
    assert_eq!(nothing.causality, Before);
    assert!(nothing.false_positive.abs() < f64::EPSILON);
}
