//! Clients that read and write. They all begin on the same tick and use the same few keys, so a light load still has many conflicts.

use std::time::Duration;

use anyhow::Result;
use synod::transport::rng::Rng;
use synod::{CallError, ChangeError, Client, RegisterClient, Remote};
use synod_sim::linear::{Answer, Kind};
use tokio::time::{sleep, timeout};

use super::args::Plant;
use super::groups;
use super::journal::{Recorder, group_of, reason};
use crate::app::{Command, Get, Store};
use crate::load::Call;
use crate::torture::control::Engine;

pub(super) const COUNT: u64 = 4;
const TICK_NANOS: u64 = 200_000_000;
const OPERATIONS_PER_TICK: u64 = 2;
/// Then other keys are used. Old values stay to be checked, and unknown outcomes don't pile up on a key.
const EPOCH_NANOS: u64 = 4_000_000_000;
const KEYS_PER_EPOCH: u64 = 2;

pub(super) struct Worker {
    id: u64,
    backend: Backend,
    /// If there are any, it uses these in place of the default group.
    groups: groups::Clients,
    timeout: Duration,
    plant: Option<Plant>,
    recorder: Recorder,
    rng: Rng,
    written: u64,
    /// The key and value that it saw last.
    seen: Option<(String, Option<String>)>,
}

enum Backend {
    Log(Client<Store>),
    Registers(RegisterClient),
}

impl Worker {
    pub(super) fn new(
        id: u64,
        remote: &Remote,
        engine: Engine,
        plant: Option<Plant>,
        recorder: Recorder,
        rng: Rng,
    ) -> Self {
        // Half of them outlast a failover. The others give up early, which leaves outcomes unknown.
        let timeout = Duration::from_millis(if id.is_multiple_of(2) { 5000 } else { 600 });
        let backend = match engine {
            Engine::Registers => Backend::Registers(remote.registers()),
            Engine::Raft | Engine::Paxos => Backend::Log(remote.client().with_timeout(timeout)),
        };
        recorder.journal().last_writes.insert(id, 0);
        // A client that is restarted must not repeat a value.
        let written = recorder.stage.nanos() / 1_000_000;
        Self {
            id,
            backend,
            groups: groups::Clients::new(),
            timeout,
            plant,
            written,
            recorder,
            rng,
            seen: None,
        }
    }

    pub(super) fn in_groups(mut self, groups: groups::Clients) -> Self {
        self.groups = groups.into_iter().map(|(name, it)| (name, it.with_timeout(self.timeout))).collect();
        self
    }

    #[tokio::main(flavor = "current_thread")]
    pub(super) async fn run(mut self) -> Result<()> {
        let stage = self.recorder.stage.clone();
        for begun in (0..).take_while(|_| !stage.is_over()) {
            if begun % OPERATIONS_PER_TICK == 0 {
                sleep(Duration::from_nanos(TICK_NANOS - stage.nanos() % TICK_NANOS)).await;
            }
            let (key, kind) = self.choose();
            let call = Call::record(&stage, self.id, (&key, &kind), self.send(&key, &kind)).await?;
            self.note(call).await;
        }
        Ok(())
    }

    /// No value is written twice.
    fn choose(&mut self) -> (String, Kind) {
        self.written += 1;
        let (new, epoch) =
            (format!("{}-{}", self.id, self.written), self.recorder.stage.nanos() / EPOCH_NANOS);
        let (choice, slot, earlier) =
            (self.rng.below(100), self.rng.below(KEYS_PER_EPOCH), self.rng.below(epoch + 1));
        let group = self.prefix(epoch);
        let key = format!("{group}key-{epoch}-{slot}");
        match (choice, self.seen.take()) {
            // Nothing overwrites these, so each loss shows.
            (0..5, _) => (format!("{group}once-{new}"), Kind::Put(new)),
            (5..10, _) => (format!("{group}key-{earlier}-{slot}"), Kind::Get),
            (10..14, _) => (key, Kind::Delete),
            (14..40, _) => (key, Kind::Put(new)),
            (40..65, Some((key, expect))) => (key, Kind::CompareAndSet { expect, new }),
            _ => (key, Kind::Get),
        }
    }

