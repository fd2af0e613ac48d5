//! The simulation with many groups. A run has two episodes, and the cluster must settle after each.
//!
//! It has three to five nodes and three groups of either protocol, each with a remote and a local client. It checks that:
//!
//! - each group is linearizable and applies each write once, also with leases and while it is deleted
//! - idle groups fall asleep, and serve although a node fails meanwhile
//! - moves finish: each group has its active replicas on distinct nodes and its preferred leader, and the nodes have about as many replicas
//! - with a preference, the most preferred voter leads each group in the end
//! - each node stores and runs exactly the replicas in the catalog, so nothing is left of a deleted group
//! - a replica that was erased or lost never runs again, and a new group begins empty under a new id
//! - no replica fails unless it is damaged
//! - an [operator] who knows only the manual loses no group, with an autopilot or with learners
//! - after [disasters], that operator gets back every write that the backup or the survivor has
//! - nodes of two clusters are never ready together
//!
//! Each replica has a `MemoryStorage` of its own, so the shared log isn't simulated here: `xtask/planted` covers it.

mod cluster;
mod disasters;
mod episodes;
mod gauges;
mod operator;
mod settings;
mod settle;
mod shard;
mod stores;
mod tenants;
mod users;

use anyhow::{Context as _, Result};
use tokio::time::timeout;

use crate::Report;
use crate::hosts::RECOVERY;
use cluster::Cluster;
pub(crate) use episodes::Episode;
pub(crate) use gauges::Gauges;
use settle::{await_preference, await_preferred_leaders, settle};
use tenants::{NAMES, Tenants};

/// The first `preferred_hosts` are preferred as leaders.
pub(crate) async fn simulate(seed: u64, preferred_hosts: usize, gauges: Gauges) -> Result<Report> {
    shard::forget();
    let mut cluster = Cluster::seeded(seed, Episode::has_autopilot(seed), gauges);
    cluster.setup.settings.preferred_hosts = preferred_hosts;
    let mut tenants = Tenants::new(&mut cluster);
    let episodes = [Episode::first_of(seed), Episode::second_of(seed)];
    let ended = timeout(RECOVERY * 20, play(&mut cluster, &mut tenants, episodes)).await;
    let events = cluster.history.lock();
    events.verdict().and(tenants.verdict())?;
    ended.context("the run doesn't end")?.map(|()| events.report())
}

async fn play(cluster: &mut Cluster, tenants: &mut Tenants, episodes: [Episode; 2]) -> Result<()> {
    cluster.found().await?;
    for name in NAMES {
        tenants.create(name).await?;
    }
    for episode in episodes {
        settle(cluster, tenants).await?;
        cluster.history.lock().count(episode.name());
        episode.play(cluster, tenants).await?;
        operator::await_autopilot(cluster).await?;
    }
    settle(cluster, tenants).await?;
    await_preference(cluster).await?;
    await_preferred_leaders(cluster).await?;
    tenants.audit(&cluster.history).await
}
