//! The clients. Each sends a request, waits for the answer, and records both.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context;
use synod::{CallError, Remote};
use synod_kv::service::{Command, Expect, KeyValue, Reply, Version, Versioned};
use synod_sim::linear::{Answer, Kind, Operation};
use synod_transport::rng::Rng;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::calls::Run;
use super::cluster::Cluster;
use super::faults::Act;
use super::node::Role;
use super::{Args, Plant};
use crate::load::Call;
use crate::stage::Stage;

pub(super) type Client = synod::Client<KeyValue>;
type Workers = JoinSet<anyhow::Result<Vec<Call>>>;

/// A key, as one client knows it.
pub(super) struct Key {
    /// It begins with the name of its group, so that one history can have all groups.
    pub(super) name: String,
    /// Of its group.
    pub(super) client: Client,
    /// The last known value.
    seen: Option<(String, Version)>,
}

/// Most clients wait longer than any failover takes. Every third gives up early, so that some outcomes stay unknown.
fn patience(client: u64) -> Duration {
    Duration::from_millis(if client % 3 == 2 { 300 } else { 8000 })
}

/// Starts one node after another, and checks that the cluster accepts a write.
pub(super) async fn build(
    args: &Args,
    folder: &Path,
    role: Role,
    trace: &Path,
) -> anyhow::Result<(Cluster, Stage)> {
    let mut cluster = Cluster::start(folder, role, args.engine, trace)?;
    let stage = Stage::new(Duration::from_secs(args.seconds));
    cluster.grow_to(args.nodes).await?;
    let client = synod::connect(cluster.addresses());
    write(&client, "ready", Some("yes"), Expect::Anything)
        .await
        .context("the cluster does not accept writes")?;
    stage.say(format_args!("started {} nodes; their files are in {}", args.nodes, folder.display()));
    Ok((cluster, stage))
}

/// Starts all clients. They use these groups, or the default group if there are none, and end with what they have recorded.
pub(super) async fn start(
    args: &Args,
    cluster: &Cluster,
    groups: &[String],
    stage: &Stage,
) -> anyhow::Result<Workers> {
    let (mut rng, done, mut workers) = (Rng::new(args.seed), Arc::default(), Vec::new());
    for id in 0..args.clients {
        let nodes = cluster.addresses().into_iter().filter(|_| groups.is_empty());
        workers.push(Worker {
            id,
            keys: keys(args, cluster, groups, patience(id)).await?,
            current: 0,
            single: nodes.map(|node| synod::connect([node]).with_timeout(patience(id))).collect(),
            stage: stage.clone(),
            rng: rng.fork(id),
            reads_stale: args.plant == Some(Plant::StaleRead),
            calls: Vec::new(),
            done: Arc::clone(&done),
        });
    }
    // Only now, because the load of the first ones would delay the others.
    Ok(workers.into_iter().map(Worker::run).collect())
}

/// Calls the clients off, and returns what they recorded.
pub(super) async fn stop(clients: Workers, stage: &Stage, failures: Vec<Act>) -> anyhow::Result<Run> {
    stage.call_off();
    let calls = clients.join_all().await.into_iter().collect::<anyhow::Result<Vec<_>>>()?.concat();
    stage.finish();
    Ok(Run { calls, failures, span: stage.at() })
}

/// All keys of these groups, or of the default group if there are none, with a new session in each group.
pub(super) async fn keys(
    args: &Args,
    cluster: &Cluster,
    groups: &[String],
    timeout: Duration,
) -> anyhow::Result<Vec<Key>> {
    let (remote, mut keys) = (Remote::connect(cluster.addresses()), Vec::new());
    let mut clients = Vec::from_iter(groups.is_empty().then(|| (String::new(), remote.client())));
    let open = |name: String| {
        let groups = remote.groups();
        tokio::spawn(async move { groups.open(&name).await.map(|client| (format!("{name}/"), client)) })
    };
    for opening in Vec::from_iter(groups.iter().cloned().map(open)) {
        clients.push(opening.await??);
    }
    for (prefix, client) in clients {
        let client = client.with_timeout(timeout);
        let names = (0..usize::try_from(args.keys)?).map(|key| format!("{prefix}{}", key_name(key)));
        keys.extend(names.map(|name| Key { name, client: client.clone(), seen: None }));
    }
    Ok(keys)
}

/// The name of a key.
pub(super) fn key_name(key: usize) -> String {
    format!("key-{key:02}")
}

/// The value as text, as used in histories.
pub(super) fn text(found: &Versioned) -> String {
    String::from_utf8_lossy(&found.value).into_owned()
}

/// A linearizable read.
pub(super) async fn read(client: &Client, key: &str) -> Result<Option<Versioned>, CallError> {
    found(client.query(&Command::Read(key.to_owned().into())).await?)
}

