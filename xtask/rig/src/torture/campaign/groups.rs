//! Further groups: those that clients use for the whole run, and one that is created and deleted again and again.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use synod::groups::{GroupError, GroupInfo, GroupSpec, Groups, ReplicaState};
use synod::{CallError, Client, Protocol, Remote};
use tokio::time::sleep;

use super::args::Args;
use super::journal::{Recorder, reason};
use crate::app::{Command, Get, Sequence, Store};
use crate::torture::cluster::{Cluster, Formation};
use crate::torture::control::{KIND, Request};
use crate::torture::host::Host;

/// The first groups are never idle. There is one for each protocol.
pub(super) const BUSY: u64 = 2;
/// Within this time, a node reports a damaged replica, and an unused group falls asleep.
const QUIET: Duration = Duration::from_millis(2500);
const TEMPORARY: &str = "temporary";
const LIFETIME: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(200);
/// How long the nodes get at the end to hear of the last deletion.
const DELETION_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) fn name(number: u64) -> String {
    format!("group-{number}")
}

pub(super) fn names(args: &Args) -> Vec<String> {
    (0..args.groups().map_or(0, u64::from)).map(name).collect()
}

/// By the names of their groups.
pub(super) type Clients = BTreeMap<String, Client<Store>>;

#[tokio::main(flavor = "current_thread")]
pub(super) async fn create(cluster: &Cluster, names: &[String]) -> Result<()> {
    let groups = cluster.remote(&cluster.hosts())?.groups();
    for (number, name) in names.iter().enumerate() {
        groups.create(name, spec(number)).await.with_context(|| format!("cannot create {name}"))?;
    }
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
pub(super) async fn open(remote: &Remote, names: &[String]) -> Result<Clients> {
    let mut clients = Clients::new();
    for name in names {
        clients.insert(name.clone(), remote.groups().open(name).await?);
    }
    Ok(clients)
}

/// Succeeds if every member can write and read in these groups, and all groups have all their replicas. Only then may a node lose its data.
pub(super) fn ensure_healthy(cluster: &mut Cluster, formation: &Formation, names: &[String]) -> Result<()> {
    ensure_replicated(formation)?;
    for host in formation.keys() {
        let stuck = stuck(*host, names)?;
        ensure!(stuck.is_empty(), "{host}: {}", stuck.join("; "));
    }
    cluster.wait(QUIET)?;
    ensure_replicated(formation)
}

/// A line for each of these groups in which the host can't write and read.
pub(super) fn stuck(host: Host, names: &[String]) -> Result<Vec<String>> {
    host.ask(&Request::ProbeGroups(names.to_vec()))
}

/// Creates, uses and deletes groups that all have the same name. `id` is that of this client.
#[tokio::main(flavor = "current_thread")]
pub(super) async fn churn(id: u64, remote: &Remote, recorder: &Recorder) -> Result<()> {
    recorder.journal().last_writes.insert(id, 0);
    let groups = remote.groups().with_timeout(Duration::from_secs(3));
    let mut churn = Churn { id, groups, recorder, deleted: Vec::new() };
    // A backup may have the last group of an earlier client.
    churn.repeat(async || churn.groups.delete(TEMPORARY).await).await;
    while churn.cycle().await.is_some() {}
    let end = Instant::now() + DELETION_TIMEOUT;
    'groups: for (group, client) in &churn.deleted {
        let outcome = loop {
            match client.call(&Command::Nothing).await.map(|_| "a reply") {
                Err(CallError::Refused(_)) => continue 'groups,
                _ if Instant::now() < end => sleep(PAUSE).await,
                other => break other,
            }
        };
        churn.report(format!("the deleted group {group} isn't refused: {outcome:?}"));
    }
    recorder.journal().deletions += churn.deleted.len();
    Ok(())
}

struct Churn<'a> {
    id: u64,
    groups: Groups,
    recorder: &'a Recorder,
    /// The id of each, and its client.
    deleted: Vec<(u64, Client<Store>)>,
}

impl Churn<'_> {
    /// The life of one group. `None` once the stage is called off.
    async fn cycle(&mut self) -> Option<()> {
        let create = async || match self.groups.create(TEMPORARY, spec(self.deleted.len())).await {
            // An attempt of an earlier cycle has taken effect late, with the other protocol.
            Err(GroupError::Exists(_)) => self.groups.get(TEMPORARY).await,
            created => created,
        };
        let group = self.repeat(create).await?.id;
        if self.deleted.last().is_some_and(|(last, _)| group <= *last) {
            self.report(format!("the id {group} is back after a deletion"));
        }
        let client = self.repeat(async || self.groups.open::<Store>(TEMPORARY).await).await?;
        let commands = self.repeat(async || client.ask(&Sequence).await).await?;
        if commands > 0 {
            self.report(format!("the new group {group} already has {commands} commands"));
        }
        let put = Command::Put { key: "id".to_owned(), value: group.to_string() };
        self.repeat(async || client.call(&put).await).await?;
        self.recorder.journal().last_writes.insert(self.id, self.recorder.stage.nanos());
        sleep(LIFETIME).await;
        let value = self.repeat(async || client.ask(&Get("id".to_owned())).await).await?;
        if value.as_deref() != put.value() {
            self.report(format!("the group {group} has {value:?} in place of its id"));
        }
        self.repeat(async || self.groups.delete(TEMPORARY).await).await?;
        self.deleted.push((group, client));
        Some(())
    }

    /// Until it succeeds, or the stage is called off. If neither happens, this client's lack of writes ends the run.
    async fn repeat<T, E: Display>(&self, attempt: impl AsyncFn() -> Result<T, E>) -> Option<T> {
        while !self.recorder.stage.is_over() {
            match attempt().await {
                Ok(done) => return Some(done),
                Err(error) => *self.recorder.journal().retries.entry(reason(&error)).or_default() += 1,
            }
            sleep(PAUSE).await;
        }
        None
    }

    fn report(&self, problem: String) {
        self.recorder.journal().deletion_problems.push(problem);
    }
}

/// The protocols take turns.
fn spec(number: usize) -> GroupSpec {
    GroupSpec::new(KIND).protocol(if number.is_multiple_of(2) { Protocol::Raft } else { Protocol::Paxos })
}

fn ensure_replicated(formation: &Formation) -> Result<()> {
    let host = formation.keys().next().context("there are no members")?;
    let is_member = |node: Option<u64>| formation.values().any(|it| Some(it.id) == node);
    for GroupInfo { name, replicas, wanted_replicas, .. } in host.ask::<Vec<GroupInfo>>(&Request::Groups)? {
        let is_complete = replicas.len() == usize::from(wanted_replicas)
            && replicas.iter().all(|it| it.state == ReplicaState::Active && is_member(it.node));
        let places = Vec::from_iter(replicas.iter().map(|it| (it.node, it.state)));
        ensure!(is_complete, "{name} has the replicas {places:?}");
    }
    Ok(())
}
