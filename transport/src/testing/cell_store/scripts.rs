//! Scripted checks, each for one rule of the contract.

use core::task::{Poll, Waker};
use std::sync::Arc;

use bytes::Bytes;

use super::subject::{Cells, cell, list};
use crate::ids::{LogIndex, WriteId};
use crate::store::{Cell, CellStore, StoreError};
use crate::testing::log_store::harness::{Checked, Harness, Signal, Tally, append, entry, hard_state};
use crate::testing::log_store::model::Plan;

pub(super) fn run<H: Harness<Store: CellStore>>(make: &mut impl FnMut() -> H, tally: &mut Tally) -> Checked {
    new_store(Cells::new("a new store has no cells", make(), tally))?;
    read_at_once(Cells::new("submitted cells can be read immediately", make(), tally))?;
    replaced(Cells::new("a cell is replaced as a whole", make(), tally))?;
    deleted(Cells::new("an empty cell is deleted", make(), tally))?;
    pages(Cells::new("cells are listed by key, without gaps or repeats", make(), tally))?;
    misuse(Cells::new("invalid batches change no cells", make(), tally))?;
    survives(Cells::new("cells with a receipt survive a crash", make(), tally))?;
    for round in 0..12 {
        atomic(Cells::new("a crash leaves a batch with all its cells, or none", make(), tally), round)?;
    }
    failed(Cells::new("a failed store accepts no cells", make(), tally))
}

fn nothing() -> Plan {
    Plan::default()
}

fn new_store<H: Harness<Store: CellStore>>(mut it: Cells<'_, H>) -> Checked {
    it.compare()?;
    it.read(&Bytes::from_static(b"key"))
}

fn read_at_once<H: Harness<Store: CellStore>>(mut it: Cells<'_, H>) -> Checked {
    it.submit(&nothing(), &[cell(b"b", b"ballot", b"value")])?;
    it.compare()?;
    it.submit(&append([entry(1, 1, b"one")]), &[cell(b"a", b"ballot", b""), cell(b"c", b"", b"value")])?;
    it.compare()?;
    // Another batch does not change when the cells become durable.
    it.submit(&Plan { hard_state: hard_state(4), ..nothing() }, &[])?;
    it.compare()?;
    it.settle()?;
    it.compare()
}

fn replaced<H: Harness<Store: CellStore>>(mut it: Cells<'_, H>) -> Checked {
    let versions = [
        cell(b"key", b"ballot 1", b"a long value"),
        cell(b"key", b"ballot 2", b""),
        cell(b"key", b"", b"value"),
        cell(b"key", b"3", b"v"),
    ];
    for version in versions {
        it.submit(&nothing(), &[version])?;
        it.compare()?;
    }
    it.settle()?;
    it.compare()?;
    it.crash().map(drop)
}

fn deleted<H: Harness<Store: CellStore>>(mut it: Cells<'_, H>) -> Checked {
    let (key, other) = (Bytes::from_static(b"key"), cell(b"other", b"", b"stays"));
    let stored = cell(b"key", b"ballot", b"value");
    for is_durable in [false, true] {
        it.submit(&nothing(), &[stored.clone(), other.clone()])?;
        if is_durable {
            it.settle()?;
        }
        it.submit(&nothing(), &[Cell::empty(key.clone())])?;
        it.read(&key)?;
        it.compare()?;
        // Deleting what isn't there changes nothing.
        it.submit(&nothing(), &[Cell::empty(key.clone()), Cell::empty(Bytes::from_static(b"never"))])?;
        it.read(&key)?;
        it.compare()?;
    }
    it.settle()?;
    it.read(&key)?;
    if it.crash()? {
        it.read(&key)?;
    }
    Ok(())
}

