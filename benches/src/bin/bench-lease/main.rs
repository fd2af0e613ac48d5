//! Leases that are renewed in memory and then expire, next to other timers. The others only move a timer, and check no lease.

mod local;

use std::cmp::Reverse;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Parser as _;
use criterion::{BatchSize, BenchmarkId};
use priority_queue::PriorityQueue;
use synod_benches::figure::{Figure, Row};
use synod_benches::measure::{Effort, greatest, number, thread_cpu_ns};
use synod_benches::micro::{self, Group, group, must};
use synod_benches::runner::{print, summarize};
use synod_lease::grantor::Grantor;
use synod_lease::table::{Acquire, Id, Operation, Table, Upkeep};
use synod_transport::rng::Rng;
use synod_transport::time::Instant;
use tokio_util::time::DelayQueue;

const OURS: &str = "synod-lease";
const HEAP: &str = "priority-queue 2.7";
const TTL: Duration = Duration::from_secs(60);
const MILLISECOND: u64 = 1_000_000;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let effort = Effort::parse();
    local::run(effort)?;
    for leases in effort.choose(vec![10_000], vec![1_000_000], vec![1_000_000, 10_000_000]) {
        let (mut table, mut ids) = (Table::default(), Vec::new());
        for index in 1..=leases {
            let wanted = Acquire::new(format!("lease {index}"), "owner", TTL);
            ids.push(table.apply(index, &Operation::Acquire(wanted), &mut Vec::new())?.id);
        }
        micro::run(effort, |criterion| {
            renewals(&mut group(criterion, format!("lease, renewals/live leases={leases}"), 1), &table, &ids);
            Ok(())
        })?;
        let rounds = (0..3).map(|_| expiries(&table, &ids)).collect::<Result<Vec<_>>>()?;
        print(&summarize(&rounds.concat()))?;
    }
    Ok(())
}

fn renewals(group: &mut Group<'_>, table: &Table, ids: &[Id]) {
    let (leases, mut grantor) = (ids.len() as u64, Grantor::new(0, Instant::ZERO));
    while grantor.poll(Instant::ZERO, table).is_some() {}
    renew(group, OURS, leases, |lease, now| {
        must(grantor.renew(Instant::from_nanos(now), table, *must(ids.get(lease))))
    });

    let mut heap: PriorityQueue<usize, _> = (0..).zip((0..leases).map(Reverse)).collect();
    renew(group, HEAP, leases, |lease, now| must(heap.change_priority(&lease, Reverse(now))));

    let mut queue = DelayQueue::new();
    let keys = Vec::from_iter((0..leases).map(|lease| queue.insert(lease, TTL)));
    renew(group, "tokio-util 0.7, DelayQueue", leases, |lease, _| queue.reset(must(keys.get(lease)), TTL));
}

/// Renews leases in a random order, each three times per TTL on average.
fn renew<T>(group: &mut Group<'_>, name: &str, leases: u64, mut renew: impl FnMut(usize, u64) -> T) {
    let (mut rng, mut now) = (Rng::new(1), 0);
    let mut next = || {
        now += TTL.as_secs() * 1000 * MILLISECOND / 3 / leases;
        (must(usize::try_from(rng.below(leases))), now)
    };
    let mut renew = |(lease, now)| drop(renew(lease, now));
    // New timers lie in memory in the order of their deadlines, which flatters all implementations.
    (0..leases).for_each(|_| renew(next()));
    group.bench_function(BenchmarkId::new(name, "CPU per renewal"), |bencher| {
        bencher.iter_batched(&mut next, &mut renew, BatchSize::NumBatches(1));
    });
}

/// All leases expire within the same second.
fn expiries(table: &Table, ids: &[Id]) -> Result<Vec<Figure>> {
    let (leases, mut grantor) = (ids.len() as u64, Grantor::new(0, Instant::ZERO));
    let times = (0..leases).map(|lease| lease * 1000 * MILLISECOND / leases);
    for (id, renewed) in ids.iter().zip(times.clone()) {
        grantor.renew(Instant::from_nanos(renewed), table, *id)?;
    }
    let ours = expire(OURS, leases, |now| match grantor.poll(Instant::from_nanos(now).plus(TTL), table) {
        Some(Upkeep::Elapsed { left, .. }) => left.len(),
        _ => 0,
    })?;
    let mut heap: PriorityQueue<u64, _> = (0..).zip(times.map(Reverse)).collect();
    let pop = |now| std::iter::from_fn(|| heap.pop_if(|_, Reverse(deadline)| *deadline <= now)).count();
    Ok([ours, expire(HEAP, leases, pop)?].concat())
}

/// Polls the timers every millisecond. `poll` returns how many have fired.
fn expire(name: &str, leases: u64, mut poll: impl FnMut(u64) -> usize) -> Result<[Figure; 2]> {
    let (mut ended, mut calls) = (0, Vec::new());
    while ended < leases {
        ensure!(calls.len() < 1_000_000, "only {ended} leases have ended");
        let before = thread_cpu_ns();
        ended += poll((calls.len() as u64 + 1) * MILLISECOND) as u64;
        calls.push(thread_cpu_ns() - before);
    }
    let row = Row::new("lease, ends", name).with("leases", leases);
    let each = calls.iter().sum::<f64>() / number(leases);
    Ok([row.figure("longest call", greatest(&calls) / 1e6, "ms"), row.figure("CPU per end", each, "ns")])
}
