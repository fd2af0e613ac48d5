//! Scripted checks, each for one rule of the contract.

use core::task::{Poll, Waker};
use std::sync::Arc;

use bytes::Bytes;

use super::harness::{Checked, Harness, Signal, Subject, Tally, append, entry, hard_state};
use super::history::{compare, within_limit};
use super::model::Plan;
use crate::ids::{LogIndex, Position, WriteId};
use crate::log::Entry;
use crate::store::{HardState, LogStore, StoreError};

pub(super) fn run<H: Harness>(make: &mut impl FnMut() -> H, tally: &mut Tally) -> Checked {
    new_store(Subject::new("a new store is empty", make(), tally))?;
    read_at_once(Subject::new("submitted entries can be read immediately", make(), tally))?;
    order_within_a_batch(Subject::new("a batch truncates, appends, then purges", make(), tally))?;
    misuse(Subject::new("invalid batches change nothing", make(), tally))?;
    read_limits(Subject::new("a read stops at its limit", make(), tally))?;
    purge_elsewhere(Subject::new("a purge to another log's entry empties the log", make(), tally))?;
    missing(Subject::new("reading missing entries returns Missing", make(), tally))?;
    purge_to_the_end(Subject::new("purging all entries keeps the last position", make(), tally))?;
    receipts(Subject::new("receipts grow until they cover everything", make(), tally))?;
    newest_waker(Subject::new("the latest waker is woken", make(), tally))?;
    survives(Subject::new("writes with a receipt survive a crash", make(), tally))?;
    prefix(Subject::new("a crash leaves a prefix of complete batches", make(), tally))?;
    for crashes in [false, true] {
        large_indexes(
            Subject::new("indexes and terms keep their order and all their bits", make(), tally),
            crashes,
        )?;
        hard_states(Subject::new("a hard state has 0 to 48 bytes", make(), tally), crashes)?;
    }
    for lag in 0..3 {
        sticky_failure(
            Subject::new("a failed store accepts no writes and issues no receipts", make(), tally),
            lag,
        )?;
    }
    Ok(())
}

fn three() -> Vec<Entry> {
    vec![entry(1, 1, b"one"), entry(1, 2, b"two"), entry(2, 3, b"three")]
}

fn new_store<H: Harness>(mut it: Subject<'_, H>) -> Checked {
    compare(&mut it)?;
    let polled = it.poll(Waker::noop())?;
    it.expect(polled.is_pending(), || format!("a poll returned {polled:?}"))?;
    let room = it.store()?.has_room();
    it.expect(room, || "there is no room".into())
}

fn read_at_once<H: Harness>(mut it: Subject<'_, H>) -> Checked {
    let plan = Plan { hard_state: hard_state(7), ..append(three()) };
    it.submit(&plan)?;
    compare(&mut it)?;
    it.settle()?;
    compare(&mut it)
}

fn order_within_a_batch<H: Harness>(mut it: Subject<'_, H>) -> Checked {
    let all_at_once = Plan {
        truncate_from: Some(LogIndex::new(2)),
        append: vec![entry(3, 2, b"new two"), entry(3, 3, b""), entry(4, 4, b"four")],
        hard_state: hard_state(1),
        purge_through: Some(Position::new(3, 3)),
    };
    let only_hard_state = Plan { hard_state: hard_state(2), ..Plan::default() };
    let nothing = Plan::default();
    let cut_nothing = Plan { truncate_from: Some(LogIndex::new(5)), ..Plan::default() };
    let cut_all = Plan { truncate_from: Some(LogIndex::new(4)), ..append([entry(5, 4, b"again")]) };
    let purged_before = Plan { purge_through: Some(Position::new(1, 1)), ..Plan::default() };
    for plan in [append(three()), all_at_once, only_hard_state, nothing, cut_nothing, cut_all, purged_before]
    {
        it.submit(&plan)?;
        compare(&mut it)?;
    }
    it.settle()?;
    it.crash(compare).map(drop)
}

fn misuse<H: Harness>(mut it: Subject<'_, H>) -> Checked {
    let plan =
        Plan { purge_through: Some(Position::new(1, 1)), hard_state: hard_state(3), ..append(three()) };
    it.submit(&plan)?;
    let next = WriteId::new(2);
    let gap = append([entry(2, 4, b"four"), entry(2, 6, b"a gap before")]);
    let overlap = append([entry(2, 3, b"three again")]);
    let cut = |from| Plan { truncate_from: Some(LogIndex::new(from)), ..Plan::default() };
    for bad in [gap, overlap, cut(1), cut(0), cut(5)] {
        it.refuse(next, &Plan { hard_state: hard_state(9), ..bad })?;
    }
    for id in [0, 1, 3] {
        it.refuse(WriteId::new(id), &append([entry(2, 4, b"four")]))?;
    }
    let good = append([entry(2, 4, b"four")]);
    it.submit(&good)?;
    compare(&mut it)
}

