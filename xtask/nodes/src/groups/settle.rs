//! What must hold some time after the faults have ended.

use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::cluster::Cluster;
use super::stores::replicas;
use super::tenants::Tenants;
use crate::planted::groups::{GroupInfo, ReplicaState};
use crate::world::{ELECTION_TIMEOUT, RECOVERY, VOTERS};

/// Ends all faults. Then all moves finish, the nodes have exactly the replicas in the catalog, and every group serves.
pub(super) async fn settle(cluster: &mut Cluster, tenants: &mut Tenants) -> Result<(), String> {
    let ids = cluster.recover().await?;
    eventually(async || {
        // Waiting would hide the cause.
        if cluster.history.lock().verdict().and(tenants.verdict()).is_err() {
            return Ok(());
        }
        let groups = cluster.groups().list().await.map_err(|error| format!("no list of groups: {error}"))?;
        tenants.delete_strays(&groups).await?;
        check_catalog(&groups, tenants, &ids)?;
        (0..).zip(&ids).try_for_each(|(at, id)| check_host(cluster, at, *id, &groups))?;
        check_nodes(cluster, &ids, &groups).await
    })
    .await?;
    cluster.history.lock().verdict().and(tenants.verdict())?;
    cluster.damaged.lock().unwrap_or_else(PoisonError::into_inner).clear();
    tenants.serve(1).await
}

/// Each group, the default one too, is led by its most preferred voter, if it has one.
pub(super) async fn await_preference(cluster: &mut Cluster) -> Result<(), String> {
    let mut preferred = Vec::new();
    for at in 0..cluster.settings.preferred_hosts {
        preferred.push(cluster.id(at).await?);
    }
    if preferred.is_empty() {
        return Ok(());
    }
    let (groups, admin) = (cluster.groups(), cluster.operator.admin());
    let require = |name: &str, leader: u64, voters: Vec<u64>| match preferred
        .iter()
        .find(|id| voters.contains(id))
    {
        Some(best) if *best != leader => Err(format!("node {leader} leads {name} instead of node {best}")),
        _ => Ok(()),
    };
    // A node that has failed several times waits longer than a recovery takes.
    within(RECOVERY * 6, async || {
        let overview = admin.overview().await.map_err(|error| error.to_string())?;
        let voters = overview.members.iter().filter(|it| it.votes).map(|it| it.id);
        require("the default group", overview.leader, voters.collect())?;
        for group in groups.list().await.map_err(|error| error.to_string())? {
            let leader = groups.leader(&group.name).await.map_err(|error| error.to_string())?;
            require(&group.name, leader, group.replicas.iter().filter_map(|it| it.node).collect())?;
        }
        Ok(())
    })
    .await
}

/// Each group is led by the replica that the catalog prefers.
pub(super) async fn await_preferred_leaders(cluster: &Cluster) -> Result<(), String> {
    let groups = cluster.groups();
    eventually(async || {
        for group in groups.list().await.map_err(|error| error.to_string())? {
            let leader = groups.leader(&group.name).await.map_err(|error| error.to_string())?;
            if !group.replicas.iter().any(|it| it.is_preferred_leader && it.node == Some(leader)) {
                return Err(format!("node {leader} leads {group:?}"));
            }
        }
        Ok(())
    })
    .await
}

/// Lets the users pause, and waits until all replicas sleep.
pub(super) async fn await_sleep(cluster: &Cluster, tenants: &Tenants, ids: &[u64]) -> Result<(), String> {
    tenants.is_idle.send_replace(true);
    eventually(async || match ids.iter().find(|id| cluster.gauges.count(**id, &["awake"]) != Some(0.0)) {
        Some(id) => Err(format!("node {id} has replicas that don't fall asleep")),
        None => Ok(()),
    })
    .await
}

/// Returns the last error if the time is up.
pub(super) async fn eventually(check: impl AsyncFnMut() -> Result<(), String>) -> Result<(), String> {
    within(RECOVERY, check).await
}

async fn within(limit: Duration, mut check: impl AsyncFnMut() -> Result<(), String>) -> Result<(), String> {
    let deadline = Instant::now() + limit;
    loop {
        match check().await {
            Err(why) if Instant::now() < deadline => tracing::debug!("waiting: {why}"),
            outcome => return outcome,
        }
        sleep(ELECTION_TIMEOUT / 2).await;
    }
}

