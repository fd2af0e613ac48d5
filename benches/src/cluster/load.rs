//! Concurrent callers in a closed or an open loop, and what is measured of them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hdrhistogram::Histogram;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::processes::Processes;
use crate::figure::{Figure, Row};
use crate::measure::{Effort, median, number, process_cpu_ns};

/// How long the last requests of a round may take.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
/// For how long a round may wait for its number of requests, and how often it counts them.
const LONGEST_ROUND: Duration = Duration::from_secs(300);
const COUNT_INTERVAL: Duration = Duration::from_millis(20);

/// Makes one request at a time.
pub trait Caller: Send + 'static {
    /// Any error ends the benchmark.
    fn call(&mut self) -> impl Future<Output = Result<()>> + Send;
}

/// How many rounds there are, and for how long each one measures.
pub fn rounds(effort: Effort) -> (usize, Duration) {
    match (effort.quick, effort.long) {
        (true, _) => (1, Duration::from_millis(200)),
        (_, true) => (7, Duration::from_secs(5)),
        _ => (3, Duration::from_secs(2)),
    }
}

/// A round measures for at least this time, and until at least this many requests are answered.
#[derive(Clone, Copy, Debug)]
pub struct Length {
    /// A quarter of it is added for the warm-up.
    pub time: Duration,
    /// At least one, because a short round may fall between two batches of responses.
    pub requests: u64,
}

impl From<Duration> for Length {
    fn from(time: Duration) -> Self {
        Self { time, requests: 1 }
    }
}

/// The result of one round.
#[derive(Debug)]
pub struct Sample {
    /// In nanoseconds.
    latencies: Histogram<u64>,
    time: Duration,
    /// Of the servers, and of this process.
    cpu_ns: Option<(f64, f64)>,
}

impl Sample {
    /// Repeats a blocking operation.
    pub fn of(time: Duration, mut operation: impl FnMut() -> Result<()>) -> Result<Self> {
        let (mut latencies, start) = (Histogram::new(3)?, Instant::now());
        while start.elapsed() < time {
            let begun = Instant::now();
            operation()?;
            latencies.record(begun.elapsed().as_nanos().try_into()?)?;
        }
        Ok(Self { latencies, time: start.elapsed(), cpu_ns: None })
    }

    /// Operations per second.
    pub fn throughput(&self) -> f64 {
        number(self.latencies.len()) / self.time.as_secs_f64()
    }
}

/// The medians of some rounds. `metric` is the name for their throughput.
pub fn figures(row: &Row, metric: &str, samples: &[Sample]) -> Vec<Figure> {
    let mut figures = Vec::new();
    let mut add = |metric: &str, unit, value: &dyn Fn(&Sample) -> Option<f64>| {
        let values: Option<Vec<_>> = samples.iter().map(value).collect();
        figures.extend(values.map(|values| row.figure(metric, median(&values), unit)));
    };
    add(metric, "1/s", &|it| Some(it.throughput()));
    for (name, quantile) in [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999)] {
        add(name, "µs", &|it| Some(number(it.latencies.value_at_quantile(quantile)) / 1e3));
    }
    add("server CPU per op", "µs", &|it| Some(it.cpu_ns?.0 / number(it.latencies.len()) / 1e3));
    add("client CPU per op", "µs", &|it| Some(it.cpu_ns?.1 / number(it.latencies.len()) / 1e3));
    figures
}

enum Phase {
    WarmingUp,
    Measuring(Histogram<u64>),
    Over,
}

/// Runs one round, after its warm-up. Returns the callers once all have their last response.
///
/// Without a rate, each caller sends a request as soon as it has a response. With one, requests are scheduled at fixed intervals and given to
/// the callers in turn. Their latency counts from the scheduled time, so a stall is charged to every request that it delays.
pub async fn round<C: Caller>(
    callers: Vec<C>,
    servers: &Processes,
    Length { time, requests }: Length,
    rate: Option<u32>,
) -> Result<(Sample, Vec<C>)> {
    let (phase, mut tasks, mut queues) = (Arc::new(Mutex::new(Phase::WarmingUp)), JoinSet::new(), Vec::new());
    for caller in callers {
        // The rate and the time bound it.
        let (queue, schedule) = mpsc::unbounded_channel();
        queues.push(queue);
        tasks.spawn(repeat(caller, rate.map(|_| schedule), Arc::clone(&phase)));
    }
    let pacer = rate.map(|rate| spawn_blocking(move || pace(&queues, rate)));
    sleep(time / 4).await;
    let (begun, server_cpu, own_cpu) = (Instant::now(), servers.cpu_time()?, process_cpu_ns());
    *lock(&phase) = Phase::Measuring(Histogram::new(3)?);
    sleep(time).await;
    let needs_more = || matches!(&*lock(&phase), Phase::Measuring(it) if it.len() < requests);
    while needs_more() && begun.elapsed() < LONGEST_ROUND {
        if let Some(ended) = tasks.try_join_next() {
            ended?.context("a request has failed")?;
        }
        sleep(COUNT_INTERVAL).await;
    }
    let measured = std::mem::replace(&mut *lock(&phase), Phase::Over);
    let time = begun.elapsed();
    let cpu_ns = Some(((servers.cpu_time()? - server_cpu).as_secs_f64() * 1e9, process_cpu_ns() - own_cpu));
    let mut callers = Vec::new();
    while let Some(caller) = timeout(DRAIN_TIMEOUT, tasks.join_next()).await.context("a request hangs")? {
        callers.push(caller?.context("a request has failed")?);
    }
    if let Some(pacer) = pacer {
        pacer.await?;
    }
    let Phase::Measuring(latencies) = measured else { anyhow::bail!("the round has not begun") };
    ensure!(latencies.len() >= requests, "only {} requests were answered within {time:?}", latencies.len());
    Ok((Sample { latencies, time, cpu_ns }, callers))
}

async fn repeat<C: Caller>(
    mut caller: C,
    mut schedule: Option<mpsc::UnboundedReceiver<Instant>>,
    phase: Arc<Mutex<Phase>>,
) -> Result<C> {
    loop {
        let begun = match &mut schedule {
            Some(schedule) => schedule.recv().await,
            None => Some(Instant::now()),
        };
        let Some(begun) = begun else { return Ok(caller) };
        caller.call().await?;
        match &mut *lock(&phase) {
            Phase::WarmingUp => {}
            Phase::Measuring(latencies) => latencies.record(begun.elapsed().as_nanos().try_into()?)?,
            Phase::Over => return Ok(caller),
        }
    }
}

/// Runs until a caller has ended. It needs a thread, because tokio's timers have a resolution of a millisecond.
fn pace(queues: &[mpsc::UnboundedSender<Instant>], rate: u32) {
    let (mut due, interval) = (Instant::now(), Duration::from_secs(1) / rate.max(1));
    for queue in queues.iter().cycle() {
        due += interval;
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        if queue.send(due).is_err() {
            return;
        }
    }
}

fn lock(phase: &Mutex<Phase>) -> MutexGuard<'_, Phase> {
    phase.lock().unwrap_or_else(PoisonError::into_inner)
}
