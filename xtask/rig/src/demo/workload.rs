//! The clients. Each sends a request, waits for the answer, and records both.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::stage::Stage;
use anyhow::Context;
use synod::{Admin, CallError, Remote};
use synod_kv::service::{Command, Expect, KeyValue, Reply, Version, Versioned};
use synod_sim::linear::{Answer, Kind, Operation};
use synod_transport::rng::Rng;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::calls::Call;
use super::cluster::Cluster;
use super::{Args, Plant};

pub(super) type Client = synod::Client<KeyValue>;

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

/// Adds one node after another, and checks that the cluster accepts a write.
pub(super) async fn build(cluster: &mut Cluster, count: usize) -> anyhow::Result<()> {
    for node in 1..count {
        cluster.add()?;
        let added = Admin::connect(cluster.addresses()).promote(node as u64 + 1).await;
        added.with_context(|| format!("node {} can't join", node + 1))?;
    }
    let client = synod::connect(cluster.addresses());
    write(&client, "ready", Some("yes"), Expect::Anything)
        .await
        .context("the cluster does not accept writes")?;
    Ok(())
}

/// The running clients.
pub(super) struct Clients {
    tasks: JoinSet<anyhow::Result<Worker>>,
}

impl Clients {
    /// Starts them all. They use these groups, or the default group if there are none.
    pub(super) async fn start(
        args: &Args,
        cluster: &Cluster,
        groups: &[String],
        stage: &Stage,
    ) -> anyhow::Result<Self> {
        let done = Arc::new(AtomicU64::new(0));
        let (mut rng, mut tasks) = (Rng::new(args.seed), JoinSet::new());
        // Before any of them runs, because their load would delay the others.
        let mut all = Vec::new();
        for id in 0..args.clients {
            all.push(keys(args, cluster, groups, patience(id)).await?);
        }
        for (id, keys) in (0..).zip(all) {
            let nodes = cluster.addresses().into_iter().filter(|_| groups.is_empty());
            let worker = Worker {
                id,
                single: nodes.map(|node| synod::connect([node]).with_timeout(patience(id))).collect(),
                stage: stage.clone(),
                rng: rng.fork(id),
                plant: args.plant,
                written: 0,
                calls: Vec::new(),
            };
            tasks.spawn(worker.run(keys, Arc::clone(&done)));
        }
        Ok(Self { tasks })
    }

    /// Waits until all have stopped, and returns what they recorded.
    pub(super) async fn stop(mut self) -> anyhow::Result<Vec<Call>> {
        let mut calls = Vec::new();
        while let Some(ended) = self.tasks.join_next().await {
            calls.extend(ended??.calls);
        }
        Ok(calls)
    }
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
    /// One client for each node, to read outdated values from the default group.
    single: Vec<Client>,
    stage: Stage,
    rng: Rng,
    plant: Option<Plant>,
    written: u64,
    calls: Vec<Call>,
}

impl Worker {
    async fn run(mut self, mut keys: Vec<Key>, done: Arc<AtomicU64>) -> anyhow::Result<Self> {
        while !self.stage.is_over() {
            let at = usize::try_from(self.rng.below(keys.len() as u64))?;
            let key = keys.get_mut(at).context("a key")?;
            match self.rng.below(100) {
                0..45 => self.get(key).await?,
                45..75 => {
                    self.put(key).await?;
                    if self.plant.is_some() {
                        // Read at once, while followers may not know yet that the write is committed.
                        self.get(key).await?;
                    }
                }
                75..93 => self.compare_and_set(key).await?,
                _ => self.delete(key).await?,
            }
            self.stage.tick(done.fetch_add(1, Ordering::Relaxed) + 1);
            sleep(Duration::from_micros(self.rng.below(4000))).await;
        }
        Ok(self)
    }

    async fn get(&mut self, key: &mut Key) -> anyhow::Result<()> {
        let invoke = self.stage.nanos();
        let found = match self.plant {
            Some(Plant::StaleRead) => {
                let node = usize::try_from(self.rng.below(self.single.len().max(1) as u64))?;
                read_stale(self.single.get(node).unwrap_or(&key.client), &key.name).await
            }
            _ => read(&key.client, &key.name).await,
        };
        let answer = found.map(|found| {
            key.seen = found.as_ref().map(|found| (text(found), found.version));
            Answer::Value(found.as_ref().map(text))
        });
        self.note(key.name.clone(), Kind::Get, invoke, answer)
    }

    async fn put(&mut self, key: &mut Key) -> anyhow::Result<()> {
        let (value, invoke) = (self.new_value(), self.stage.nanos());
        let answer = match write(&key.client, &key.name, Some(&value), Expect::Anything).await {
            Ok(Reply::Stored(version)) => {
                key.seen = Some((value.clone(), version));
                Ok(Answer::Done)
            }
            other => other.and(Err(CallError::Reply)),
        };
        self.note(key.name.clone(), Kind::Put(value), invoke, answer)
    }

    /// Compares versions, while the history has values. Both mean the same, because no value is written twice.
    async fn compare_and_set(&mut self, key: &mut Key) -> anyhow::Result<()> {
        let (expect, condition) = match key.seen.clone() {
            None => (None, Expect::Absent),
            Some((value, version)) => (Some(value), Expect::Version(version)),
        };
        let (new, invoke) = (self.new_value(), self.stage.nanos());
        let answer = match write(&key.client, &key.name, Some(&new), condition).await {
            Ok(Reply::Stored(version)) => {
                key.seen = Some((new.clone(), version));
                Ok(Answer::Swapped(true))
            }
            Ok(Reply::Mismatch(_)) => Ok(Answer::Swapped(false)),
            other => other.and(Err(CallError::Reply)),
        };
        let missed = matches!(answer, Ok(Answer::Swapped(false)));
        self.note(key.name.clone(), Kind::CompareAndSet { expect, new }, invoke, answer)?;
        if missed { self.get(key).await } else { Ok(()) }
    }

    async fn delete(&mut self, key: &mut Key) -> anyhow::Result<()> {
        let invoke = self.stage.nanos();
        let answer = match write(&key.client, &key.name, None, Expect::Anything).await {
            Ok(Reply::Deleted(_)) => {
                key.seen = None;
                Ok(Answer::Done)
            }
            other => other.and(Err(CallError::Reply)),
        };
        self.note(key.name.clone(), Kind::Delete, invoke, answer)
    }

    fn new_value(&mut self) -> String {
        self.written += 1;
        format!("{}-{}", self.id, self.written)
    }

    /// Records an operation. An answer that no server should give ends the run.
    fn note(
        &mut self,
        key: String,
        kind: Kind,
        invoke: u64,
        answer: Result<Answer, CallError>,
    ) -> anyhow::Result<()> {
        let ended = self.stage.nanos();
        let (result, complete, refused) = match answer {
            Ok(answer) => (answer, Some(ended), false),
            Err(CallError::Unknown(_)) => (Answer::Unknown, None, false),
            Err(CallError::Unavailable(_)) => (Answer::Unknown, None, true),
            Err(error) => return Err(error).with_context(|| format!("{kind:?} of {key}")),
        };
        let operation = Operation { client: self.id, key, kind, invoke, complete, result };
        self.calls.push(Call { operation, ended, refused });
        Ok(())
    }
}
