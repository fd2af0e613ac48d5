//! A client in a process of its own, so that it can be in a network namespace. It gets one line of JSON per request, and answers with one.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use synod::{CallError, Config, Lock, Remote};
use synod_kit::Piped;
use synod_kit::process::append;
use tokio::task::{JoinSet, spawn_blocking};

use crate::app::{self, Ledger, Store};

const WRITERS: u64 = 4;
/// After each write. It bounds the load.
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Serialize, Deserialize, Debug)]
pub(crate) enum Request {
    /// Write until the audit.
    StartLoad,
    /// How many writes were acknowledged.
    Acknowledged,
    /// A list of [`Member`].
    Members,
    /// Hold this lock under this name.
    Lock { name: String, holder: String },
    /// Stop writing, and check that every member has each acknowledged write exactly once. The reply is a summary.
    Audit,
}

#[derive(Serialize, Deserialize, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Member {
    pub(crate) id: u64,
    pub(crate) name: Option<String>,
    pub(crate) votes: bool,
}

/// The process, as a check sees it.
pub(crate) struct Client(Piped);

impl Client {
    /// `program` starts this program, and still lacks its arguments.
    pub(crate) fn start(mut program: Command, host: &Path) -> Result<Self> {
        program.arg("client").arg(host.join("synod.toml"));
        Piped::start(program.stderr(append(&host.join("client.log"))?)).map(Self)
    }

    pub(crate) fn ask<T: DeserializeOwned>(&mut self, request: &Request) -> Result<T> {
        self.0.send(&json!(request).to_string())?;
        let line = self.0.receive(Duration::MAX).context("the client has ended")?;
        serde_json::from_str::<Result<T, String>>(&line)?.map_err(|why| anyhow!("{request:?}: {why}"))
    }
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn serve(config: &Path) -> Result<()> {
    let config = Config::load(config)?;
    let remote = config.remote()?;
    let mut state =
        State { config, remote, writes: Arc::default(), writers: JoinSet::new(), locks: Vec::new() };
    while let Some(line) = spawn_blocking(|| std::io::stdin().lines().next()).await? {
        let reply = state.answer(serde_json::from_str(&line?)?).await;
        println!("{}", json!(reply.map_err(|error| format!("{error:#}"))));
    }
    Ok(())
}

struct State {
    config: Config,
    remote: Remote,
    writes: Arc<Mutex<Writes>>,
    writers: JoinSet<Result<()>>,
    locks: Vec<Lock>,
}

#[derive(Default)]
struct Writes {
    acknowledged: BTreeSet<u64>,
    /// They may or may not have happened.
    unknown: BTreeSet<u64>,
    is_over: bool,
}

impl State {
    async fn answer(&mut self, request: Request) -> Result<Value> {
        let admin = self.remote.admin().with_timeout(Duration::from_secs(10));
        match request {
            Request::StartLoad => {
                for first in 0..WRITERS {
                    self.writers.spawn(write(self.remote.client(), first, Arc::clone(&self.writes)));
                }
            }
            Request::Acknowledged => return Ok(json!(lock(&self.writes).acknowledged.len())),
            Request::Members => {
                let members = admin.overview().await?.members.into_iter();
                let members =
                    members.map(|it| Member { id: it.id, name: it.name().map(Into::into), votes: it.votes });
                return Ok(json!(members.collect::<Vec<_>>()));
            }
            Request::Lock { name, holder } => {
                self.locks.push(self.remote.locks().named(holder).try_lock(&name).await?);
            }
            Request::Audit => {
                lock(&self.writes).is_over = true;
                while let Some(ended) = self.writers.join_next().await {
                    ended??;
                }
                for member in admin.overview().await?.members {
                    self.config.bootstrap = vec![member.name().context("a member has no name")?.to_owned()];
                    let remote = self.config.remote()?;
                    let stored = remote.client::<Store>().ask(&Ledger).await?;
                    ensure!(remote.admin().status().await?.id == member.id, "another node has answered");
                    lock(&self.writes).check(&stored).with_context(|| format!("on node {}", member.id))?;
                }
                let Writes { acknowledged, unknown, .. } = &*lock(&self.writes);
                let (acknowledged, unknown) = (acknowledged.len(), unknown.len());
                return Ok(json!(format!(
                    "{acknowledged} acknowledged writes, {unknown} with an unknown outcome"
                )));
            }
        }
        Ok(Value::Null)
    }
}

impl Writes {
    fn check(&self, stored: &[u64]) -> Result<()> {
        let distinct = BTreeSet::from_iter(stored.iter().copied());
        ensure!(distinct.len() == stored.len(), "{} writes were repeated", stored.len() - distinct.len());
        let lost = self.acknowledged.difference(&distinct).count();
        ensure!(lost == 0, "{lost} acknowledged writes are lost");
        let extra = distinct.difference(&self.acknowledged).filter(|it| !self.unknown.contains(it)).count();
        ensure!(extra == 0, "{extra} writes that were reported as failed have happened");
        Ok(())
    }
}

async fn write(client: synod::Client<Store>, mut number: u64, writes: Arc<Mutex<Writes>>) -> Result<()> {
    while !lock(&writes).is_over {
        match client.call(&app::Command::Append(number)).await {
            Ok(_) => drop(lock(&writes).acknowledged.insert(number)),
            Err(CallError::Unknown(_)) => drop(lock(&writes).unknown.insert(number)),
            Err(CallError::Unavailable(why)) => eprintln!("write {number} has failed: {why}"),
            Err(error) => return Err(error).context("a writer has given up"),
        }
        number += WRITERS;
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

fn lock(writes: &Mutex<Writes>) -> MutexGuard<'_, Writes> {
    writes.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_audit_finds_lost_repeated_and_unexpected_writes() {
        let writes = Writes { acknowledged: [1, 2].into(), unknown: [3].into(), is_over: true };
        assert!(writes.check(&[2, 1]).is_ok() && writes.check(&[1, 2, 3]).is_ok());
        assert!([&[1, 3][..], &[1, 2, 2], &[1, 2, 4]].iter().all(|stored| writes.check(stored).is_err()));
    }
}