fn check_catalog(groups: &[GroupInfo], tenants: &Tenants, ids: &[u64]) -> Result<(), String> {
    let listed: BTreeSet<_> = groups.iter().map(|it| (it.id, it.name.as_str())).collect();
    let expected: BTreeSet<_> = tenants.live().map(|it| (it.group.id, it.group.name)).collect();
    if listed != expected {
        return Err(format!("the groups are {listed:?} instead of {expected:?}"));
    }
    for group in groups {
        let active = group.replicas.iter().filter(|it| it.state == ReplicaState::Active);
        let nodes: BTreeSet<_> = active.filter_map(|it| it.node).filter(|it| ids.contains(it)).collect();
        if [nodes.len(), group.replicas.len()] != [usize::from(group.wanted_replicas); 2] {
            return Err(format!("the nodes are {ids:?}, and a group doesn't settle: {group:?}"));
        }
    }
    Ok(())
}

fn check_host(cluster: &mut Cluster, at: usize, id: u64, groups: &[GroupInfo]) -> Result<(), String> {
    let own = groups.iter().filter(|group| group.replicas.iter().any(|it| it.node == Some(id)));
    let (own, stores) = (BTreeSet::from_iter(own.map(|it| it.id)), replicas(&cluster.host(at).storage));
    let stored: Vec<_> = stores.keys().map(|key| key.group()).collect();
    if !stored.iter().eq(&own) {
        return Err(format!("host {at} stores the groups {stored:?} instead of {own:?}"));
    }
    if stores.values().any(crate::planted::MemoryStorage::is_damaged) {
        return Err(format!("host {at} still has a damaged replica"));
    }
    let running = cluster.gauges.count(id, &["leading", "following", "leaderless"]);
    if running != Some(own.len() as f64) || cluster.gauges.failing().contains(&id) {
        return Err(format!("host {at} runs {running:?} replicas for the groups {own:?}, or one has failed"));
    }
    Ok(())
}

/// All nodes are members, take replicas, and have about as many. Learners get only a minority of each group, and may have fewer for that reason.
async fn check_nodes(cluster: &Cluster, ids: &[u64], groups: &[GroupInfo]) -> Result<(), String> {
    let nodes = cluster.groups().nodes().await.map_err(|error| format!("no list of nodes: {error}"))?;
    for node in nodes.iter().filter(|it| it.is_draining) {
        cluster.history.lock().count("drains that a late request has begun again");
        cluster.groups().undrain(node.id).await.map_err(|error| error.to_string())?;
    }
    let is_learner = |node: u64| !cluster.has_autopilot() && ids.iter().skip(VOTERS).any(|id| *id == node);
    let learners =
        |group: &GroupInfo| group.replicas.iter().filter(|it| it.node.is_some_and(is_learner)).count();
    if let Some(group) = groups.iter().find(|it| 2 * learners(it) >= it.replicas.len()) {
        return Err(format!("the nodes are {ids:?}, and a group depends on learners: {group:?}"));
    }
    let could_move = |from: u64, to: u64| {
        let has_room = |it: &&GroupInfo| 2 * (learners(it) + 1) < it.replicas.len();
        let mut with_room = groups.iter().filter(has_room).flat_map(|it| &it.replicas);
        !is_learner(to) || is_learner(from) || with_room.any(|it| it.node == Some(from))
    };
    let is_even = nodes.iter().all(|one| {
        nodes.iter().all(|other| one.replicas <= other.replicas + 1 || !could_move(one.id, other.id))
    });
    let are_ready = nodes.iter().all(|it| ids.contains(&it.id) && it.is_up && !it.is_draining);
    if nodes.len() != ids.len() || !are_ready || !is_even {
        return Err(format!("the nodes are {ids:?}, but the catalog has {nodes:?}"));
    }
    let admin = cluster.operator.admin().with_timeout(RECOVERY);
    let overview = admin.overview().await.map_err(|error| format!("no overview: {error}"))?;
    let members: BTreeSet<_> = overview.members.iter().map(|it| (it.id, it.votes)).collect();
    let votes = |at, id| if cluster.has_autopilot() { members.contains(&(id, true)) } else { at < VOTERS };
    let voters = members.iter().filter(|(_, votes)| *votes).count();
    if voters != VOTERS || members != (0..).zip(ids).map(|(at, id)| (*id, votes(at, *id))).collect() {
        return Err(format!("the members are {members:?} instead of {ids:?}"));
    }
    // This changes nothing, and returns once the configuration is committed.
    admin.promote(overview.leader).await.map_err(|error| format!("the members don't settle: {error}"))
}
