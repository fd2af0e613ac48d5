//! Generators that borrow from the next milliseconds when the current one is used up, and ids taken many at a time.

use std::hint::black_box;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use anyhow::Result;
use rustix::time::{ClockId, clock_gettime};
use synod_idgen::wall::{Coarse, System, TimeSource};

use super::{ours, peers};
use crate::case::{Case, Repeat, in_turns};
use crate::figure::{Figure, Row};

pub(super) fn figures(rounds: usize) -> Result<Vec<Figure>> {
    in_turns(all()?, rounds)
}

fn all() -> Result<Vec<Case>> {
    let mut cases = borrowing()?;
    cases.extend(many_at_once()?);
    cases.extend(bare());
    Ok(cases)
}

fn borrowing() -> Result<Vec<Case>> {
    const BORROWING: &str = "idgen snowflake, borrowing";
    const COARSE: &str = "idgen snowflake, borrowing, coarse source";
    let (system, coarse) = (ours::borrowing(System)?, ours::borrowing(Coarse)?);
    Ok(vec![
        Case::fallible(Row::new(BORROWING, "synod-idgen"), move || system.try_next().ok()),
        Case::infallible(Row::new(BORROWING, "idgenerator"), peers::idgenerator()?),
        Case::infallible(Row::new(BORROWING, "tsid"), peers::tsid()),
        Case::fallible(Row::new(COARSE, "synod-idgen"), move || coarse.try_next().ok()),
    ])
}

/// Many ids for one atomic operation: blocks, and a buffer for each thread.
fn many_at_once() -> Result<Vec<Case>> {
    let blocks = ours::borrowing(System)?;
    let block = move |count| {
        (0..count / 256).all(|_| blocks.reserve(256).is_ok_and(|block| block.map(black_box).count() == 256))
    };
    let counter = |count| {
        let mut number = 0u64;
        (0..count).all(|_| {
            number += 1;
            black_box(number) > 0
        })
    };
    let case = |name: &str, run: Repeat| {
        // A thread gets this many in about a millisecond.
        Case::shared(Row::new("idgen snowflake, many at once", name), 256 * 8192, || (), run)
    };
    Ok(vec![
        case("synod-idgen, block of 256", Box::new(block)),
        case("synod-idgen, buffer of 256", buffers(System)?),
        case("synod-idgen, buffer of 256, coarse source", buffers(Coarse)?),
        case("a counter of the thread's own", Box::new(counter)),
    ])
}

fn buffers(wall: impl TimeSource + Sync + 'static) -> Result<Repeat> {
    let generator = ours::borrowing(wall)?;
    Ok(Box::new(move |count| {
        let mut buffer = generator.buffered(256);
        (0..count).all(|_| buffer.try_next().map(black_box).is_ok())
    }))
}

/// What every generator needs at least: a reading of the clock and an atomic operation.
fn bare() -> Vec<Case> {
    const BARE: &str = "idgen, bare readings and atomics";
    let (counter, swapped) = (AtomicU64::new(0), AtomicU64::new(0));
    vec![
        Case::infallible(Row::new(BARE, "SystemTime::now"), SystemTime::now),
        Case::infallible(Row::new(BARE, "CLOCK_REALTIME"), || clock_gettime(ClockId::Realtime)),
        Case::infallible(Row::new(BARE, "CLOCK_REALTIME_COARSE"), || clock_gettime(ClockId::RealtimeCoarse)),
        Case::infallible(Row::new(BARE, "fetch_add"), move || counter.fetch_add(1, Ordering::Relaxed)),
        Case::infallible(Row::new(BARE, "compare_exchange"), move || {
            let seen = swapped.load(Ordering::Relaxed);
            swapped.compare_exchange(seen, seen + 1, Ordering::Relaxed, Ordering::Relaxed).is_ok()
        }),
    ]
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_case_can_be_measured() {
        crate::case::assert_measurable(super::all().unwrap());
    }
}
