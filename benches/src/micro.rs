//! Runs ordinary criterion benchmarks, and turns their samples into figures.
//!
//! A group is a table, with a name such as `vector clock/processes=3`, and each function in it is an implementation. The metric is
//! `CPU per op [ns]`, unless the parameter of the `BenchmarkId` names another one. Times are divided by the group's `Throughput::Elements`.

use std::fs::{self, File};
use std::hint::black_box;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::sync::Barrier;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail};
use criterion::measurement::{Measurement, ValueFormatter, WallTime};
use criterion::{BenchmarkGroup, BenchmarkId, SamplingMode, Throughput};
use rustix::stdio::dup2_stdout;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::figure::{Figure, Row};
use crate::measure::{Effort, number, thread_cpu_ns};
use crate::runner::{print, summarize};

/// Criterion with our measurement.
pub type Criterion = criterion::Criterion<ThreadCpu>;
/// The implementations that compete in one workload.
pub type Group<'a> = BenchmarkGroup<'a, ThreadCpu>;

/// The metric for [`two_threads`].
pub const TWO_THREADS: &str = "two threads [M/s]";

/// Runs the benchmarks, and prints their figures. Several short passes let the implementations take turns.
pub fn run(effort: Effort, mut benchmarks: impl FnMut(&mut Criterion) -> Result<()>) -> Result<()> {
    let (passes, millis) = if effort.quick { (1, 5) } else { (3, 40) };
    // Criterion's own report would get between the lines of JSON.
    let stdout = std::io::stdout().as_fd().try_clone_to_owned()?;
    dup2_stdout(File::create("/dev/null")?)?;
    let mut samples = Vec::new();
    for pass in 1..=passes {
        eprintln!("pass {pass} of {passes}");
        // A new directory has no results of benchmarks that have since been renamed.
        let directory = tempfile::tempdir()?;
        let mut criterion = criterion::Criterion::default()
            .with_measurement(ThreadCpu)
            .without_plots()
            .output_directory(directory.path())
            .warm_up_time(Duration::from_millis(millis) / 4)
            .measurement_time(Duration::from_millis(millis))
            .sample_size(10)
            .nresamples(1001);
        benchmarks(&mut criterion)?;
        collect(directory.path(), &mut samples)?;
    }
    dup2_stdout(stdout)?;
    samples.sort_by_key(|(written, _)| *written);
    print(&summarize(&Vec::from_iter(samples.into_iter().map(|(_, figure)| figure))))
}

/// A group whose samples all have the same length, with this many operations in an iteration.
pub fn group(criterion: &mut Criterion, name: impl Into<String>, operations: u64) -> Group<'_> {
    let mut group = criterion.benchmark_group(name);
    group.sampling_mode(SamplingMode::Flat).throughput(Throughput::Elements(operations));
    group
}

/// Measures an operation on one thread.
pub fn single<T>(group: &mut Group<'_>, name: &str, metric: &str, mut operation: impl FnMut() -> T) {
    group.bench_function(BenchmarkId::new(name, metric), |bencher| bencher.iter(&mut operation));
}

/// Measures writing a value to postcard and JSON, into memory that is reused, and reading it back.
pub fn serde<T: Serialize + DeserializeOwned>(group: &mut Group<'_>, name: &str, value: &T) {
    let (binary, json) = (must(postcard::to_allocvec(value)), must(serde_json::to_string(value)));
    let (mut slice, mut vector) = (binary.clone(), Vec::new());
    single(group, name, "to postcard", || {
        black_box(must(postcard::to_slice(black_box(value), &mut slice))).len()
    });
    single(group, name, "from postcard", || must(postcard::from_bytes::<T>(black_box(&binary))));
    single(group, name, "to JSON", || {
        vector.clear();
        must(serde_json::to_writer(&mut vector, black_box(value)));
        black_box(&vector).len()
    });
    single(group, name, "from JSON", || must(serde_json::from_str::<T>(black_box(&json))));
}

