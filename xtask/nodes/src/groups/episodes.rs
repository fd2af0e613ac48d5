//! What happens to a cluster with groups. At most one disk or replica is lost by accident before it has settled again.

use anyhow::{Context as _, Result, bail};
use clap::ValueEnum;
use futures_util::future::{join, join_all};
use tokio::time::{sleep, timeout};

use super::cluster::{Cluster, MAX_HOSTS};
use super::settings::REPLACE_AFTER;
use super::settle::{await_sleep, settle};
use super::stores::replicas;
use super::tenants::{NAMES, Tenants};
use super::{disasters, operator};
use crate::Fault;
use crate::hosts::{ELECTION_TIMEOUT, VOTERS, eventually};

/// Their order decides what each seed runs. The operator's episodes come last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub(crate) enum Episode {
    Chaos,
    Sleep,
    Churn,
    MissedDeletion,
    Resize,
    Drain,
    Outage,
    PowerFailure,
    LostDisk,
    LostLog,
    DamagedReplica,
    ReplaceWhenReady,
    Roll,
    LongOutage,
    MissingVolume,
    Scale,
    RecoverGroup,
    RestoreGroup,
    Restore,
    RecoverCluster,
}

impl Episode {
    /// The episode with which a run begins.
    pub(crate) fn first_of(seed: u64) -> Self {
        let at = usize::try_from(seed % Self::value_variants().len() as u64).unwrap_or(0);
        Self::value_variants().get(at).copied().unwrap_or(Self::Chaos)
    }

    /// Of the runs that begin with one of the operator's episodes, every other one has an autopilot.
    pub(crate) fn has_autopilot(seed: u64) -> bool {
        let count = Self::value_variants().len() as u64;
        Self::first_of(seed).is_manual() && (seed / count + seed % count) % 2 == 1
    }

    /// The second episode. The first 15 seeds have all episodes between them, and later seeds go through all pairs.
    ///
    /// Only an operator knows what to do about the nodes that an autopilot removes.
    pub(super) fn second_of(seed: u64) -> Self {
        let has_autopilot = Self::has_autopilot(seed);
        let all = Self::value_variants();
        let fitting = Vec::from_iter(all.iter().copied().filter(|it| it.is_manual() || !has_autopilot));
        // Two rounds have the same pairs, because one of them may have an autopilot.
        let distance = (seed / (2 * all.len() as u64) + 5) % fitting.len() as u64;
        let mut following = fitting.into_iter().cycle().skip_while(|it| *it != Self::first_of(seed));
        following.nth(usize::try_from(distance).unwrap_or(0)).unwrap_or(Self::Roll)
    }

    /// Whether it belongs to the [operator].
    fn is_manual(self) -> bool {
        self >= Self::ReplaceWhenReady
    }

    /// The episode that is likely to reveal a fault, if that is one of groups.
    pub(crate) fn revealing(fault: Fault) -> Option<Self> {
        match fault {
            Fault::StaleGroupQuery => Some(Self::Sleep),
            Fault::ReuseGroupId | Fault::NeverErase => Some(Self::Churn),
            Fault::StartFromOldCatalog | Fault::KeepOrphans => Some(Self::MissedDeletion),
            Fault::DropLeavingEarly => Some(Self::Drain),
            Fault::KeepHostId => Some(Self::LostLog),
            Fault::ReadyAtOnce | Fault::ReadyBesideFormerVoter => Some(Self::ReplaceWhenReady),
            Fault::UncheckedStop => Some(Self::Roll),
            Fault::UncheckedRemoval | Fault::UncheckedAutopilot => Some(Self::LongOutage),
            Fault::UncheckedSuccessor => Some(Self::MissingVolume),
            Fault::IgnoreRivals => Some(Self::Restore),
            _ => None,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Chaos => "episodes of crashes, partitions and slow disks",
            Self::Sleep => "episodes in which a node fails while all groups sleep",
            Self::Churn => "episodes of deletions and creations",
            Self::MissedDeletion => "episodes in which a node misses a deletion",
            Self::Resize => "episodes with an added or removed node",
            Self::Drain => "episodes with a drained node",
            Self::Outage => "episodes in which a node returns after it was replaced",
            Self::PowerFailure => "episodes in which all nodes crash",
            Self::LostDisk => "episodes with a lost disk",
            Self::LostLog => "episodes with a lost shared log",
            Self::DamagedReplica => "episodes with a damaged replica",
            Self::ReplaceWhenReady => "episodes in which each node is replaced once the last one is ready",
            Self::Roll => "episodes in which nodes are replaced or restarted during faults",
            Self::LongOutage => "episodes in which two nodes of a group are down for long",
            Self::MissingVolume => "episodes in which a node starts without the only copy of a group",
            Self::Scale => "episodes in which the operator adds, drains and removes nodes",
            Self::RecoverGroup => "episodes in which a group is recovered from its last replica",
            Self::RestoreGroup => "episodes in which a group is restored from a backup",
            Self::Restore => "episodes in which the cluster is restored from a backup",
            Self::RecoverCluster => "episodes in which the cluster is recovered from its last node",
        }
    }

