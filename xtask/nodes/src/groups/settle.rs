//! What must hold some time after the faults have ended.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};

use super::cluster::Cluster;
use super::stores::replicas;
use super::tenants::Tenants;
use crate::hosts::{ELECTION_TIMEOUT, RECOVERY, VOTERS, eventually, retry};
use crate::planted::MemoryStorage;
use crate::planted::groups::{GroupInfo, ReplicaState};

/// Ends all faults. Then all moves finish, the nodes have exactly the replicas in the catalog, and every group serves.
pub(super) async fn settle(cluster: &mut Cluster, tenants: &mut Tenants) -> Result<()> {
    let ids = cluster.recover().await?;
    eventually(async || {
        // Waiting would hide the cause.
        if cluster.history.lock().verdict().and(tenants.verdict()).is_err() {
            return Ok(());
        }
        let groups = cluster.groups().list().await.context("no list of groups")?;
        tenants.delete_strays(&groups).await?;
        check_catalog(&groups, tenants, &ids)?;
        (0..).zip(&ids).try_for_each(|(at, id)| check_host(cluster, at, *id, &groups))?;
        check_nodes(cluster, &ids, &groups).await
    })
    .await?;
    cluster.history.lock().verdict().and(tenants.verdict())?;
    cluster.setup.damaged.lock().clear();
    tenants.serve(1).await
}

/// Each group, the default one too, is led by its most preferred voter, if it has one.
pub(super) async fn await_preference(cluster: &mut Cluster) -> Result<()> {
    let mut preferred = Vec::new();
    for at in 0..cluster.setup.settings.preferred_hosts {
        preferred.push(cluster.id(at).await?);
    }
    if preferred.is_empty() {
        return Ok(());
    }
    let (groups, admin) = (cluster.groups(), cluster.operator.admin());
    let require = |name: &str, leader: u64, voters: Vec<u64>| {
        let best = *preferred.iter().find(|id| voters.contains(id)).unwrap_or(&leader);
        ensure!(best == leader, "node {leader} leads {name} instead of node {best}");
        Ok(())
    };
    // A node that has failed several times waits longer than a recovery takes.
    retry(RECOVERY * 6, ELECTION_TIMEOUT / 2, async || {
        let overview = admin.overview().await?;
        let voters = overview.members.iter().filter(|it| it.votes).map(|it| it.id);
        require("the default group", overview.leader, voters.collect())?;
        for group in groups.list().await? {
            let leader = groups.leader(&group.name).await?;
            require(&group.name, leader, group.replicas.iter().filter_map(|it| it.node).collect())?;
        }
        Ok(())
    })
    .await
}

/// Each group is led by the replica that the catalog prefers.
pub(super) async fn await_preferred_leaders(cluster: &Cluster) -> Result<()> {
    let groups = cluster.groups();
    eventually(async || {
        for group in groups.list().await? {
            let leader = groups.leader(&group.name).await?;
            let is_preferred =
                group.replicas.iter().any(|it| it.is_preferred_leader && it.node == Some(leader));
            ensure!(is_preferred, "node {leader} leads {group:?}");
        }
        Ok(())
    })
    .await
}

/// Lets the users pause, and waits until all replicas sleep.
pub(super) async fn await_sleep(cluster: &Cluster, tenants: &Tenants, ids: &[u64]) -> Result<()> {
    tenants.is_idle.send_replace(true);
    let is_awake = |id: &&u64| cluster.setup.gauges.count(**id, &["awake"]) != Some(0.0);
    eventually(async || match ids.iter().find(is_awake) {
        Some(id) => bail!("node {id} has replicas that don't fall asleep"),
        None => Ok(()),
    })
    .await
}

fn check_catalog(groups: &[GroupInfo], tenants: &Tenants, ids: &[u64]) -> Result<()> {
    let listed: BTreeSet<_> = groups.iter().map(|it| (it.id, it.name.as_str())).collect();
    let expected: BTreeSet<_> = tenants.live().map(|it| (it.group.id, it.group.name)).collect();
    ensure!(listed == expected, "the groups are {listed:?} instead of {expected:?}");
    for group in groups {
        let active = group.replicas.iter().filter(|it| it.state == ReplicaState::Active);
        let nodes: BTreeSet<_> = active.filter_map(|it| it.node).filter(|it| ids.contains(it)).collect();
        let is_settled = [nodes.len(), group.replicas.len()] == [usize::from(group.wanted_replicas); 2];
        ensure!(is_settled, "the nodes are {ids:?}, and a group doesn't settle: {group:?}");
    }
    Ok(())
}

fn check_host(cluster: &mut Cluster, at: usize, id: u64, groups: &[GroupInfo]) -> Result<()> {
    let own = groups.iter().filter(|group| group.replicas.iter().any(|it| it.node == Some(id)));
    let (own, stores) = (BTreeSet::from_iter(own.map(|it| it.id)), replicas(&cluster.host(at).storage));
    let stored: Vec<_> = stores.keys().map(|key| key.group()).collect();
    ensure!(stored.iter().eq(&own), "host {at} stores the groups {stored:?} instead of {own:?}");
    ensure!(!stores.values().any(MemoryStorage::is_damaged), "host {at} still has a damaged replica");
    let running = cluster.setup.gauges.count(id, &["leading", "following", "leaderless"]);
    let is_running = running == Some(own.len() as f64) && !cluster.setup.gauges.failing().contains(&id);
    ensure!(is_running, "host {at} runs {running:?} replicas for the groups {own:?}, or one has failed");
    Ok(())
}

/// All nodes are members, take replicas, and have about as many. Learners get only a minority of each group, and may have fewer for that reason.
async fn check_nodes(cluster: &Cluster, ids: &[u64], groups: &[GroupInfo]) -> Result<()> {
    let nodes = cluster.groups().nodes().await.context("no list of nodes")?;
    for node in nodes.iter().filter(|it| it.is_draining) {
        cluster.history.lock().count("drains that a late request has begun again");
        cluster.groups().undrain(node.id).await?;
    }
    let is_learner = |node: u64| !cluster.has_autopilot() && ids.iter().skip(VOTERS).any(|id| *id == node);
    let learners =
        |group: &GroupInfo| group.replicas.iter().filter(|it| it.node.is_some_and(is_learner)).count();
    if let Some(group) = groups.iter().find(|it| 2 * learners(it) >= it.replicas.len()) {
        bail!("the nodes are {ids:?}, and a group depends on learners: {group:?}");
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
    let are_right = nodes.len() == ids.len() && are_ready && is_even;
    ensure!(are_right, "the nodes are {ids:?}, but the catalog has {nodes:?}");
    let admin = cluster.admin();
    let overview = admin.overview().await.context("no overview")?;
    let members: BTreeSet<_> = overview.members.iter().map(|it| (it.id, it.votes)).collect();
    let votes = |at, id| if cluster.has_autopilot() { members.contains(&(id, true)) } else { at < VOTERS };
    let voters = members.iter().filter(|(_, votes)| *votes).count();
    let expected = (0..).zip(ids).map(|(at, id)| (*id, votes(at, *id))).collect();
    ensure!(voters == VOTERS && members == expected, "the members are {members:?} instead of {ids:?}");
    // This changes nothing, and returns once the configuration is committed.
    admin.promote(overview.leader).await.context("the members don't settle")
}
