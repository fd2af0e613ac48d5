//! The clients of one group, which run during all episodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use synod_service::{CallError, Client};
use synod_transport::rng::Rng;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::shard::Shard;
use crate::history::History;
use crate::hosts::Process;
use crate::ledger::Length;
use crate::planted::groups::Groups;

const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// One group from its creation on. A later group with its name is another one.
#[derive(Clone)]
pub(super) struct Group {
    pub(super) id: u64,
    pub(super) name: &'static str,
    pub(super) history: History,
    /// Set when its deletion begins.
    pub(super) is_deleted: Arc<AtomicBool>,
}

impl Group {
    /// `None` if the name may stand for a later group.
    pub(super) async fn open(&self, groups: &Groups) -> Option<Client<Shard>> {
        let client = groups.open(self.name).await.ok()?;
        (!self.is_deleted.load(Relaxed)).then(|| client.with_timeout(CALL_TIMEOUT))
    }

    pub(super) async fn write(&self, client: &Client<Shard>) -> Result<usize, CallError> {
        let call = async |write| match client.call(&(self.id, write)).await {
            // The history takes any other refusal for a violation.
            Err(CallError::Refused(why)) if self.is_deleted.load(Relaxed) => Err(CallError::Unavailable(why)),
            outcome => outcome,
        };
        self.history.write(None, call).await
    }

    pub(super) async fn read(&self, client: &Client<Shard>) -> Result<usize, CallError> {
        self.history.read(client.ask(&Length)).await
    }
}

pub(super) struct User {
    pub(super) group: Group,
    pub(super) rng: Rng,
    pub(super) is_idle: watch::Receiver<bool>,
    /// How many more calls it makes once the group is deleted.
    pub(super) late_calls: u32,
}

impl User {
    pub(super) async fn call_remotely(mut self, groups: Groups) {
        while self.next().await {
            let Some(client) = self.group.open(&groups).await else { continue };
            while self.next().await {
                self.call(&client).await;
            }
        }
    }

    /// Uses one node for some time, and crashes with it.
    pub(super) async fn call_locally(mut self, processes: Vec<Process>) {
        while self.next().await {
            let at = usize::try_from(self.rng.below(processes.len() as u64)).unwrap_or(0);
            let enter = |process: &Process| Some((process.node()?.groups(), process.lock().life.clone()?));
            let Some((groups, life)) = processes.get(at).and_then(enter) else { continue };
            let work = async {
                let Some(client) = self.group.open(&groups).await else { return };
                while self.rng.below(12) > 0 && self.next().await {
                    self.call(&client).await;
                }
            };
            tokio::select! {
                biased;
                () = life.cancelled() => {}
                () = work => {}
            }
        }
    }

    /// Pauses, often for long enough that the group sleeps, and returns whether to go on.
    async fn next(&mut self) -> bool {
        let most_ms = if self.rng.below(2) == 0 { 100 } else { 2500 };
        sleep(Duration::from_millis(self.rng.between(1, most_ms))).await;
        if self.group.is_deleted.load(Relaxed) {
            self.late_calls = self.late_calls.saturating_sub(1);
        }
        self.late_calls > 0 && self.is_idle.wait_for(|is_idle| !is_idle).await.is_ok()
    }

    /// The history has the results.
    async fn call(&mut self, client: &Client<Shard>) {
        let (group, short) = (&self.group, Duration::from_millis(self.rng.between(1, 1500)));
        match self.rng.below(10) {
            0..=3 => drop(group.read(client).await),
            4 => drop(timeout(short, self.watch(client)).await),
            5 => drop(group.write(&client.clone().with_timeout(short)).await),
            6 if timeout(short / 30, group.write(client)).await.is_err() => {
                group.history.lock().count("writes that were cancelled");
            }
            _ => drop(group.write(client).await),
        }
    }

    async fn watch(&self, client: &Client<Shard>) {
        let Ok((mut length, mut watch)) = client.ask_and_watch(&Length).await else { return };
        while let Ok(change) = watch.next().await {
            length += 1;
            self.group.history.lock().watch(length, change.reply, change.command.1);
        }
    }
}