/// Measures an operation on one thread, and on two that share its object.
pub fn shared<T>(group: &mut Group<'_>, name: &str, operation: impl Fn() -> T + Sync) {
    group.bench_function(name, |bencher| bencher.iter(&operation));
    group.bench_function(BenchmarkId::new(name, TWO_THREADS), |bencher| {
        // With few operations, the warm-up would only measure the start of the thread.
        bencher.iter_custom(|count| two_threads(count * 10_000, || (), &operation) / 10_000.0);
    });
}

/// The elapsed nanoseconds per `count` operations, while two threads run that many each. Both first call `ready`.
pub fn two_threads<T>(count: u64, ready: fn(), operation: impl Fn() -> T + Sync) -> f64 {
    let barrier = Barrier::new(2);
    let thread = || {
        barrier.wait();
        ready();
        let start = Instant::now();
        (0..count).for_each(|_| drop(black_box(operation())));
        start..Instant::now()
    };
    let (this, other) = std::thread::scope(|scope| {
        let other = scope.spawn(thread);
        (thread(), must(other.join().ok()))
    });
    (this.end.max(other.end) - this.start.min(other.start)).as_secs_f64() * 1e9 / 2.0
}

/// Ends the program if an operation has failed, which would look fast. A function of criterion can't return an error.
pub fn must<T, E>(outcome: impl Context<T, E>) -> T {
    outcome.context("an operation has failed").unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        std::process::exit(1)
    })
}

/// The CPU time of the thread in nanoseconds, which other programs disturb less than elapsed time.
pub struct ThreadCpu;

impl Measurement for ThreadCpu {
    type Intermediate = f64;
    type Value = f64;

    fn start(&self) -> f64 {
        thread_cpu_ns()
    }
    fn end(&self, start: f64) -> f64 {
        thread_cpu_ns() - start
    }
    fn add(&self, first: &f64, second: &f64) -> f64 {
        first + second
    }
    fn zero(&self) -> f64 {
        0.0
    }
    fn to_f64(&self, value: &f64) -> f64 {
        *value
    }
    fn formatter(&self) -> &dyn ValueFormatter {
        WallTime.formatter()
    }
}

#[derive(Deserialize)]
struct SavedId {
    group_id: String,
    function_id: String,
    value_str: Option<String>,
    throughput: Option<Throughput>,
}

#[derive(Deserialize)]
struct SavedSamples {
    iters: Vec<f64>,
    times: Vec<f64>,
}

/// Adds a figure for each sample below a directory, with the time at which criterion saved it.
fn collect(directory: &Path, samples: &mut Vec<(SystemTime, Figure)>) -> Result<()> {
    let file = directory.join("new/sample.json");
    for entry in fs::read_dir(directory).into_iter().flatten() {
        collect(&entry?.path(), samples)?;
    }
    let Ok(metadata) = file.metadata() else { return Ok(()) };
    let id: SavedId = serde_json::from_slice(&fs::read(file.with_file_name("benchmark.json"))?)?;
    let saved: SavedSamples = serde_json::from_slice(&fs::read(file)?)?;
    let mut parts = id.group_id.split('/');
    let mut row = Row::new(parts.next().unwrap_or_default(), id.function_id);
    for parameter in parts {
        let (name, value) = parameter.split_once('=').context("a group's parameter isn't NAME=NUMBER")?;
        row = row.with(name, value.parse()?);
    }
    let column = id.value_str.as_deref().unwrap_or("CPU per op [ns]");
    let (metric, unit) = column.trim_end_matches(']').split_once(" [").unwrap_or((column, "ns"));
    let operations = if let Some(Throughput::Elements(count)) = id.throughput { number(count) } else { 1.0 };
    for (time, iterations) in saved.times.iter().zip(saved.iters) {
        let nanos = time / iterations / operations;
        let value = match unit {
            "ns" => nanos,
            "us" => nanos / 1e3,
            "ms" => nanos / 1e6,
            "M/s" => 1e3 / nanos,
            _ => bail!("{column} has an unknown unit"),
        };
        samples.push((metadata.modified()?, row.figure(metric, value, unit)));
    }
    Ok(())
}