    pub(super) async fn play(self, cluster: &mut Cluster, tenants: &mut Tenants) -> Result<()> {
        let (at, faults) = (cluster.pick(cluster.size), cluster.pick(4));
        tracing::info!(episode = ?self, at, faults, cluster.size);
        match self {
            Self::Chaos => cluster.disturb(4 + faults).await,
            Self::Sleep => fail_asleep(cluster, tenants, at).await,
            Self::Churn => churn(cluster, tenants, faults).await,
            Self::MissedDeletion => miss_deletion(cluster, tenants, at).await,
            Self::Resize => resize(cluster, tenants, faults).await,
            Self::Drain => drain(cluster, tenants, at, faults).await,
            Self::Outage => outage(cluster, at, faults).await,
            Self::PowerFailure => power_failure(cluster, at).await,
            Self::ReplaceWhenReady => operator::replace_when_ready(cluster, tenants).await,
            Self::Roll => operator::roll(cluster, tenants, faults).await,
            Self::LongOutage => operator::long_outage(cluster, tenants).await,
            Self::MissingVolume => operator::missing_volume(cluster, tenants).await,
            Self::Scale => operator::scale(cluster, faults).await,
            Self::RecoverGroup => disasters::recover_group(cluster, tenants, faults).await,
            Self::RestoreGroup => disasters::restore_group(cluster, tenants, faults).await,
            Self::Restore => disasters::restore(cluster, tenants, at % VOTERS, faults).await,
            Self::RecoverCluster => disasters::recover_cluster(cluster, tenants, at % VOTERS, faults).await,
            Self::LostDisk | Self::LostLog | Self::DamagedReplica => {
                self.lose_data(cluster, tenants, at).await?;
                cluster.disturb(faults).await
            }
        }
    }

    /// Half of the time, replicas are moving.
    async fn lose_data(self, cluster: &mut Cluster, tenants: &mut Tenants, at: usize) -> Result<()> {
        tenants.make_redundant().await?;
        if cluster.size < MAX_HOSTS && cluster.pick(2) == 0 {
            cluster.size += 1;
            cluster.recover().await?;
            cluster.pause(400).await;
        }
        let id = cluster.id(at).await?;
        cluster.crash(at);
        let storage = cluster.host(at).storage.clone();
        match self {
            Self::LostDisk => cluster.wipe(at),
            Self::LostLog => storage.lose_replicas(),
            _ => {
                cluster.setup.damaged.lock().insert(id);
                for replica in replicas(&storage).values() {
                    replica.set_log_damaged(cluster.pick(2) == 0);
                    replica.set_snapshot_damaged(cluster.pick(2) == 0);
                }
            }
        }
        cluster.restart(at);
        Ok(())
    }
}

/// All replicas fall asleep. Then the groups serve without one node, and no read on that node is stale.
async fn fail_asleep(cluster: &mut Cluster, tenants: &Tenants, at: usize) -> Result<()> {
    let (ids, groups) = (cluster.recover().await?, cluster.running(at).await?.groups());
    let local =
        join_all(tenants.live().map(async |it| Some((&it.group, it.group.open(&groups).await?)))).await;
    await_sleep(cluster, tenants, &ids).await?;
    let is_isolated = fail(cluster, at);
    cluster.pause(1500).await;
    tenants.serve(3).await?;
    if is_isolated {
        let reads = local.iter().flatten().map(|(group, client)| group.read(client));
        drop(timeout(ELECTION_TIMEOUT / 2, join_all(reads)).await);
    }
    tenants.is_idle.send_replace(false);
    Ok(())
}

/// Groups are deleted and created again during faults, some before their replicas have started.
async fn churn(cluster: &mut Cluster, tenants: &mut Tenants, faults: usize) -> Result<()> {
    let mut rng = cluster.rng.fork(2);
    let changes = async {
        for name in NAMES.into_iter().rev().take(2) {
            for _ in 0..rng.between(1, 2) {
                tenants.delete(name).await?;
                tenants.create(name).await?;
            }
            sleep(ELECTION_TIMEOUT * u32::from(rng.below(2) == 0)).await;
        }
        Ok(())
    };
    let (changed, disturbed) = join(changes, cluster.disturb(faults)).await;
    disturbed.and(changed)
}