    /// Of the keys for this tick. The busy groups take turns with one of the others, which changes with the epoch.
    fn prefix(&self, epoch: u64) -> String {
        let Some(others) = (self.groups.len() as u64).checked_sub(groups::BUSY) else { return String::new() };
        let turn = self.recorder.stage.nanos() / TICK_NANOS % (groups::BUSY + 1);
        groups::name(if turn < groups::BUSY { turn } else { turn + epoch % others.max(1) }) + "/"
    }

    async fn to_log(&self, client: &Client<Store>, key: String, kind: Kind) -> Result<Answer, CallError> {
        let group = group_of(&key).map(str::to_owned);
        let command = match kind {
            Kind::Get if self.plant == Some(Plant::StaleRead) => {
                return client.ask_stale(&Get(key)).await.map(Answer::Value);
            }
            Kind::Get => return client.ask(&Get(key)).await.map(Answer::Value),
            Kind::Put(value) => Command::Put { key, value },
            Kind::CompareAndSet { expect, new } => Command::CompareAndSet { key, expect, new },
            Kind::Delete => Command::Delete { key },
        };
        let reply = client.call(&command).await?;
        let numbered = command.value().map(|value| (reply.sequence, value.to_owned()));
        self.recorder.journal().log(group.as_deref()).numbered.extend(numbered);
        let is_swap = matches!(command, Command::CompareAndSet { .. });
        Ok(if is_swap { Answer::Swapped(reply.is_done) } else { Answer::Done })
    }

    async fn send(&self, key: &str, kind: &Kind) -> Result<Option<Answer>> {
        let (key, kind) = (key.to_owned(), kind.clone());
        let answer = match &self.backend {
            Backend::Log(default) => {
                let client = group_of(&key).and_then(|name| self.groups.get(name)).unwrap_or(default);
                match self.to_log(client, key, kind).await {
                    Err(error) if error.may_have_happened() => Ok(Answer::Unknown),
                    answer => answer.map_err(|error| reason(&error)),
                }
            }
            Backend::Registers(client) => {
                match timeout(self.timeout, to_registers(client, key, kind)).await {
                    Err(_) | Ok(Err(ChangeError::Unknown | ChangeError::Stopped)) => Ok(Answer::Unknown),
                    Ok(answer) => answer.map_err(|error| reason(&error)),
                }
            }
        };
        Ok(answer.map_err(|why| *self.recorder.journal().refusals.entry(why).or_default() += 1).ok())
    }

    async fn note(&mut self, Call { operation, refused, .. }: Call) {
        if let Some(complete) = operation.complete.filter(|_| operation.kind != Kind::Get) {
            self.recorder.journal().last_writes.insert(self.id, complete);
        }
        if let Answer::Value(value) = &operation.result {
            self.seen = Some((operation.key.clone(), value.clone()));
        }
        if !refused && self.plant == Some(Plant::LostWrite) && operation.key.contains("once-") {
            // It isn't recorded, and if it fails, a later one will do.
            drop(self.send(&operation.key, &Kind::Delete).await);
        }
        self.recorder.journal().history.extend((!refused).then_some(operation));
    }
}

async fn to_registers(client: &RegisterClient, key: String, kind: Kind) -> Result<Answer, ChangeError> {
    match kind {
        Kind::Get => {
            Ok(Answer::Value(client.get(key).await?.map(|it| String::from_utf8_lossy(&it).into_owned())))
        }
        Kind::Put(value) => client.set(key, value).await.map(|()| Answer::Done),
        Kind::CompareAndSet { expect, new } => {
            client.compare_and_set(key, expect.map(Into::into), new).await.map(Answer::Swapped)
        }
        Kind::Delete => client.remove(key).await.map(|()| Answer::Done),
    }
}
