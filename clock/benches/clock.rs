//! `cargo bench -p synod-clock`. `cargo xtask bench clock` compares with other crates.
#![allow(
    missing_docs,
    clippy::unwrap_used,
    reason = "criterion's macros generate no docs and take no errors"
)]

use std::hint::black_box;
use std::time::{Duration, Instant};

use criterion::{BatchSize, Bencher, BenchmarkId, Criterion, criterion_group, criterion_main};
use synod_clock::bloom::BloomClock;
use synod_clock::hybrid::{HybridClock, Timestamp};
use synod_clock::interval::{BoundedTime as _, Fixed};
use synod_clock::itc::Stamp;
use synod_clock::lamport::LamportClock;
use synod_clock::source::{Clamped, Stopwatch, boot_ns, monotonic_ns, raw_ns, realtime, realtime_coarse};
use synod_clock::vector::{DenseClock, Dot, Epoch, VectorClock};
use synod_transport::rng::Rng;
use synod_transport::time::{Coarse, System, TimeSource as _};

fn hybrid(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("hybrid");
    let (system, coarse) = (HybridClock::<_>::new(System), HybridClock::<_>::new(Coarse));
    group.bench_function("now", |b| b.iter(|| system.now().unwrap()));
    group.bench_function("now, two threads", |b| on_two_threads(b, || system.now().unwrap()));
    group.bench_function("now, coarse", |b| b.iter(|| coarse.now().unwrap()));
    group.bench_function("now, coarse, two threads", |b| on_two_threads(b, || coarse.now().unwrap()));
    #[cfg(feature = "durable")]
    group.bench_function("now, durable", |b| {
        use synod_clock::hybrid::{Keeper, KeeperOptions, Micros, Options};
        use synod_transport::store::MemStateStore;

        let window = Duration::from_secs(600);
        let options = Options { max_lead: window, ..Options::default() };
        let clock = HybridClock::<_, Micros>::with_options(System, options);
        let options = KeeperOptions { window, ..KeeperOptions::default() };
        let keeper = Keeper::start(clock, MemStateStore::new(), options).unwrap();
        let clock = keeper.shared().clone();
        b.iter(|| clock.now().unwrap());
    });
    let older = Timestamp::from_wall(system.wall() - Duration::from_secs(1)).unwrap();
    system.now().unwrap();
    group.bench_function("observe older", |b| b.iter(|| system.observe(black_box(older)).unwrap()));
}

fn lamport(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("lamport");
    let (ticks, receives, mut sent) = (LamportClock::new(), LamportClock::new(), 0);
    group.bench_function("tick", |b| b.iter(|| ticks.tick().unwrap()));
    group.bench_function("tick, two threads", |b| on_two_threads(b, || ticks.tick().unwrap()));
    group.bench_function("receive", |b| {
        b.iter(|| {
            sent += 3;
            receives.receive(sent).unwrap()
        });
    });
}

/// The clocks differ only in the last process, so every counter is looked at.
fn vectors(criterion: &mut Criterion) {
    for processes in [3, 16, 128] {
        let counters: Vec<u64> = (0..processes).map(|id| id * 31 % 17 + 1).collect();

        let before = VectorClock::try_from((0..processes).zip(counters.clone()).collect::<Vec<_>>()).unwrap();
        let (mut after, mut larger) = (before.clone(), before.clone());
        after.tick(&(processes - 1)).unwrap();
        larger.tick(&processes).unwrap();
        criterion.bench_function(&format!("vector/compare with a new process/{processes}"), |b| {
            b.iter(|| black_box(&before).compare(black_box(&larger)));
        });
        pair(criterion, ("vector", processes), (before, &after), VectorClock::compare, VectorClock::merge);

        let last = counters.len() - 1;
        let before = DenseClock::from_counters(Epoch(1), counters);
        let mut after = before.clone();
        after.tick(last).unwrap();
        pair(criterion, ("dense", processes), (before, &after), DenseClock::compare, DenseClock::merge);

        let mut before = BloomClock::<64, 3>::new();
        for id in 0..processes {
            before.tick(&Dot { id, counter: 1 }).unwrap();
        }
        let mut after = before.clone();
        after.tick(&Dot { id: processes - 1, counter: 2 }).unwrap();
        pair(criterion, ("bloom", processes), (before, &after), BloomClock::compare, BloomClock::merge);
    }
}

