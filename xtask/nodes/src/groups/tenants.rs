//! The groups that a run has created, and what must hold for each.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::{Context as _, Result, bail, ensure};
use futures_util::future::try_join_all;
use synod_service::{CallError, Client};
use synod_transport::rng::Rng;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, seeds};
use super::shard::{KIND, Shard, applied, rewind};
use super::users::{Group, User};
use crate::history::History;
use crate::hosts::{ELECTION_TIMEOUT, Process, RECOVERY};
use crate::ledger::Content;
use crate::planted::groups::{GroupError, GroupInfo, GroupSpec, Groups};
use crate::planted::{Protocol, Remote};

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
    /// For the users that run inside a node and crash with it.
    processes: Vec<Process>,
    users: JoinSet<()>,
}

pub(super) struct Tenant {
    pub(super) group: Group,
    pub(super) replicas: u8,
    /// The operator's.
    client: Client<Shard>,
    /// Whether the group has ended with an earlier cluster.
    is_left_behind: bool,
}

impl Tenant {
    pub(super) async fn serves(&self) -> Result<()> {
        let id = self.group.id;
        // A node takes a moment to notice that its disk has room again.
        let deadline = Instant::now() + ELECTION_TIMEOUT * 3;
        while let Err(error) = self.group.write(&self.client).await {
            let may_recover = matches!(error, CallError::DiskFull(_)) && Instant::now() <= deadline;
            ensure!(may_recover, "group {id} takes no write: {error}");
            sleep(ELECTION_TIMEOUT / 2).await;
        }
        self.group.read(&self.client).await.map(drop).with_context(|| format!("group {id} can't be read"))
    }

    /// The group must have a content that it had before, with at least `floor` writes. Its history continues from there.
    async fn continue_in(&mut self, groups: &Groups, floor: usize) -> Result<()> {
        self.client = self.group.open(groups).await.context("it can't be opened")?.with_timeout(RECOVERY);
        let content = self.client.ask(&Content).await.context("it can't be read")?;
        check_saved(&content, self.group.id, floor)?;
        let mut events = self.group.history.lock();
        events.check(&applied(self.group.id)?)?;
        (content.len()..events.length).for_each(|_| events.count("writes that were too late to be saved"));
        events.rewind(content.len());
        rewind(self.group.id, content);
        Ok(())
    }

