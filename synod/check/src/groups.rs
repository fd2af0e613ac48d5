//! The simulation with many groups. A run is a random series of episodes, and the cluster must settle after each.
//!
//! It has three to five nodes and three groups of either protocol, each with a remote and a local client. It checks that:
//!
//! - each group is linearizable and applies each write once, also with leases and while it is deleted
//! - idle groups fall asleep, and serve although a node fails meanwhile
//! - moves finish: each group has its active replicas on distinct nodes and its preferred leader, and the nodes have about as many replicas
//! - each node stores and runs exactly the replicas in the catalog, so nothing is left of a deleted group
//! - a replica that was erased or lost never runs again, and a new group begins empty under a new id
//! - no replica fails unless it is damaged
//! - an [operator] who knows only the manual loses no group, with an autopilot or with learners
//!
//! Each replica has a `MemoryStorage` of its own, so the shared log isn't simulated here: `transport/wal/check` covers it.

mod cluster;
mod episodes;
mod gauges;
mod operator;
mod settings;
mod settle;
mod shard;
mod stores;
mod tenants;
mod users;

use tokio::time::timeout;

use crate::Report;
use crate::history::History;
use crate::world::RECOVERY;
use cluster::Cluster;
pub(crate) use episodes::Episode;
pub(crate) use gauges::Gauges;
use settle::{await_preferred_leaders, settle};
use tenants::{NAMES, Tenants};

const EPISODES: usize = 2;

pub(crate) async fn simulate(seed: u64, gauges: Gauges) -> Result<Report, String> {
    shard::forget();
    let history = History::new();
    let mut cluster = Cluster::new(seed, has_autopilot(seed), history.clone(), gauges);
    let mut tenants = Tenants::new(&mut cluster);
    let ended = timeout(RECOVERY * 20, play(&mut cluster, &mut tenants, Episode::first_of(seed)))
        .await
        .unwrap_or_else(|_| Err("the run doesn't end".to_owned()));
    let verdict = history.lock().verdict();
    verdict.and(tenants.verdict()).and(ended).map(|()| history.lock().report())
}

/// Every other run that begins with the operator has one.
pub(crate) fn has_autopilot(seed: u64) -> bool {
    Episode::first_of(seed).is_manual() && seed % 2 == 1
}

async fn play(cluster: &mut Cluster, tenants: &mut Tenants, mut episode: Episode) -> Result<(), String> {
    cluster.found().await?;
    for name in NAMES {
        tenants.create(name).await?;
    }
    for _ in 0..EPISODES {
        settle(cluster, tenants).await?;
        cluster.history.lock().count(episode.name());
        episode.play(cluster, tenants).await?;
        episode = Episode::draw(cluster);
    }
    settle(cluster, tenants).await?;
    await_preferred_leaders(cluster).await?;
    tenants.audit(&cluster.history).await
}
