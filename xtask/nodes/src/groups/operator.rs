//! An operator who knows only `docs/operations.md`, `docs/backups.md` and `docs/operating-groups.md`.
//! It follows the written steps, and sees what the probes and `synodctl` show: whether a node
//! is ready or has stopped, and the answers of `Admin` and `Groups`.

use std::time::Duration;

use anyhow::{Context as _, Error, Result, bail, ensure};
use futures_util::FutureExt as _;
use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, MAX_HOSTS};
use super::settings::SETTLING;
use super::settle::settle;
use super::tenants::{NAMES, Tenants};
use crate::hosts::{ELECTION_TIMEOUT, RECOVERY, VOTERS};
use crate::planted::AdminError;

/// How often the operator looks again.
const POLL: Duration = Duration::from_millis(50);

/// What the operator waits for.
#[derive(Clone, Copy, Debug)]
enum Signal {
    Ready,
    CanStop,
    /// `synodctl drain` succeeds, and then `can-stop`.
    Drained,
    /// `synodctl members remove` succeeds.
    Removed,
}

/// Replaces every node, and waits only for `/readyz`. Nothing else fails meanwhile.
pub(super) async fn replace_when_ready(cluster: &mut Cluster, tenants: &mut Tenants) -> Result<()> {
    tenants.make_redundant().await?;
    settle(cluster, tenants).await?;
    for at in 0..cluster.size {
        cluster.history.lock().count("nodes that the operator has replaced");
        cluster.wipe(at);
        cluster.restart(at);
        wait(cluster, at, Signal::Ready, 0).await?;
    }
    Ok(())
}

/// Replaces some nodes and restarts the others, as for an upgrade, while faults strike. A hasty operator doesn't wait for `/readyz`, as after a timeout.
pub(super) async fn roll(cluster: &mut Cluster, tenants: &mut Tenants, faults: usize) -> Result<()> {
    tenants.make_redundant().await?;
    let (first, is_hasty) = (cluster.pick(cluster.size), cluster.pick(2) == 0);
    for at in (first..).take(VOTERS).map(|at| at % cluster.size).collect::<Vec<_>>() {
        wait(cluster, at, Signal::CanStop, faults).await?;
        if cluster.pick(4) > 0 {
            cluster.history.lock().count("nodes that the operator has replaced");
            cluster.wipe(at);
        } else {
            cluster.history.lock().count("nodes that the operator has restarted");
        }
        cluster.restart(at);
        if !is_hasty {
            wait(cluster, at, Signal::Ready, faults).await?;
        }
    }
    await_all(cluster, 0).await
}

/// Adds voters or learners, drains and replaces a node, and removes nodes again, while faults strike. Groups may have a single replica.
pub(super) async fn scale(cluster: &mut Cluster, faults: usize) -> Result<()> {
    let (before, adds_voters) = (cluster.size, cluster.pick(2) == 0);
    for at in before..MAX_HOSTS {
        cluster.host(at).votes |= adds_voters;
        cluster.size += 1;
        cluster.history.lock().count("nodes that the operator has added");
        cluster.restart(at);
        wait(cluster, at, Signal::Ready, faults).await?;
    }
    let drained = cluster.pick(cluster.size);
    wait(cluster, drained, Signal::Drained, faults).await?;
    cluster.history.lock().count("nodes that the operator has drained");
    cluster.wipe(drained);
    cluster.restart(drained);
    wait(cluster, drained, Signal::Ready, faults).await?;
    for at in (before.min(VOTERS + cluster.pick(2))..MAX_HOSTS).rev() {
        await_all(cluster, 0).await?;
        cluster.size = at;
        wait(cluster, at, Signal::Removed, faults).await?;
        cluster.history.lock().count("nodes that the operator has removed");
        cluster.wipe(at);
        cluster.host(at).votes = cluster.has_autopilot();
    }
    await_all(cluster, 0).await
}

/// Two nodes of a group are down for long. The autopilot, or else the operator, tries to remove both. Then those that are still members return.
pub(super) async fn long_outage(cluster: &mut Cluster, tenants: &mut Tenants) -> Result<()> {
    let down = choose_majority(cluster, tenants).await?;
    down.iter().for_each(|(at, _)| cluster.crash(*at));
    sleep(if cluster.has_autopilot() { SETTLING * 4 } else { ELECTION_TIMEOUT }).await;
    for (_, id) in down.into_iter().filter(|_| !cluster.has_autopilot()) {
        match cluster.admin().remove(id).await {
            Ok(()) => {}
            Err(AdminError::Refused(_)) => cluster.history.lock().count("removals that were refused"),
            Err(error) => bail!("node {id} can't be removed: {error}"),
        }
    }
    await_all(cluster, 0).await
}

/// The only copy of a group is on a volume that isn't mounted. Its node starts empty and serves, but the cluster doesn't give up the volume.
pub(super) async fn missing_volume(cluster: &mut Cluster, tenants: &mut Tenants) -> Result<()> {
    let [name, ..] = NAMES;
    let at = keep_one_copy(cluster, tenants, name).await?;
    cluster.wipe(at);
    cluster.restart(at);
    wait(cluster, at, Signal::Ready, 0).await?;
    let report = cluster.admin().redundancy().await?;
    let is_given_up = report.at_risk.iter().any(|it| it.is_quorum_lost);
    ensure!(!is_given_up, "the last copy of a group was given up: {report:?}");
    tenants.delete(name).await?;
    tenants.create(name).await
}