/// The value may be outdated.
pub(super) async fn read_stale(client: &Client, key: &str) -> Result<Option<Versioned>, CallError> {
    found(client.query_stale(&Command::Read(key.to_owned().into())).await?)
}

fn found(reply: Reply) -> Result<Option<Versioned>, CallError> {
    match reply {
        Reply::Found(found) => Ok(found),
        _ => Err(CallError::Reply),
    }
}

/// Without a value, it deletes the key.
async fn write(client: &Client, key: &str, value: Option<&str>, expect: Expect) -> Result<Reply, CallError> {
    let value = value.map(|value| value.to_owned().into());
    client.call(&Command::Write { key: key.to_owned().into(), value, expect }).await
}

struct Worker {
    id: u64,
    keys: Vec<Key>,
    /// The position of the last key.
    current: usize,
    /// One client for each node, to read outdated values from the default group.
    single: Vec<Client>,
    stage: Stage,
    rng: Rng,
    reads_stale: bool,
    calls: Vec<Call>,
    /// The number of operations of all clients.
    done: Arc<AtomicU64>,
}

impl Worker {
    async fn run(mut self) -> anyhow::Result<Vec<Call>> {
        let stage = self.stage.clone();
        while !stage.is_over() {
            let (key, kind) = self.next().await?;
            let call = Call::record(&stage, self.id, (&key, &kind), self.send(&key, &kind)).await?;
            self.calls.push(call);
            stage.tick(self.done.fetch_add(1, Ordering::Relaxed) + 1);
        }
        Ok(self.calls)
    }

    /// Waits until the next operation is due, and returns it with its key.
    async fn next(&mut self) -> anyhow::Result<(String, Kind)> {
        if let Some(Operation { key, kind, result, .. }) = self.calls.last().map(|it| &it.operation) {
            // A stale read follows a put at once, while followers may not know yet that it is committed.
            if *result == Answer::Swapped(false) || (self.reads_stale && matches!(kind, Kind::Put(_))) {
                return Ok((key.clone(), Kind::Get));
            }
        }
        sleep(Duration::from_micros(self.rng.below(4000))).await;
        self.current = usize::try_from(self.rng.below(self.keys.len() as u64))?;
        let key = self.keys.get(self.current).context("a key")?;
        let new = format!("{}-{}", self.id, self.calls.len());
        let kind = match self.rng.below(100) {
            0..45 => Kind::Get,
            45..75 => Kind::Put(new),
            75..93 => Kind::CompareAndSet { expect: key.seen.clone().map(|(value, _)| value), new },
            _ => Kind::Delete,
        };
        Ok((key.name.clone(), kind))
    }

    async fn send(&mut self, key: &str, kind: &Kind) -> anyhow::Result<Option<Answer>> {
        let Key { client, seen, .. } = self.keys.get_mut(self.current).context("a key")?;
        let reply = match kind {
            Kind::Get if self.reads_stale => {
                let node = usize::try_from(self.rng.below(self.single.len().max(1) as u64))?;
                read_stale(self.single.get(node).unwrap_or(client), key).await.map(Reply::Found)
            }
            Kind::Get => read(client, key).await.map(Reply::Found),
            Kind::Put(value) => write(client, key, Some(value), Expect::Anything).await,
            // Compares versions, while the history has values. Both mean the same, because no value is written twice.
            Kind::CompareAndSet { new, .. } => {
                let expect = seen.as_ref().map_or(Expect::Absent, |(_, version)| Expect::Version(*version));
                write(client, key, Some(new), expect).await
            }
            Kind::Delete => write(client, key, None, Expect::Anything).await,
        };
        let answer;
        (answer, *seen) = match (kind, reply) {
            (Kind::Get, Ok(Reply::Found(found))) => {
                (Answer::Value(found.as_ref().map(text)), found.map(|it| (text(&it), it.version)))
            }
            (Kind::Put(value), Ok(Reply::Stored(version))) => (Answer::Done, Some((value.clone(), version))),
            (Kind::CompareAndSet { new, .. }, Ok(Reply::Stored(version))) => {
                (Answer::Swapped(true), Some((new.clone(), version)))
            }
            (Kind::CompareAndSet { .. }, Ok(Reply::Mismatch(_))) => return Ok(Some(Answer::Swapped(false))),
            (Kind::Delete, Ok(Reply::Deleted(_))) => (Answer::Done, None),
            (_, Err(CallError::Unknown(_))) => return Ok(Some(Answer::Unknown)),
            (_, Err(CallError::Unavailable(_))) => return Ok(None),
            // No server should give any other answer.
            (_, other) => return Err(other.err().unwrap_or(CallError::Reply).into()),
        };
        Ok(Some(answer))
    }
}