fn pair<C, R, M>(
    criterion: &mut Criterion,
    (name, processes): (&str, u64),
    (mut before, after): (C, &C),
    compare: impl Fn(&C, &C) -> R,
    merge: impl Fn(&mut C, &C) -> M,
) {
    let mut group = criterion.benchmark_group(name);
    group.bench_function(BenchmarkId::new("compare", processes), |b| {
        b.iter(|| compare(black_box(&before), black_box(after)));
    });
    group.bench_function(BenchmarkId::new("merge", processes), |b| {
        b.iter(|| merge(black_box(&mut before), black_box(after)));
    });
}

/// Two of 16 peers, after 400 random events and messages.
fn interval_trees(criterion: &mut Criterion) {
    let mut peers = vec![Stamp::seed()];
    while peers.len() < 16 {
        let forks: Vec<_> = peers.iter_mut().map(|peer| peer.fork().unwrap()).collect();
        peers.extend(forks);
    }
    let mut rng = Rng::new(1);
    let mut any = |bound| usize::try_from(rng.below(bound)).unwrap();
    for _ in 0..400 {
        let sent = peers.get_mut(any(16)).unwrap().send().unwrap();
        if any(3) == 0 {
            peers.get_mut(any(16)).unwrap().receive(&sent).unwrap();
        }
    }
    let (mut stamp, other) = (peers.remove(0), peers.remove(0));
    let (first, second) = (stamp.peek().clone(), other.peek().clone());
    let mut joined = first.clone();
    joined.merge(&second);

    let mut group = criterion.benchmark_group("itc");
    group.bench_function("event", |b| b.iter(|| stamp.event().unwrap()));
    group.bench_function("join", |b| {
        b.iter_batched_ref(|| first.clone(), |own| own.merge(black_box(&second)), BatchSize::SmallInput);
    });
    group.bench_function("leq", |b| b.iter(|| black_box(&first).is_within(black_box(&joined))));
}

fn physical(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("physical");
    group.bench_function("realtime", |b| b.iter(realtime));
    group.bench_function("realtime, coarse", |b| b.iter(realtime_coarse));
    group.bench_function("monotonic", |b| b.iter(monotonic_ns));
    group.bench_function("boot", |b| b.iter(boot_ns));
    group.bench_function("raw", |b| b.iter(raw_ns));
    let start = Stopwatch::now();
    group.bench_function("stopwatch", |b| b.iter(|| start.longest(Stopwatch::now())));
    let clamped =
        Clamped::new(realtime, realtime_coarse, 2 * i64::try_from(Coarse.lag().as_nanos()).unwrap());
    group.bench_function("clamped", |b| b.iter(|| clamped.reading()));
    let fixed = Fixed::new(realtime, Duration::from_millis(1));
    group.bench_function("fixed bound", |b| b.iter(|| fixed.now().unwrap()));
    #[cfg(feature = "ntp")]
    group.bench_function("ntp reading", |b| {
        use synod_clock::ntp::{Client, ClientOptions};

        let client = Client::new(ClientOptions::default(), 1, raw_ns(), realtime());
        b.iter(|| client.reading(raw_ns()));
    });
}

/// Wall time per operation, when two threads share the operations.
fn on_two_threads<T>(bencher: &mut Bencher<'_>, operation: impl Fn() -> T + Sync) {
    bencher.iter_custom(|operations| {
        let run = |count| (0..count).for_each(|_| drop(black_box(operation())));
        let start = Instant::now();
        std::thread::scope(|scope| {
            scope.spawn(|| run(operations / 2));
            run(operations.div_ceil(2));
        });
        start.elapsed()
    });
}

criterion_group!(benches, hybrid, lamport, vectors, interval_trees, physical);
criterion_main!(benches);
