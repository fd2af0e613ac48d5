//! What the callers do, and how a round is measured and checked.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use synod_benches::measure::{number, process_cpu_ns};
use synod_kit::Wait;
use tokio::task::JoinSet;

const PAYLOAD: [u8; 64] = [7; 64];

/// A node takes a snapshot after this many commands, and then keeps this many entries. These are openraft's defaults.
pub(crate) const SNAPSHOT_AFTER: u64 = 5000;
pub(crate) const KEPT_ENTRIES: u64 = 1000;

/// Three running nodes, one of which leads.
pub(crate) trait Cluster {
    type Caller: Caller;

    /// Returns a caller of the leader.
    fn caller(&self) -> Self::Caller;
    /// How many bytes of commands each node has applied.
    async fn applied(&self) -> Result<Vec<u64>>;
    async fn stop(self) -> Result<()>;
}

pub(crate) trait Caller: Clone + Send + 'static {
    /// Returns once the leader has applied the command.
    fn call(&self, command: Bytes) -> impl Future<Output = Result<()>> + Send;
}

/// What one round has measured.
pub(crate) struct Round {
    pub(crate) rate: f64,
    pub(crate) cpu_ns: f64,
}

/// Lets each caller send `each` commands, after a warm-up.
pub(crate) async fn measure(cluster: impl Cluster, callers: u64, each: u64) -> Result<Round> {
    let warm_up = each.div_ceil(4);
    load(&cluster, callers, warm_up).await?;
    let (begun, cpu_before) = (Instant::now(), process_cpu_ns());
    load(&cluster, callers, each).await?;
    let (elapsed, commands) = (begun.elapsed(), number(callers * each));
    wait_until_applied(&cluster, callers * (warm_up + each) * PAYLOAD.len() as u64).await?;
    let cpu_ns = (process_cpu_ns() - cpu_before) / commands;
    cluster.stop().await?;
    Ok(Round { rate: commands / elapsed.as_secs_f64(), cpu_ns })
}

async fn load(cluster: &impl Cluster, callers: u64, each: u64) -> Result<()> {
    let mut tasks = JoinSet::new();
    for _ in 0..callers {
        let caller = cluster.caller();
        tasks.spawn(async move {
            for _ in 0..each {
                caller.call(Bytes::copy_from_slice(&PAYLOAD)).await?;
            }
            Ok(())
        });
    }
    tasks.join_all().await.into_iter().collect()
}

/// Followers may learn of the last commit only with the next heartbeat.
async fn wait_until_applied(cluster: &impl Cluster, bytes: u64) -> Result<()> {
    let check = async || {
        let applied = cluster.applied().await?;
        ensure!(applied == [bytes; 3], "the nodes have applied {applied:?} bytes instead of {bytes}");
        Ok(())
    };
    Wait::within(Duration::from_secs(10)).eventually_async("the followers", check).await
}
