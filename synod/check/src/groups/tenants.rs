//! The groups that a run has created, and what must hold for each.

use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::try_join_all;
use synod_service::{CallError, Client};
use synod_transport::rng::Rng;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, Entrances, seeds};
use super::shard::{KIND, Shard, applied};
use super::users::{Group, User};
use crate::history::History;
use crate::ledger::Content;
use crate::planted::groups::{GroupError, GroupInfo, GroupSpec, Groups};
use crate::planted::{Protocol, Remote};
use crate::world::{ELECTION_TIMEOUT, RECOVERY};

pub(super) const NAMES: [&str; 3] = ["a", "b", "c"];
/// How many calls a user makes to a deleted group.
const LATE_CALLS: u32 = 6;

pub(super) struct Tenants {
    /// While this is set, the users begin no calls.
    pub(super) is_idle: watch::Sender<bool>,
    /// In the order of their creation, with the deleted ones.
    all: Vec<Tenant>,
    rng: Rng,
    history: History,
    operator: Groups,
    remote: Groups,
    entrances: Entrances,
    users: JoinSet<()>,
}

pub(super) struct Tenant {
    pub(super) group: Group,
    pub(super) replicas: u8,
    /// The operator's.
    pub(super) client: Client<Shard>,
}

impl Tenant {
    pub(super) async fn serves(&self) -> Result<(), String> {
        let id = self.group.id;
        // A node takes a moment to notice that its disk has room again.
        let deadline = Instant::now() + ELECTION_TIMEOUT * 3;
        while let Err(error) = self.group.write(&self.client).await {
            if !matches!(error, CallError::DiskFull(_)) || Instant::now() > deadline {
                return Err(format!("group {id} takes no write: {error}"));
            }
            sleep(ELECTION_TIMEOUT / 2).await;
        }
        self.group
            .read(&self.client)
            .await
            .map(drop)
            .map_err(|error| format!("group {id} can't be read: {error}"))
    }

    async fn audit(&self) -> Result<(), String> {
        let content = match (self.group.is_deleted.load(Relaxed), self.client.ask(&Content).await) {
            (false, Ok(content)) => content,
            (true, Err(CallError::Refused(_))) => applied(self.group.id)?,
            (is_deleted, other) => {
                return Err(format!("deleted: {is_deleted}, but a read returns {other:?}"));
            }
        };
        if !applied(self.group.id)?.starts_with(&content) {
            return Err(format!("it has {content:?}, which no replica has applied"));
        }
        self.group.history.lock().check(&content)
    }
}

impl Tenants {
    pub(super) fn new(cluster: &mut Cluster) -> Self {
        Self {
            is_idle: watch::Sender::new(false),
            all: Vec::new(),
            rng: cluster.rng.fork(1),
            history: cluster.history.clone(),
            operator: cluster.groups(),
            remote: Remote::connect_on(cluster.clients.clone(), seeds()).groups(),
            entrances: cluster.entrances.clone(),
            users: JoinSet::new(),
        }
    }

    pub(super) fn live(&self) -> impl Iterator<Item = &Tenant> {
        self.all.iter().filter(|it| !it.group.is_deleted.load(Relaxed))
    }

    /// Some groups have fewer than three replicas.
    pub(super) async fn create(&mut self, name: &'static str) -> Result<(), String> {
        let replicas = match self.rng.below(12) {
            0 => 1,
            1 => 2,
            _ => 3,
        };
        self.create_with(name, replicas).await
    }

    pub(super) async fn delete(&mut self, name: &str) -> Result<(), String> {
        let Some(tenant) = self.live().find(|it| it.group.name == name) else { return Ok(()) };
        tenant.group.is_deleted.store(true, Relaxed);
        tracing::info!("deleting group {}", tenant.group.id);
        self.history.lock().count("groups that were deleted");
        match self.operator.delete(name).await {
            Ok(true) => Ok(()),
            other => Err(format!("deleting group {} returned {other:?}", tenant.group.id)),
        }
    }