/// A node is away while a group is deleted. Once it has erased its replica, it restarts from a catalog that still has it.
async fn miss_deletion(cluster: &mut Cluster, tenants: &mut Tenants, at: usize) -> Result<()> {
    let name = NAMES.get(cluster.pick(NAMES.len())).copied().unwrap_or_default();
    cluster.snapshot(at).await;
    fail(cluster, at);
    tenants.delete(name).await?;
    // The node may count as lost by now, and then it takes no replica.
    let is_created_early = cluster.pick(2) == 0 && cluster.size > VOTERS;
    if is_created_early {
        tenants.create(name).await?;
    }
    cluster.pause(1000).await;
    if cluster.pick(2) == 0 {
        // Then its log of the catalog may never show the group.
        cluster.snapshot(at).await;
    }
    settle(cluster, tenants).await?;
    cluster.restart(at);
    if is_created_early { Ok(()) } else { tenants.create(name).await }
}

/// A node joins, or the last one is removed while it runs or after it has gone.
async fn resize(cluster: &mut Cluster, tenants: &mut Tenants, faults: usize) -> Result<()> {
    if cluster.size == VOTERS || cluster.size < MAX_HOSTS && cluster.pick(2) == 0 {
        cluster.size += 1;
        cluster.restart(cluster.size - 1);
        return cluster.disturb(faults).await;
    }
    // The removal of a node that is silent waits for no move.
    tenants.make_redundant().await?;
    let last = cluster.size - 1;
    let (id, admin) = (cluster.id(last).await?, cluster.admin());
    if cluster.pick(3) == 0 {
        cluster.crash(last);
        cluster.pause(4000).await;
    }
    cluster.size = last;
    let (removed, disturbed) = join(admin.remove(id), cluster.disturb(faults)).await;
    cluster.wipe(last);
    disturbed.and(removed.with_context(|| format!("node {id} can't be removed")))
}

/// The groups then need neither the drained node nor one more. Or the drain is called off.
async fn drain(cluster: &mut Cluster, tenants: &mut Tenants, at: usize, faults: usize) -> Result<()> {
    cluster.size = cluster.size.max(VOTERS + 1);
    cluster.recover().await?;
    let (id, groups) = (cluster.id(at).await?, cluster.groups());
    if cluster.pick(4) == 0 {
        let begun = groups.clone().with_timeout(ELECTION_TIMEOUT);
        join(begun.drain(id), cluster.disturb(faults)).await.1?;
    } else {
        let (drained, disturbed) = join(groups.drain(id), cluster.disturb(faults)).await;
        disturbed.and(drained.with_context(|| format!("node {id} can't be drained")))?;
        let storage = cluster.host(at).storage.clone();
        eventually(async || match replicas(&storage).len() {
            0 => Ok(()),
            left => bail!("the drained node {id} still stores {left} replicas"),
        })
        .await?;
        let other = (at + 1 + cluster.pick(cluster.size - 1)) % cluster.size;
        fail(cluster, other);
        tenants.serve(3).await?;
    }
    groups.undrain(id).await.with_context(|| format!("node {id} can't be undrained"))
}

/// A node returns with replicas that are being replaced, or have been.
async fn outage(cluster: &mut Cluster, at: usize, faults: usize) -> Result<()> {
    cluster.size = cluster.size.max(VOTERS + 1);
    cluster.recover().await?;
    fail(cluster, at);
    sleep(REPLACE_AFTER).await;
    cluster.pause(800).await;
    cluster.disturb(faults).await
}

/// One node returns later than the others.
async fn power_failure(cluster: &mut Cluster, late: usize) -> Result<()> {
    cluster.pause(500).await;
    (0..cluster.size).for_each(|at| cluster.crash(at));
    (0..cluster.size).filter(|at| *at != late).for_each(|at| cluster.restart(at));
    cluster.pause(2000).await;
    Ok(())
}

/// Crashes a host or isolates it, and returns whether it still runs.
fn fail(cluster: &mut Cluster, at: usize) -> bool {
    let is_isolated = cluster.pick(2) == 0;
    tracing::info!(at, is_isolated, "a host fails");
    if is_isolated {
        cluster.host(at).network.isolate();
    } else {
        cluster.crash(at);
    }
    is_isolated
}
