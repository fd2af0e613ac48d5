//! The cases that need the feature `generators`.

use std::hint::black_box;
use std::time::{Duration, Instant};

use criterion::{Bencher, Criterion, Throughput};
use synod_idgen::generator::{Exhausted, Generator, Options};
use synod_idgen::layout::Twitter;
use synod_idgen::node::NodeId;
use synod_idgen::random::SystemRandom;
use synod_idgen::ulid::{UlidGenerator, UlidOptions};
use synod_idgen::uuid::{V7Generator, V7Options};
use synod_idgen::wall::{Coarse, System, TimeSource};

pub(crate) fn bench(criterion: &mut Criterion) {
    snowflake(criterion);
    uuid(criterion);
    ulid(criterion);
}

/// Borrows from later milliseconds, since a benchmark asks for more than 4096 ids in each. Generators of one node
/// share their position, so each case has its own.
fn borrowing<W: TimeSource>(node: u64, wall: W) -> Generator<Twitter, W> {
    let options = Options { exhausted: Exhausted::Borrow(Duration::from_secs(86_400)), ..Options::default() };
    Generator::builder(NodeId::new(node).unwrap()).options(options).build(wall).unwrap()
}

fn snowflake(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("snowflake");
    group.throughput(Throughput::Elements(1));
    let (system, coarse) = (borrowing(1, System), borrowing(2, Coarse));
    group.bench_function("borrowing", |b| b.iter(|| system.try_next().unwrap()));
    group.bench_function("borrowing, two threads", |b| on_two_threads(b, || system.try_next().unwrap()));
    group.bench_function("borrowing, coarse", |b| b.iter(|| coarse.try_next().unwrap()));
    group.bench_function("a generator for each id", |b| b.iter(|| borrowing(7, System).try_next().unwrap()));
    group.bench_function("buffer of 256", |b| buffered(b, 3, System));
    group.bench_function("buffer of 256, coarse", |b| buffered(b, 4, Coarse));

    group.throughput(Throughput::Elements(256));
    group.bench_function("block of 256", |b| {
        let generator = borrowing(5, System);
        b.iter(|| generator.reserve(256).unwrap().map(black_box).count());
    });

    group.throughput(Throughput::Elements(2));
    group.bench_function("buffer of 256, coarse, on each of two threads", |b| {
        let generator = borrowing(6, Coarse);
        b.iter_custom(|ids| {
            time_two_threads(|| {
                let mut buffer = generator.buffered(256);
                for _ in 0..ids {
                    black_box(buffer.try_next().unwrap());
                }
            })
        });
    });
}

fn buffered(bencher: &mut Bencher<'_>, node: u64, wall: impl TimeSource) {
    let generator = borrowing(node, wall);
    let mut buffer = generator.buffered(256);
    bencher.iter(|| buffer.try_next().unwrap());
}

fn uuid(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("uuid");
    let system = V7Generator::new();
    let coarse = V7Generator::with(Coarse, SystemRandom, V7Options::default());
    group.bench_function("v7 generator", |b| b.iter(|| system.try_next().unwrap()));
    group.bench_function("v7 generator, two threads", |b| on_two_threads(b, || system.try_next().unwrap()));
    group.bench_function("v7 generator, coarse", |b| b.iter(|| coarse.try_next().unwrap()));
}

fn ulid(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("ulid");
    let system = UlidGenerator::new();
    let coarse = UlidGenerator::with(Coarse, SystemRandom, UlidOptions::default());
    group.bench_function("generator", |b| b.iter(|| system.try_next().unwrap()));
    group.bench_function("generator, two threads", |b| on_two_threads(b, || system.try_next().unwrap()));
    group.bench_function("generator, coarse", |b| b.iter(|| coarse.try_next().unwrap()));
}

/// Wall time per operation, when two threads share the operations.
fn on_two_threads<T>(bencher: &mut Bencher<'_>, operation: impl Fn() -> T + Sync) {
    bencher.iter_custom(|operations| {
        time_two_threads(|| (0..operations.div_ceil(2)).for_each(|_| drop(black_box(operation()))))
    });
}

fn time_two_threads(run: impl Fn() + Sync) -> Duration {
    let start = Instant::now();
    std::thread::scope(|scope| {
        scope.spawn(&run);
        run();
    });
    start.elapsed()
}