    /// A late duplicate of a request creates a group with a new id, if its name is free again.
    pub(super) async fn delete_strays(&self, groups: &[GroupInfo]) -> Result<(), String> {
        for stray in groups.iter().filter(|group| self.all.iter().all(|it| it.group.id != group.id)) {
            self.history.lock().count("groups that a late request has created");
            self.operator.delete(&stray.name).await.map_err(|error| format!("{stray:?} stays: {error}"))?;
        }
        Ok(())
    }

    /// Replaces the groups that wouldn't survive the loss of a disk.
    pub(super) async fn make_redundant(&mut self) -> Result<(), String> {
        let names: Vec<_> = self.live().filter(|it| it.replicas < 3).map(|it| it.group.name).collect();
        for name in names {
            self.delete(name).await?;
            self.create_with(name, 3).await?;
        }
        Ok(())
    }

    /// The groups with at least this many replicas take a write and a read.
    pub(super) async fn serve(&self, replicas: u8) -> Result<(), String> {
        try_join_all(self.live().filter(|it| it.replicas >= replicas).map(Tenant::serves)).await.map(drop)
    }

    /// What the clients and the replicas have seen so far.
    pub(super) fn verdict(&self) -> Result<(), String> {
        self.all.iter().try_for_each(|Tenant { group, .. }| {
            let verdict = applied(group.id).and(group.history.lock().verdict());
            verdict.map_err(|why| format!("group {}: {why}", group.id))
        })
    }

    /// Compares the history of each group with its final content, and adds its counters to `total`.
    pub(super) async fn audit(&mut self, total: &History) -> Result<(), String> {
        self.users.abort_all();
        while let Some(ended) = self.users.join_next().await {
            ended.or_else(|error| if error.is_cancelled() { Ok(()) } else { Err(error.to_string()) })?;
        }
        for tenant in &self.all {
            tenant.audit().await.map_err(|why| format!("group {}: {why}", tenant.group.id))?;
            total.lock().absorb(tenant.group.history.lock().report());
        }
        Ok(())
    }

    pub(super) async fn create_with(&mut self, name: &'static str, replicas: u8) -> Result<(), String> {
        let protocol = if self.rng.below(2) == 0 { Protocol::Raft } else { Protocol::Paxos };
        let id = self.request(name, GroupSpec::new(KIND).protocol(protocol).replicas(replicas)).await?;
        tracing::info!(name, id, replicas, %protocol, "created a group");
        if self.all.iter().any(|it| it.group.id >= id) {
            return Err(format!("a new group has the id {id}, which isn't above all earlier ones"));
        }
        let group = Group { id, name, history: History::new(), is_deleted: Default::default() };
        let client = group.open(&self.operator).await.ok_or(format!("group {id} can't be opened"))?;
        let [remote, local] = [(); 2].map(|()| User {
            group: group.clone(),
            rng: Rng::new(self.rng.next_u64()),
            is_idle: self.is_idle.subscribe(),
            late_calls: LATE_CALLS,
        });
        self.users.spawn(remote.call_remotely(self.remote.clone()));
        self.users.spawn(local.call_locally(self.entrances.clone()));
        self.all.push(Tenant { group, replicas, client: client.with_timeout(RECOVERY) });
        Ok(())
    }

    async fn request(&self, name: &str, spec: GroupSpec) -> Result<u64, String> {
        let deadline = Instant::now() + RECOVERY;
        loop {
            match self.operator.create(name, spec.clone()).await {
                Ok(info) => return Ok(info.id),
                // Nodes are down or draining.
                Err(GroupError::TooFewNodes { .. }) if Instant::now() < deadline => {
                    sleep(RECOVERY / 100).await;
                }
                Err(GroupError::Exists(_)) if Instant::now() < deadline => {
                    self.delete_strays(&self.operator.list().await.map_err(|error| error.to_string())?)
                        .await?;
                }
                Err(error) => return Err(format!("the group {name:?} can't be created: {error}")),
            }
        }
    }
}
