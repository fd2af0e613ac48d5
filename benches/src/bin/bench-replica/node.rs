//! The process of a node, with its callers. It reads an optional [`Load`] as a line of JSON, answers with a [`Report`], and ends when its
//! input does.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_benches::cluster::data::{VALUE_BYTES, key, lengths, new_value};
use synod_benches::measure::process_cpu_ns;
use synod_kit::load::{Caller, Round, percentile};
use synod_transport::rng::Rng;
use tokio::task::{JoinSet, spawn_blocking};

use crate::{System, state};

#[derive(Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) system: System,
    pub(crate) data: PathBuf,
    pub(crate) listen: String,
    /// Where the nodes reach each other.
    pub(crate) addresses: Vec<String>,
    /// This node's place among them.
    pub(crate) number: usize,
}

/// A node of either system. Its calls work on a leader and on a follower.
pub(crate) trait Node: Clone + Send + Sync + 'static {
    /// Returns once a quorum has synced the command, and the leader has applied it.
    fn write(&self, command: Bytes) -> impl Future<Output = Result<()>> + Send;
    /// A linearizable read of this node's state, without a lease.
    fn read(&self, key: String) -> impl Future<Output = Result<Option<Bytes>>> + Send;
    /// How many puts this node has applied.
    async fn puts(&self) -> Result<u64>;
    fn is_leader(&self) -> bool;
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Operation {
    /// Writes each key once, and measures nothing.
    Fill,
    Put,
    Read,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Load {
    pub(crate) operation: Operation,
    pub(crate) callers: u64,
    pub(crate) keys: u64,
    pub(crate) time: Duration,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Report {
    /// How many puts of this load were acknowledged.
    pub(crate) acknowledged: u64,
    pub(crate) measured: Option<Measured>,
    /// How many puts the node has applied.
    pub(crate) puts: u64,
    pub(crate) is_leader: bool,
    /// Of the whole process, since it started.
    pub(crate) cpu_ns: f64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Measured {
    pub(crate) throughput: f64,
    pub(crate) p50: Duration,
    pub(crate) p99: Duration,
    /// Including those before and after the measurement.
    pub(crate) all_calls: u64,
}

/// Picks its keys at random from a share of its own, so it knows what the last one must contain.
struct User<N> {
    node: N,
    load: Load,
    number: u64,
    rng: Rng,
    calls: u64,
    last_put: Option<(String, Bytes)>,
}

pub(crate) async fn serve(node: impl Node) -> Result<()> {
    while let Some(line) = spawn_blocking(|| std::io::stdin().lines().next()).await? {
        let (acknowledged, measured) = match serde_json::from_str::<Option<Load>>(&line?)? {
            None => (0, None),
            Some(load) if load.operation == Operation::Fill => (fill(&node, load).await?, None),
            Some(load) => {
                let measured = measure(&node, load).await?;
                (if load.operation == Operation::Put { measured.all_calls } else { 0 }, Some(measured))
            }
        };
        let (puts, is_leader) = (node.puts().await?, node.is_leader());
        let report = Report { acknowledged, measured, puts, is_leader, cpu_ns: process_cpu_ns() };
        println!("{}", serde_json::to_string(&report)?);
    }
    Ok(())
}

async fn fill(node: &impl Node, Load { callers, keys, .. }: Load) -> Result<u64> {
    // A new leader of openraft refuses writes until a quorum has acknowledged it. A linearizable read waits for that.
    node.read(key(0)).await?;
    let mut tasks = JoinSet::new();
    for caller in 0..callers {
        let node = node.clone();
        tasks.spawn(async move {
            for number in caller * keys / callers..(caller + 1) * keys / callers {
                node.write(state::put(&key(number), &new_value(VALUE_BYTES))).await?;
            }
            Ok(())
        });
    }
    tasks.join_all().await.into_iter().collect::<Result<()>>().map(|()| keys)
}

async fn measure(node: &impl Node, load: Load) -> Result<Measured> {
    let seed = node.puts().await? * load.callers;
    let user = |number| User {
        node: node.clone(),
        load,
        number,
        rng: Rng::new(seed + number),
        calls: 0,
        last_put: None,
    };
    let (sample, users) = Round::new(load.time).run((0..load.callers).map(user), || Ok([])).await?;
    let (all_calls, mut checks) = (users.iter().map(|it| it.calls).sum(), JoinSet::new());
    for user in users {
        checks.spawn(user.check_last_put());
    }
    checks.join_all().await.into_iter().collect::<Result<()>>()?;
    let latency = |percent| percentile(&sample.latencies, percent).copied().context("nothing was answered");
    Ok(Measured { throughput: sample.throughput(), p50: latency(50.0)?, p99: latency(99.0)?, all_calls })
}

impl<N: Node> Caller for User<N> {
    async fn call(&mut self) -> Result<bool> {
        let Load { operation, callers, keys, .. } = self.load;
        let key = key(self.number + callers * (self.rng.next_u64() % (keys / callers).max(1)));
        self.calls += 1;
        if operation == Operation::Read {
            let len = self.node.read(key).await?.context("a key is absent")?.len();
            ensure!(lengths(VALUE_BYTES).contains(&len), "a value has {len} bytes");
        } else {
            let value = new_value(VALUE_BYTES);
            self.node.write(state::put(&key, &value)).await?;
            self.last_put = Some((key, value));
        }
        Ok(true)
    }
}

impl<N: Node> User<N> {
    async fn check_last_put(self) -> Result<()> {
        let Some((key, value)) = self.last_put else { return Ok(()) };
        ensure!(
            self.node.read(key.clone()).await? == Some(value),
            "{key} doesn't have the value of its last put"
        );
        Ok(())
    }
}
