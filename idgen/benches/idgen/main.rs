//! `cargo bench -p synod-idgen`. In a clone, this turns on `generators` and `fast-rng`. `cargo xtask bench idgen` also measures the default
//! features, and compares with other crates.
#![allow(
    missing_docs,
    clippy::unwrap_used,
    reason = "criterion's macros generate no docs and take no errors"
)]

#[cfg(feature = "generators")]
mod generators;

use std::hint::black_box;

use criterion::{Criterion, criterion_group, criterion_main};
use synod_idgen::{Ksuid, Ulid, Uuid};

fn uuid(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("uuid");
    group.bench_function("new_v4", |b| b.iter(Uuid::new_v4));
    group.bench_function("now_v7", |b| b.iter(Uuid::now_v7));
    let text = "017f22e2-79b0-7cc3-98c4-dc0c0c07398f";
    let id: Uuid = text.parse().unwrap();
    group.bench_function("encode", |b| b.iter(|| black_box(id).to_hyphenated()));
    group.bench_function("decode", |b| b.iter(|| black_box(text).parse::<Uuid>().unwrap()));
}

fn ulid(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("ulid");
    group.bench_function("new", |b| b.iter(Ulid::new));
    let text = "01ARZ3NDEKTSV4RRFFQ69G5FAV";
    let id = Ulid::decode(text).unwrap();
    group.bench_function("encode", |b| b.iter(|| black_box(id).encode()));
    group.bench_function("decode", |b| b.iter(|| Ulid::decode(black_box(text)).unwrap()));
}

fn ksuid(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("ksuid");
    group.bench_function("new", |b| b.iter(Ksuid::new));
    let text = "0o5Fs0EELR0fUjHjbCnEtdUwQe3";
    let id = Ksuid::decode(text).unwrap();
    group.bench_function("encode", |b| b.iter(|| black_box(id).encode()));
    group.bench_function("decode", |b| b.iter(|| Ksuid::decode(black_box(text)).unwrap()));
}

#[cfg(feature = "generators")]
criterion_group!(benches, generators::bench, uuid, ulid, ksuid);
#[cfg(not(feature = "generators"))]
criterion_group!(benches, uuid, ulid, ksuid);
criterion_main!(benches);
