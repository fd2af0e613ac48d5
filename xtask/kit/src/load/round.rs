//! Concurrent callers in a closed or an open loop.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::sample::Sample;

/// How long the last requests of a round may take.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
/// For how long a round may wait for its number of requests, and how often it counts them.
const LONGEST_ROUND: Duration = Duration::from_secs(300);
const COUNT_INTERVAL: Duration = Duration::from_millis(20);

/// Makes one request at a time.
pub trait Caller: Send + 'static {
    /// Returns whether the request counts. Any error fails the round.
    fn call(&mut self) -> impl Future<Output = Result<bool>> + Send;
}

/// The settings of a round.
#[derive(Clone, Copy, Debug)]
pub struct Round {
    /// For how long the callers run before the measurement.
    pub warm_up: Duration,
    /// The round measures for at least this time.
    pub time: Duration,
    /// It goes on until this many requests are answered. A short round may fall between two batches of responses.
    pub requests: u64,
    /// Without a rate, each caller sends a request as soon as it has a response. With one, this many requests per second are given to the
    /// callers in turn. Their latency counts from the scheduled time, so a stall is charged to every request that it delays.
    pub rate: Option<u32>,
    /// Whether to record latencies, which reads the clock twice per request.
    pub has_latencies: bool,
}

#[derive(Default)]
struct Progress {
    is_warm: AtomicBool,
    is_over: AtomicBool,
    /// Since the warm-up.
    answered: AtomicU64,
}

impl Round {
    /// A closed loop that records latencies. A quarter of the time is added for the warm-up.
    pub fn new(time: Duration) -> Self {
        Self { warm_up: time / 4, time, requests: 1, rate: None, has_latencies: true }
    }

    /// Runs each caller in a task, and returns them once all have their last response. The counters become [`Sample::costs`].
    pub async fn run<C: Caller, const N: usize>(
        self,
        callers: impl IntoIterator<Item = C>,
        counters: impl Fn() -> Result<[f64; N]>,
    ) -> Result<(Sample, Vec<C>)> {
        let (progress, mut tasks, mut queues) = (Arc::new(Progress::default()), JoinSet::new(), Vec::new());
        for caller in callers {
            // The rate and the time bound it.
            let (queue, schedule) = self.rate.map(|_| mpsc::unbounded_channel()).unzip();
            queues.extend(queue);
            tasks.spawn(self.repeat(caller, schedule, Arc::clone(&progress)));
        }
        let pacer = self.rate.map(|rate| spawn_blocking(move || pace(&queues, rate)));
        sleep(self.warm_up).await;
        let (begun, before) = (Instant::now(), counters()?);
        progress.is_warm.store(true, Relaxed);
        sleep(self.time).await;
        while progress.answered.load(Relaxed) < self.requests && begun.elapsed() < LONGEST_ROUND {
            if let Some(ended) = tasks.try_join_next() {
                ended??;
            }
            sleep(COUNT_INTERVAL).await;
        }
        progress.is_over.store(true, Relaxed);
        let (requests, time, after) = (progress.answered.load(Relaxed), begun.elapsed(), counters()?);
        let (mut callers, mut latencies) = (Vec::new(), Vec::new());
        while let Some(ended) = timeout(DRAIN_TIMEOUT, tasks.join_next()).await.context("a request hangs")? {
            let (caller, own) = ended??;
            callers.push(caller);
            latencies.extend(own);
        }
        if let Some(pacer) = pacer {
            pacer.await?;
        }
        ensure!(requests >= self.requests, "only {requests} requests were answered within {time:?}");
        let costs = after.iter().zip(before).map(|(after, before)| (after - before) / requests as f64);
        Ok((Sample { requests, time, latencies, costs: costs.collect() }, callers))
    }

    async fn repeat<C: Caller>(
        self,
        mut caller: C,
        mut schedule: Option<mpsc::UnboundedReceiver<Instant>>,
        progress: Arc<Progress>,
    ) -> Result<(C, Vec<Duration>)> {
        let mut latencies = Vec::new();
        loop {
            let due = match &mut schedule {
                Some(schedule) => match schedule.recv().await {
                    None => break,
                    due => due,
                },
                None => None,
            };
            let begun = self.has_latencies.then(|| due.unwrap_or_else(Instant::now));
            let counts = caller.call().await.context("a request has failed")?;
            if progress.is_over.load(Relaxed) {
                break;
            }
            if counts && progress.is_warm.load(Relaxed) {
                progress.answered.fetch_add(1, Relaxed);
                latencies.extend(begun.map(|begun| begun.elapsed()));
            }
        }
        Ok((caller, latencies))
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
