//! Episodes with slow links, slow disks and copies of a data directory.

use std::time::Duration;

use tokio::time::timeout;

use crate::ledger::Ledger;
use crate::planted::{Start, StartError};
use crate::world::{ELECTION_TIMEOUT, HOSTS, RECOVERY, VOTERS, World};

/// Every sync outlasts the election timeout, every link is slow, and the leader may crash. Writes must go on.
pub(crate) async fn slowness(world: &mut World, leader: usize) -> Result<(), String> {
    let sync_time = ELECTION_TIMEOUT + Duration::from_millis(world.rng.between(0, 700));
    for host in &world.hosts {
        host.storage.set_sync_time(sync_time);
        host.network.set_bandwidth(Some(world.rng.between(500_000, 4_000_000)));
    }
    world.pause(2000).await;
    if world.pick(2) == 0 {
        world.crash(leader);
    }
    let client = world.operator.client::<Ledger>().with_timeout(RECOVERY);
    for _ in 0..2 {
        let written = world.history.write(None, async |write| client.call(&write).await).await;
        written.map_err(|error| format!("no write with syncs of {sync_time:?}: {error}"))?;
    }
    for host in &world.hosts {
        host.storage.set_sync_time(Duration::ZERO);
        host.network.set_bandwidth(None);
    }
    Ok(())
}

/// Somebody starts a copy of a running node, maybe much later. Settling shows whether the original was disturbed.
pub(crate) async fn copy(world: &mut World, at: usize) -> Result<(), String> {
    let original = world.running(at).await?.address();
    let storage = world.host(at).storage.duplicate().map_err(|error| error.to_string())?;
    world.pause(8000).await;
    let builder =
        world.builder(storage, Ledger::default(), at % HOSTS < VOTERS).network(world.network.host());
    match timeout(RECOVERY, builder.listen(world.new_address()).start(Start::Existing)).await {
        Ok(Err(StartError::Copy(found))) if found == original => Ok(()),
        other => Err(format!("a copy of host {at} wasn't refused for its original: {other:?}")),
    }
}
