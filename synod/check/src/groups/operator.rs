//! An operator who knows only `docs/operations.md`. It follows the written steps, and sees what the probes and `synodctl` show: whether a node
//! is ready or has stopped, and the answers of `Admin` and `Groups`.

use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, MAX_HOSTS};
use super::settings::SETTLING;
use super::settle::settle;
use super::tenants::{NAMES, Tenants};
use crate::planted::{Admin, AdminError};
use crate::world::{ELECTION_TIMEOUT, RECOVERY, VOTERS};

/// How often the operator looks again.
const POLL: Duration = Duration::from_millis(50);

/// What the operator waits for.
#[derive(Clone, Copy, Debug)]
enum Signal {
    Ready,
    CanStop,
}

/// Replaces every node, and waits only for `/readyz`. Nothing else fails meanwhile.
pub(super) async fn replace_when_ready(cluster: &mut Cluster, tenants: &mut Tenants) -> Result<(), String> {
    tenants.make_redundant().await?;
    settle(cluster, tenants).await?;
    for at in 0..cluster.size {
        cluster.wipe(at);
        cluster.restart(at);
        wait(cluster, at, Signal::Ready, 0).await?;
    }
    Ok(())
}

/// Replaces some nodes and restarts the others, as for an upgrade, while faults strike. A hasty operator doesn't wait for `/readyz`, as after a timeout.
pub(super) async fn roll(cluster: &mut Cluster, tenants: &mut Tenants, faults: usize) -> Result<(), String> {
    tenants.make_redundant().await?;
    let (first, is_hasty) = (cluster.pick(cluster.size), cluster.pick(2) == 0);
    for at in (first..).take(VOTERS).map(|at| at % cluster.size).collect::<Vec<_>>() {
        wait(cluster, at, Signal::CanStop, faults).await?;
        if cluster.pick(4) > 0 {
            cluster.wipe(at);
        }
        cluster.restart(at);
        if !is_hasty {
            wait(cluster, at, Signal::Ready, faults).await?;
        }
    }
    await_all(cluster).await
}

/// Two nodes of a group are down for long. The autopilot, or else the operator, tries to remove both. Then those that are still members return.
pub(super) async fn long_outage(cluster: &mut Cluster, tenants: &mut Tenants) -> Result<(), String> {
    cluster.size = MAX_HOSTS;
    tenants.make_redundant().await?;
    settle(cluster, tenants).await?;
    let ids = cluster.recover().await?;
    let members = admin(cluster).overview().await.map_err(|error| error.to_string())?.members;
    // The default group keeps a majority.
    let voters = |nodes: &[u64]| members.iter().filter(|it| it.votes && nodes.contains(&it.id)).count();
    let groups = cluster.groups().list().await.map_err(|error| error.to_string())?;
    let nodes = groups.iter().map(|it| Vec::from_iter(it.replicas.iter().filter_map(|it| it.node)));
    let pairs = nodes.flat_map(|it| Vec::from_iter(it.windows(2).map(<[u64]>::to_vec)));
    let down = pairs.filter(|pair| voters(pair) < 2).min_by_key(|pair| voters(pair)).unwrap_or_default();
    let hosts = Vec::from_iter((0..).zip(&ids).filter(|(_, id)| down.contains(id)).map(|(at, _)| at));
    hosts.iter().for_each(|at| cluster.crash(*at));
    sleep(if cluster.has_autopilot() { SETTLING * 4 } else { ELECTION_TIMEOUT }).await;
    for id in down.into_iter().filter(|_| !cluster.has_autopilot()) {
        match admin(cluster).remove(id).await {
            Ok(()) => {}
            Err(AdminError::Refused(_)) => cluster.history.lock().count("removals that were refused"),
            Err(error) => return Err(format!("node {id} can't be removed: {error}")),
        }
    }
    await_all(cluster).await
}

/// The only copy of a group is on a volume that isn't mounted. Its node starts empty and serves, but the cluster doesn't give up the volume.
pub(super) async fn missing_volume(cluster: &mut Cluster, tenants: &mut Tenants) -> Result<(), String> {
    let [name, ..] = NAMES;
    tenants.make_redundant().await?;
    tenants.delete(name).await?;
    tenants.create_with(name, 1).await?;
    settle(cluster, tenants).await?;
    let (ids, group) =
        (cluster.recover().await?, cluster.groups().get(name).await.map_err(|it| it.to_string())?);
    let at = ids.iter().position(|id| group.replicas.iter().all(|it| it.node == Some(*id))).unwrap_or(0);
    cluster.wipe(at);
    cluster.restart(at);
    wait(cluster, at, Signal::Ready, 0).await?;
    let report = admin(cluster).redundancy().await.map_err(|error| error.to_string())?;
    if report.at_risk.iter().any(|it| it.is_quorum_lost) {
        return Err(format!("the last copy of a group was given up: {report:?}"));
    }
    tenants.delete(name).await?;
    tenants.create(name).await
}

/// Ends all faults, and waits until all nodes are ready.
async fn await_all(cluster: &mut Cluster) -> Result<(), String> {
    for at in 0..cluster.size {
        wait(cluster, at, Signal::Ready, 0).await?;
    }
    Ok(())
}

fn admin(cluster: &Cluster) -> Admin {
    cluster.operator.admin().with_timeout(RECOVERY)
}

/// Waits for a host, while up to so many faults strike.
async fn wait(cluster: &mut Cluster, at: usize, signal: Signal, mut faults: usize) -> Result<(), String> {
    let (mut deadline, mut heals_at) = (Instant::now() + RECOVERY * 2, Instant::now());
    loop {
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
        match look(cluster, at, signal).await {
            Ok(()) => return Ok(()),
            Err(why) if Instant::now() > deadline => {
                return Err(format!("host {at} never shows {signal:?}: {why}"));
            }
            Err(why) => tracing::debug!(at, ?signal, "waiting: {why}"),
        }
        sleep(POLL).await;
    }
}

async fn look(cluster: &mut Cluster, at: usize, signal: Signal) -> Result<(), String> {
    let node = cluster.host(at).process.node().ok_or("it hasn't started")?;
    match signal {
        Signal::Ready => node.check_ready().await,
        Signal::CanStop => {
            let admin = cluster.operator.admin().with_timeout(ELECTION_TIMEOUT);
            admin.can_stop(&[node.place().id.get()]).await.map_err(|error| error.to_string())
        }
    }
}

/// A node that has stopped and is no member any more needs an empty data directory.
async fn replace_removed(cluster: &mut Cluster) {
    for at in 0..cluster.size {
        let stopped = cluster.host(at).process.node().filter(|node| node.stopped().now_or_never().is_some());
        let Some(id) = stopped.map(|node| node.place().id.get()) else { continue };
        let overview = cluster.operator.admin().with_timeout(ELECTION_TIMEOUT).overview().await;
        if overview.is_ok_and(|it| it.members.iter().all(|member| member.id != id)) {
            cluster.history.lock().count("removed nodes that joined again");
            cluster.wipe(at);
            cluster.restart(at);
        }
    }
}
