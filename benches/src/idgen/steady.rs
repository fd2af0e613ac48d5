//! Throughput over whole seconds, while threads share one generator and take ids without a pause.
//!
//! A millisecond holds 4096 ids, so generators that wait for the next one give at most 4.096 million per second.

use std::hint::black_box;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use synod_idgen::wall::{Coarse, System};

use super::{ours, peers};
use crate::case::{Case, Column, in_turns};
use crate::figure::{Figure, Row};
use crate::measure::{greatest, median, number, process_cpu_ns};

pub(super) fn figures(duration: Duration, rounds: usize) -> Result<Vec<Figure>> {
    in_turns(all(duration)?, rounds)
}

fn all(duration: Duration) -> Result<Vec<Case>> {
    let (atomic, lock, snowflaked) = (peers::ferroid_atomic(), peers::ferroid_lock(), peers::snowflaked());
    let (idgenerator, tsid) = (peers::idgenerator()?, peers::tsid());
    let (waiting, buffers) = (ours::waiting(System)?, ours::waiting(System)?);
    let (borrowing, coarse) = (ours::borrowing(System)?, ours::borrowing(Coarse)?);
    let case = |name: &str, run: Box<Run>| case(duration, name, run);
    Ok(vec![
        case("synod-idgen", each(move || waiting.next().ok())),
        case(
            "synod-idgen, buffers of 256",
            Box::new(move |stop| {
                let mut buffer = buffers.buffered(256);
                count(stop, || buffer.next().ok())
            }),
        ),
        case("synod-idgen, borrows", each(move || borrowing.try_next().ok())),
        case("synod-idgen, borrows, coarse source", each(move || coarse.try_next().ok())),
        case("ferroid, atomic", each(move || Some(atomic()))),
        case("ferroid, lock", each(lock)),
        case("snowflaked", each(move || Some(snowflaked()))),
        case("idgenerator, borrows 2000 ticks", each(move || Some(idgenerator()))),
        case("tsid, borrows", each(move || Some(tsid()))),
    ])
}

/// Takes ids until told to stop. Returns how many it got, or nothing if one failed.
type Run = dyn Fn(&AtomicBool) -> Option<u64> + Sync;

fn each<T>(next: impl Fn() -> Option<T> + Sync + 'static) -> Box<Run> {
    Box::new(move |stop| count(stop, &next))
}

fn case(duration: Duration, name: &str, run: Box<Run>) -> Case {
    let columns: [Column; 5] = [
        ("two threads", "M/s", 2, median),
        ("best", "M/s", 2, greatest),
        ("CPU of all threads per id", "ns", 3, median),
        ("one thread", "M/s", 0, median),
        ("CPU per id, one thread", "ns", 1, median),
    ];
    Case::new(Row::new("idgen snowflake, steady", name), &columns, move || {
        Ok([measure(&run, 1, duration)?, measure(&run, 2, duration)?].concat())
    })
}

fn count<T>(stop: &AtomicBool, mut next: impl FnMut() -> Option<T>) -> Option<u64> {
    let mut count = 0;
    while !stop.load(Ordering::Relaxed) {
        for _ in 0..32 {
            black_box(next())?;
        }
        count += 32;
    }
    Some(count)
}

/// Millions of ids per second, and CPU time of the process per id.
fn measure(run: &Run, threads: usize, duration: Duration) -> Result<[f64; 2]> {
    let (stop, barrier) = (AtomicBool::new(false), Barrier::new(threads + 1));
    let worker = || {
        barrier.wait();
        run(&stop)
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(worker)).collect();
        barrier.wait();
        let (start, cpu) = (Instant::now(), process_cpu_ns());
        std::thread::sleep(duration);
        stop.store(true, Ordering::Relaxed);
        let mut count = 0;
        for worker in workers {
            count += worker.join().map_err(|_| anyhow!("a thread panicked"))?.context("an id failed")?;
        }
        let (elapsed, cpu) = (start.elapsed(), process_cpu_ns() - cpu);
        Ok([number(count) / elapsed.as_secs_f64() / 1e6, cpu / number(count)])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_case_can_be_measured_and_a_failing_id_is_an_error() {
        crate::case::assert_measurable(all(Duration::from_millis(5)).unwrap());
        assert!(case(Duration::from_millis(1), "failing", each(|| None::<u8>)).measure().is_err());
    }
}
