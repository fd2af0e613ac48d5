//! A node in a process of its own, set up like `synod-kv`. It gets requests as lines on its input, and ends with that.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use synod::{App, Consistency, Node, Replica, Start};
use synod_kv::service::{self, KeyValue};
use tokio::task::spawn_blocking;

/// The map of `synod-kv`, with many writes per command so that it fills quickly.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Batched(KeyValue);

impl App for Batched {
    type Command = Vec<service::Command>;
    type Reply = ();

    fn apply(&mut self, commands: Self::Command, index: u64) {
        for command in commands {
            self.0.apply(command, index);
        }
    }
}

/// What a node answers, once it has done what was asked.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) id: u64,
    pub(crate) address: String,
    pub(crate) term: u64,
    pub(crate) is_leader: bool,
    pub(crate) keys: usize,
    /// These count from the last request `reset`.
    pub(crate) cpu: Duration,
    pub(crate) peak_kib: u64,
    /// The most CPU time that the runtime has used between two ticks of a timer. Unlike a pause, it doesn't depend on the disk or the scheduler.
    pub(crate) longest_step: Duration,
}

pub(crate) async fn serve(data: &str, address: &str, seeds: &[String]) -> Result<()> {
    let longest_step = Arc::new(AtomicU64::new(0));
    tokio::spawn(time_steps(Arc::clone(&longest_step)));
    let builder = Node::builder(data, Batched::default()).listen(address);
    let builder = builder.options(|options| options.driver.fast_service = true);
    let start = match seeds {
        [] if std::path::Path::new(data).join("identity").exists() => Start::Existing,
        [] => Start::Create,
        seeds => Start::join(seeds),
    };
    let node = builder.start(start).await?;
    let mut cpu_before = Duration::ZERO;
    while let Some(request) = spawn_blocking(|| std::io::stdin().lines().next()).await? {
        match request?.as_str() {
            "report" => {}
            "reset" => {
                cpu_before = cpu_time(ClockId::ProcessCPUTime);
                longest_step.store(0, Ordering::Relaxed);
                std::fs::write("/proc/self/clear_refs", "5").context("resetting the peak of memory")?;
            }
            "snapshot" => drop(node.handle().snapshot().await?),
            "compare" => compare(&node).await?,
            other => bail!("unknown request {other:?}"),
        }
        let status = node.status();
        let report = Report {
            id: status.id,
            address: node.address().to_string(),
            term: status.term,
            is_leader: status.leader == Some(status.id),
            keys: node.read(Consistency::Linearizable, |map| map.0.len()).await?,
            cpu: cpu_time(ClockId::ProcessCPUTime) - cpu_before,
            longest_step: Duration::from_micros(longest_step.load(Ordering::Relaxed)),
            peak_kib: synod_kit::proc::peak_kib(std::process::id())?,
        };
        println!("{}", serde_json::to_string(&report)?);
    }
    Ok(())
}

/// Has all nodes compute the checksum of their state, and waits for that of the leader.
async fn compare(leader: &Node<Replica<Batched>>) -> Result<()> {
    let next_check = || leader.handle().read(Consistency::Stale, Replica::check);
    let first = next_check().await?;
    leader.handle().propose(first.clone()).await?;
    while next_check().await? == first {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

async fn time_steps(longest_us: Arc<AtomicU64>) {
    loop {
        let before = cpu_time(ClockId::ThreadCPUTime);
        tokio::time::sleep(Duration::from_millis(2)).await;
        let used = cpu_time(ClockId::ThreadCPUTime) - before;
        longest_us.fetch_max(used.as_micros().try_into().unwrap_or(u64::MAX), Ordering::Relaxed);
    }
}

fn cpu_time(clock: ClockId) -> Duration {
    clock_gettime(clock).try_into().unwrap_or_default()
}