fn read_limits<H: Harness>(mut it: Subject<'_, H>) -> Checked {
    let sized = |(index, len)| Entry {
        position: Position::new(1, index),
        payload: Bytes::from(vec![1; len]),
        ..Entry::default()
    };
    let want: Vec<Entry> = [(1, 10), (2, 1), (3, 500), (4, 30), (5, 7)].map(sized).into();
    it.submit(&append(want.clone()))?;
    for (limit, at_most) in [(0, 1), (1, 1), (10, 2), (11, 3), (12, 3), (511, 4), (548, 5), (usize::MAX, 5)] {
        match it.read(1, 5, limit)? {
            Ok(got) => {
                within_limit(&it, &got, &want, limit)?;
                it.expect(got.len() <= at_most, || format!("{} entries for {limit} bytes", got.len()))?;
            }
            Err(error) => return it.violation(format!("{error} with a limit of {limit}")),
        }
    }
    Ok(())
}

fn missing<H: Harness>(mut it: Subject<'_, H>) -> Checked {
    let ranges = |it: &mut Subject<'_, H>, ranges: &[(u64, u64)]| {
        for &(first, last) in ranges {
            let got = it.read(first, last, usize::MAX)?;
            let want = StoreError::Missing { first: LogIndex::new(first), last: LogIndex::new(last) };
            it.expect(got.as_ref() == Err(&want), || format!("reading {first} to {last} returned {got:?}"))?;
        }
        Ok(())
    };
    ranges(&mut it, &[(0, 0), (1, 1), (0, 1)])?;
    it.submit(&append(three()))?;
    ranges(&mut it, &[(0, 1), (0, 0), (3, 4), (4, 4), (3, 2), (1, u64::MAX), (u64::MAX, u64::MAX)])?;
    it.submit(&Plan { purge_through: Some(Position::new(1, 2)), ..Plan::default() })?;
    ranges(&mut it, &[(1, 3), (2, 2), (2, 3)])?;
    it.submit(&Plan { truncate_from: Some(LogIndex::new(3)), ..Plan::default() })?;
    ranges(&mut it, &[(3, 3)])
}

fn purge_to_the_end<H: Harness>(mut it: Subject<'_, H>) -> Checked {
    let plan = Plan { purge_through: Some(Position::new(2, 3)), ..append(three()) };
    it.submit(&plan)?;
    compare(&mut it)?;
    let last = it.store()?.summary().last();
    it.expect(last == Position::new(2, 3), || format!("the last position is {last:?}"))?;
    let more = append([entry(2, 4, b"four")]);
    it.submit(&more)?;
    compare(&mut it)
}

/// A node that is far behind installs a snapshot. Its log then continues after an entry that it never had.
fn purge_elsewhere<H: Harness>(mut it: Subject<'_, H>) -> Checked {
    let entries = append(three());
    let other_term = Plan { purge_through: Some(Position::new(5, 2)), ..Plan::default() };
    let beyond = Plan { purge_through: Some(Position::new(6, 900)), ..append([entry(6, 3, b"three")]) };
    let more = append([entry(6, 901, b"later")]);
    let back = Plan { purge_through: Some(Position::new(6, 10)), ..append([entry(7, 902, b"later still")]) };
    for plan in [entries, other_term, beyond, more, back] {
        it.submit(&plan)?;
        compare(&mut it)?;
    }
    it.settle()?;
    it.crash(compare).map(drop)
}

fn receipts<H: Harness>(mut it: Subject<'_, H>) -> Checked {
    for index in 1..=20 {
        it.submit(&append([entry(1, index, b"payload")]))?;
        if index % 5 == 0 {
            it.settle()?;
        }
    }
    let (attested, submitted) = (it.attested, it.submitted);
    it.expect(attested == submitted, || format!("receipts reach {attested:?}, not {submitted:?}"))
}

fn newest_waker<H: Harness>(mut it: Subject<'_, H>) -> Checked {
    it.submit(&append([entry(1, 1, b"one")]))?;
    let (old, new) = (Arc::new(Signal::default()), Arc::new(Signal::default()));
    if it.poll(&Waker::from(old))?.is_pending() && it.poll(&Waker::from(Arc::clone(&new)))?.is_pending() {
        it.work_until(&new)?;
    }
    it.settle()
}

fn survives<H: Harness>(mut it: Subject<'_, H>) -> Checked {
    for round in 0..5u64 {
        for _ in 0..=round {
            let next = it.now.last().index.get() + 1;
            let plan = Plan { hard_state: hard_state(9), ..append([entry(round + 1, next, b"kept")]) };
            it.submit(&plan)?;
        }
        it.settle()?;
        if !it.crash(compare)? {
            return Ok(());
        }
    }
    Ok(())
}