/// Leaves the group `name` as the only one with a single replica, and returns the host of that replica.
pub(super) async fn keep_one_copy(
    cluster: &mut Cluster,
    tenants: &mut Tenants,
    name: &'static str,
) -> Result<usize> {
    tenants.make_redundant().await?;
    tenants.delete(name).await?;
    tenants.create_with(name, 1).await?;
    settle(cluster, tenants).await?;
    let (ids, group) = (cluster.recover().await?, cluster.groups().get(name).await?);
    let at = ids.iter().position(|id| group.replicas.iter().all(|it| it.node == Some(*id)));
    at.with_context(|| format!("a group isn't on one of the nodes {ids:?}: {group:?}"))
}

/// Grows the cluster, and returns the hosts and ids of two nodes that a group needs, but the default group doesn't.
pub(super) async fn choose_majority(
    cluster: &mut Cluster,
    tenants: &mut Tenants,
) -> Result<Vec<(usize, u64)>> {
    cluster.size = MAX_HOSTS;
    tenants.make_redundant().await?;
    settle(cluster, tenants).await?;
    let ids = cluster.recover().await?;
    let members = cluster.admin().overview().await?.members;
    let voters = |nodes: &[u64]| members.iter().filter(|it| it.votes && nodes.contains(&it.id)).count();
    let groups = cluster.groups().list().await?;
    let nodes = groups.iter().map(|it| Vec::from_iter(it.replicas.iter().filter_map(|it| it.node)));
    let pairs = nodes.flat_map(|it| Vec::from_iter(it.windows(2).map(<[u64]>::to_vec)));
    let pair = pairs.filter(|pair| voters(pair) < 2).min_by_key(|pair| voters(pair));
    let pair = pair.with_context(|| format!("only voters have replicas: {groups:?}"))?;
    Ok((0..).zip(ids).filter(|(_, id)| pair.contains(id)).collect())
}

/// Waits until each node was ready, while up to so many faults strike for each. Without faults, it ends earlier ones at once.
pub(super) async fn await_all(cluster: &mut Cluster, faults: usize) -> Result<()> {
    for at in 0..cluster.size {
        wait(cluster, at, Signal::Ready, faults).await?;
    }
    Ok(())
}

/// An autopilot may be removing a node just as it returns from a long fault. That node is ready once more, and then the operator must replace it.
pub(super) async fn await_autopilot(cluster: &mut Cluster) -> Result<()> {
    if !cluster.has_autopilot() {
        return Ok(());
    }
    sleep(ELECTION_TIMEOUT * 2).await;
    await_all(cluster, 0).await
}

/// Repeats a step until it succeeds, while up to so many faults strike. The last fault may outlast this.
pub(super) async fn repeat<T>(
    cluster: &mut Cluster,
    mut faults: usize,
    mut step: impl AsyncFnMut(&mut Cluster) -> Result<T>,
) -> Result<T> {
    let (mut deadline, mut heals_at) = (Instant::now() + RECOVERY * 2, Instant::now());
    loop {
        // Waiting would hide the cause.
        cluster.history.lock().verdict()?;
        if faults > 0 && cluster.pick(3) == 0 {
            faults -= 1;
            cluster.strike().await;
            heals_at = Instant::now() + Duration::from_millis(cluster.rng.between(0, 2500));
            deadline = heals_at + RECOVERY * 2;
        }
        if Instant::now() >= heals_at {
            cluster.heal();
        }
        replace_removed(cluster).await;
        match step(cluster).await {
            Err(why) if Instant::now() <= deadline => tracing::debug!("waiting: {why:#}"),
            outcome => return outcome,
        }
        sleep(POLL).await;
    }
}

async fn wait(cluster: &mut Cluster, at: usize, signal: Signal, faults: usize) -> Result<()> {
    repeat(cluster, faults, async |cluster| {
        look(cluster, at, signal).await.with_context(|| format!("host {at} doesn't show {signal:?}"))
    })
    .await
}

async fn look(cluster: &mut Cluster, at: usize, signal: Signal) -> Result<()> {
    let node = match &cluster.host(at).process.lock().started {
        Some(Ok(node)) => node.clone(),
        Some(Err(error)) => bail!("{error}"),
        None => bail!("it hasn't started"),
    };
    let (id, admin) = (node.identity().id.get(), cluster.admin().with_timeout(ELECTION_TIMEOUT));
    match signal {
        Signal::Ready => node.check_ready().await.map_err(Error::msg)?,
        Signal::CanStop => admin.can_stop(&[id]).await?,
        Signal::Drained => {
            cluster.groups().with_timeout(ELECTION_TIMEOUT).drain(id).await?;
            admin.can_stop(&[id]).await?;
        }
        Signal::Removed => admin.remove(id).await?,
    }
    Ok(())
}

/// A node that has stopped and is no member any more needs an empty data directory.
async fn replace_removed(cluster: &mut Cluster) {
    for at in 0..cluster.size {
        let stopped = cluster.host(at).process.node().filter(|node| node.stopped().now_or_never().is_some());
        let Some(id) = stopped.map(|node| node.identity().id.get()) else { continue };
        let overview = cluster.operator.admin().with_timeout(ELECTION_TIMEOUT).overview().await;
        if overview.is_ok_and(|it| it.members.iter().all(|member| member.id != id)) {
            cluster.history.lock().count("removed nodes that joined again");
            cluster.wipe(at);
            cluster.restart(at);
        }
    }
}
