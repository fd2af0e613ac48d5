//! The simulation with many groups. A run is a random series of episodes, and the cluster must settle after each.

mod cluster;
mod episodes;
mod gauges;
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

const EPISODES: usize = 3;

pub(crate) async fn simulate(seed: u64, gauges: Gauges) -> Result<Report, String> {
    shard::forget();
    let history = History::new();
    let mut cluster = Cluster::new(seed, history.clone(), gauges);
    let mut tenants = Tenants::new(&mut cluster);
    let ended = timeout(RECOVERY * 20, play(&mut cluster, &mut tenants, Episode::first_of(seed)))
        .await
        .unwrap_or_else(|_| Err("the run doesn't end".to_owned()));
    let verdict = history.lock().verdict();
    verdict.and(tenants.verdict()).and(ended).map(|()| history.lock().report())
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
        episode = Episode::first_of(cluster.rng.next_u64());
    }
    settle(cluster, tenants).await?;
    await_preferred_leaders(cluster).await?;
    tenants.audit(&cluster.history).await
}