fn prefix<H: Harness>(mut it: Subject<'_, H>) -> Checked {
    for round in 0..12u8 {
        if round > 0 {
            it = Subject::new(it.check, it.harness, it.tally);
        }
        let first = Plan { hard_state: hard_state(1), ..append(three()) };
        let second = Plan {
            truncate_from: Some(LogIndex::new(2)),
            append: vec![entry(3, 2, b"other two"), entry(3, 3, b"other three")],
            hard_state: hard_state(2),
            purge_through: Some(Position::new(1, 1)),
        };
        let third =
            Plan { hard_state: hard_state(3), ..append([entry(3, 4, b"four"), entry(3, 5, b"five")]) };
        for (at, plan) in [first, second, third].iter().enumerate() {
            it.submit(plan)?;
            if at < usize::from(round % 4) {
                it.settle()?;
            }
        }
        if !it.crash(compare)? {
            return Ok(());
        }
    }
    Ok(())
}

/// Appends, truncates and purges across the indexes at which an encoding gains a byte or a digit, or
/// overflows. A recovered cluster continues near the last of them.
fn large_indexes<H: Harness>(it: Subject<'_, H>, crashes: bool) -> Checked {
    let powers_of_two = [7, 8, 16, 31, 32, 48].map(|exponent| 1 << exponent);
    let powers_of_ten = [1, 3, 10, 15].map(|exponent| 10u64.pow(exponent));
    let mut edges = [&powers_of_two[..], &powers_of_ten, &[1_800_000_000_000_000]].concat();
    edges.sort_unstable();
    let plans = edges.into_iter().flat_map(|edge| {
        let entries = |term, from, to| append(Vec::from_iter((from..=to).map(|at| entry(term, at, b"far"))));
        let purge = |term, index| Plan { purge_through: Some(Position::new(term, index)), ..Plan::default() };
        [
            purge(edge - 1, edge - 4),
            entries(edge - 1, edge - 3, edge + 2),
            Plan { truncate_from: Some(LogIndex::new(edge - 1)), ..entries(edge, edge - 1, edge + 1) },
            purge(edge - 1, edge - 2),
            purge(edge, edge),
        ]
    });
    store_each(it, plans, crashes)
}

fn hard_states<H: Harness>(it: Subject<'_, H>, crashes: bool) -> Checked {
    let states: [&[u8]; 5] = [&[], &[0xff; HardState::MAX], &[0], &[0; HardState::MAX], &[]];
    store_each(it, states.map(|bytes| Plan { hard_state: HardState::new(bytes), ..Plan::default() }), crashes)
}

/// Compares the content after each batch is durable. With `crashes`, no cache can hide what is on the disk.
fn store_each<H: Harness>(
    mut it: Subject<'_, H>,
    plans: impl IntoIterator<Item = Plan>,
    crashes: bool,
) -> Checked {
    for plan in plans {
        it.submit(&plan)?;
        it.settle()?;
        compare(&mut it)?;
        if crashes && !it.crash(compare)? {
            break;
        }
    }
    Ok(())
}

/// The device fails when everything is durable (`lag` is 0), when one batch is not (1), or when several are not (2).
fn sticky_failure<H: Harness>(mut it: Subject<'_, H>, lag: u64) -> Checked {
    it.submit(&append([entry(1, 1, b"one")]))?;
    it.settle()?;
    let able = it.store.as_mut().is_some_and(|store| it.harness.fail(store));
    if !able {
        return Ok(());
    }
    it.tally.failures += 1;
    for index in 2..=2 + lag {
        let next = it.submitted.next();
        match it.offer(next, &append([entry(1, index, b"more")]))? {
            Ok(()) => it.submitted = next,
            Err(StoreError::Fatal(_)) => break,
            Err(error) => return it.violation(format!("the device failed, but a write returned {error}")),
        }
    }
    let signal = Arc::new(Signal::default());
    let mut polled = it.poll(&Waker::from(Arc::clone(&signal)))?;
    if polled.is_pending() {
        it.work_until(&signal)?;
        polled = it.poll(Waker::noop())?;
    }
    let fatal =
        |polled: &Poll<Result<_, StoreError>>| matches!(polled, Poll::Ready(Err(StoreError::Fatal(_))));
    it.expect(fatal(&polled), || format!("a sync failed, but a poll returned {polled:?}"))?;
    for _ in 0..3 {
        let next = it.submitted.next();
        let refused = it.offer(next, &append([entry(1, next.get(), b"late")]))?;
        it.expect(matches!(refused, Err(StoreError::Fatal(_))), || {
            format!("after a failure, a write returned {refused:?}")
        })?;
        if let Some(store) = &mut it.store {
            it.harness.settle(store);
        }
        let polled = it.poll(Waker::noop())?;
        it.expect(fatal(&polled), || format!("after a failure, a poll returned {polled:?}"))?;
    }
    Ok(())
}