fn pages<H: Harness<Store: CellStore>>(mut it: Cells<'_, H>) -> Checked {
    let keys: [&[u8]; 9] = [b"b", b"", b"\xff\xff", b"ab", b"a", b"a\0", b"\xff", b"\0", b"aa"];
    for (at, key) in keys.into_iter().enumerate() {
        it.submit(&nothing(), &[cell(key, b"", b"value")])?;
        if at == 4 {
            it.settle()?; // the others are not durable yet
        }
    }
    it.submit(&nothing(), &[Cell::empty(Bytes::from_static(b"ab"))])?;
    for max in 0..=10 {
        let (mut last, mut count): (Option<Bytes>, usize) = (None, 0);
        while let Some(end) = list(&mut it.it, last.as_ref(), max)?.pop() {
            last = Some(end.key);
            count += 1;
        }
        let pages = if max == 0 { 0 } else { 8usize.div_ceil(max) };
        it.it.expect(count == pages, || format!("{count} pages of {max} cells, not {pages}"))?;
    }
    for missing in [&b"ab"[..], b"a\0\0", b"c", b"\xff\xff\xff"] {
        list(&mut it.it, Some(&Bytes::from_static(missing)), 2)?;
    }
    Ok(())
}

fn misuse<H: Harness<Store: CellStore>>(mut it: Cells<'_, H>) -> Checked {
    it.submit(&append([entry(1, 1, b"one")]), &[cell(b"a", b"", b"stays")])?;
    let cells = [cell(b"a", b"", b"new"), cell(b"b", b"", b"new")];
    it.refuse(WriteId::new(1), &nothing(), &cells)?;
    it.refuse(WriteId::new(3), &nothing(), &cells)?;
    it.refuse(WriteId::new(2), &append([entry(1, 3, b"a gap before")]), &cells)?;
    let cut = Plan { truncate_from: Some(LogIndex::new(5)), ..nothing() };
    it.refuse(WriteId::new(2), &cut, &cells)?;
    it.submit(&nothing(), &cells)?;
    it.compare()
}

fn survives<H: Harness<Store: CellStore>>(mut it: Cells<'_, H>) -> Checked {
    for (round, body) in [&b"one"[..], b"two", b"three"].into_iter().enumerate() {
        it.submit(&nothing(), &[cell(b"alone", b"ballot", body)])?;
        let next = it.it.now.last().index.get() + 1;
        it.submit(&append([entry(1, next, b"entry")]), &[cell(b"with an entry", b"", body)])?;
        if round > 0 {
            it.submit(&nothing(), &[Cell::empty(Bytes::from_static(b"alone"))])?;
        }
        it.settle()?;
        if !it.crash()? {
            return Ok(());
        }
    }
    Ok(())
}

/// Each batch changes the log, the hard state and several cells.
fn atomic<H: Harness<Store: CellStore>>(mut it: Cells<'_, H>, round: u64) -> Checked {
    for (number, body) in (1u8..).zip([&b"one"[..], b"two", b"three", b"four"]) {
        let plan = Plan { hard_state: hard_state(number), ..append([entry(1, number.into(), body)]) };
        let gone = if number % 2 == 0 { cell(b"c", b"", b"") } else { cell(b"c", b"", body) };
        it.submit(&plan, &[cell(b"a", &[number], body), cell(b"b", &[number], b""), gone])?;
        if u64::from(number) <= round % 4 {
            it.settle()?;
        }
    }
    it.crash().map(drop)
}

fn failed<H: Harness<Store: CellStore>>(mut it: Cells<'_, H>) -> Checked {
    it.submit(&nothing(), &[cell(b"a", b"", b"one")])?;
    it.settle()?;
    let able = it.it.store.as_mut().is_some_and(|store| it.it.harness.fail(store));
    if !able {
        return Ok(());
    }
    it.it.tally.failures += 1;
    let late = [cell(b"a", b"", b"late")];
    let next = it.it.submitted.next();
    match it.offer(next, &nothing(), &late)? {
        Ok(()) => it.it.submitted = next,
        Err(StoreError::Fatal(_)) => {}
        Err(error) => return it.it.violation(format!("the device failed, but a write returned {error}")),
    }
    let signal = Arc::new(Signal::default());
    if it.it.poll(&Waker::from(Arc::clone(&signal)))?.is_pending() {
        it.it.work_until(&signal)?;
    }
    let polled = it.it.poll(Waker::noop())?;
    it.it.expect(matches!(polled, Poll::Ready(Err(StoreError::Fatal(_)))), || {
        format!("a sync failed, but a poll returned {polled:?}")
    })?;
    let refused = it.offer(it.it.submitted.next(), &nothing(), &late)?;
    it.it.expect(matches!(refused, Err(StoreError::Fatal(_))), || {
        format!("after a failure, a write returned {refused:?}")
    })
}