    async fn audit(&self) -> Result<()> {
        if self.is_left_behind {
            return self.group.history.lock().check(&applied(self.group.id)?);
        }
        let content = match (self.group.is_deleted.load(Relaxed), self.client.ask(&Content).await) {
            (false, Ok(content)) => content,
            (true, Err(CallError::Refused(_))) => applied(self.group.id)?,
            (is_deleted, other) => bail!("deleted: {is_deleted}, but a read returns {other:?}"),
        };
        let is_applied = applied(self.group.id)?.starts_with(&content);
        ensure!(is_applied, "it has {content:?}, which no replica has applied");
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
            remote: Remote::connect_on(cluster.setup.clients.clone(), seeds()).groups(),
            processes: cluster.processes(),
            users: JoinSet::new(),
        }
    }

    pub(super) fn live(&self) -> impl Iterator<Item = &Tenant> {
        self.all.iter().filter(|it| !it.group.is_deleted.load(Relaxed))
    }

    /// Some groups have fewer than three replicas.
    pub(super) async fn create(&mut self, name: &'static str) -> Result<()> {
        let replicas = match self.rng.below(12) {
            0 => 1,
            1 => 2,
            _ => 3,
        };
        self.create_with(name, replicas).await
    }

    pub(super) async fn delete(&mut self, name: &str) -> Result<()> {
        let Some(id) = self.give_up(name) else { return Ok(()) };
        tracing::info!("deleting group {id}");
        self.history.lock().count("groups that were deleted");
        match self.operator.delete(name).await {
            Ok(true) => Ok(()),
            other => bail!("deleting group {id} returned {other:?}"),
        }
    }

    /// From now on, the group may refuse its users, and it must be gone at the end. Returns its id.
    pub(super) fn give_up(&self, name: &str) -> Option<u64> {
        let Tenant { group, .. } = self.live().find(|it| it.group.name == name)?;
        group.is_deleted.store(true, Relaxed);
        Some(group.id)
    }

    /// Starts users for a group that was restored with at least `floor` writes of the group `old`.
    pub(super) async fn adopt(
        &mut self,
        name: &'static str,
        restored: &GroupInfo,
        old: u64,
        floor: usize,
    ) -> Result<()> {
        let failed = || format!("the restored group {}", restored.id);
        let client = self.operator.open::<Shard>(name).await.with_context(failed)?;
        let content = client.with_timeout(RECOVERY).ask(&Content).await.with_context(failed)?;
        check_saved(&content, old, floor).with_context(failed)?;
        let history = History::beginning_with(&content);
        rewind(restored.id, content);
        self.admit(name, restored, history).await
    }

    /// A late duplicate of a request creates a group with a new id, if its name is free again.
    pub(super) async fn delete_strays(&self, groups: &[GroupInfo]) -> Result<()> {
        for stray in groups.iter().filter(|group| self.all.iter().all(|it| it.group.id != group.id)) {
            self.history.lock().count("groups that a late request has created");
            self.operator.delete(&stray.name).await.with_context(|| format!("{stray:?} stays"))?;
        }
        Ok(())
    }

    /// Replaces the groups that wouldn't survive the loss of a disk.
    pub(super) async fn make_redundant(&mut self) -> Result<()> {
        let names: Vec<_> = self.live().filter(|it| it.replicas < 3).map(|it| it.group.name).collect();
        for name in names {
            self.delete(name).await?;
            self.create_with(name, 3).await?;
        }
        Ok(())
    }

    /// The groups with at least this many replicas take a write and a read.
    pub(super) async fn serve(&self, replicas: u8) -> Result<()> {
        try_join_all(self.live().filter(|it| it.replicas >= replicas).map(Tenant::serves)).await.map(drop)
    }

    /// What the clients and the replicas have seen so far.
    pub(super) fn verdict(&self) -> Result<()> {
        self.all.iter().try_for_each(|Tenant { group, .. }| {
            let verdict = applied(group.id).and(group.history.lock().verdict());
            verdict.with_context(|| format!("group {}", group.id))
        })
    }

    /// How many writes each group is known to have, by its id.
    pub(super) fn acknowledged(&self) -> BTreeMap<u64, usize> {
        self.live().map(|it| (it.group.id, it.group.history.lock().length)).collect()
    }

    pub(super) async fn stop_users(&mut self) -> Result<()> {
        self.users.abort_all();
        while let Some(ended) = self.users.join_next().await {
            ended.or_else(|error| if error.is_cancelled() { Ok(()) } else { Err(error) })?;
        }
        Ok(())
    }

    /// Starts the users again in a new cluster, which must have at least the writes in `saved`. The other groups are left behind.
    pub(super) async fn reconnect(&mut self, cluster: &Cluster, saved: &BTreeMap<u64, usize>) -> Result<()> {
        self.operator = cluster.groups();
        self.remote = Remote::connect_on(cluster.setup.clients.clone(), seeds()).groups();
        let mut continued = Vec::new();
        for tenant in &mut self.all {
            let id = tenant.group.id;
            let Some(floor) = saved.get(&id) else {
                tenant.is_left_behind = true;
                continue;
            };
            let outcome = tenant.continue_in(&self.operator, *floor).await;
            outcome.with_context(|| format!("group {id} in the new cluster"))?;
            continued.push(tenant.group.clone());
        }
        continued.iter().for_each(|group| self.start_users(group));
        Ok(())
    }

    /// Compares the history of each group with its final content, and adds its counters to `total`.
    pub(super) async fn audit(&mut self, total: &History) -> Result<()> {
        self.stop_users().await?;
        for tenant in &self.all {
            tenant.audit().await.with_context(|| format!("group {}", tenant.group.id))?;
            total.lock().absorb(tenant.group.history.lock().report());
        }
        Ok(())
    }

    pub(super) async fn create_with(&mut self, name: &'static str, replicas: u8) -> Result<()> {
        let protocol = if self.rng.below(2) == 0 { Protocol::Raft } else { Protocol::Paxos };
        let created = self.request(name, GroupSpec::new(KIND).protocol(protocol).replicas(replicas)).await?;
        tracing::info!(name, created.id, replicas, %protocol, "created a group");
        self.admit(name, &created, History::default()).await
    }

    async fn admit(&mut self, name: &'static str, info: &GroupInfo, history: History) -> Result<()> {
        let (id, replicas) = (info.id, info.wanted_replicas);
        let is_highest = self.all.iter().all(|it| it.group.id < id);
        ensure!(is_highest, "a new group has the id {id}, which isn't above all earlier ones");
        let group = Group { id, name, history, is_deleted: Default::default() };
        let client =
            group.open(&self.operator).await.with_context(|| format!("group {id} can't be opened"))?;
        self.start_users(&group);
        let client = client.with_timeout(RECOVERY);
        self.all.push(Tenant { group, replicas, client, is_left_behind: false });
        Ok(())
    }

    fn start_users(&mut self, group: &Group) {
        let [remote, local] = [(); 2].map(|()| User {
            group: group.clone(),
            rng: Rng::new(self.rng.next_u64()),
            is_idle: self.is_idle.subscribe(),
            late_calls: LATE_CALLS,
        });
        self.users.spawn(remote.call_remotely(self.remote.clone()));
        self.users.spawn(local.call_locally(self.processes.clone()));
    }

    async fn request(&self, name: &str, spec: GroupSpec) -> Result<GroupInfo> {
        let deadline = Instant::now() + RECOVERY;
        loop {
            match self.operator.create(name, spec.clone()).await {
                Ok(info) => return Ok(info),
                // Nodes are down or draining.
                Err(GroupError::TooFewNodes { .. }) if Instant::now() < deadline => {
                    sleep(RECOVERY / 100).await;
                }
                Err(GroupError::Exists(_)) if Instant::now() < deadline => {
                    self.delete_strays(&self.operator.list().await?).await?;
                }
                Err(error) => bail!("the group {name:?} can't be created: {error}"),
            }
        }
    }
}

/// What a restore or a recovery brings back must be a content that the group has had, with at least `floor` writes.
fn check_saved(content: &[u64], group: u64, floor: usize) -> Result<()> {
    let before = applied(group)?;
    let is_saved = content.len() >= floor && before.starts_with(content);
    ensure!(is_saved, "it has {content:?} instead of at least {floor} writes of {before:?}");
    Ok(())
}
