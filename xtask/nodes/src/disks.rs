//! The episodes with damaged, full, slow and copied disks.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use synod_service::CallError;
use tokio::time::{sleep, timeout};

use crate::hosts::{ELECTION_TIMEOUT, LedgerNode, RECOVERY, VOTERS, retry};
use crate::ledger::{Ledger, Length};
use crate::planted::{MemoryStorage, Start, StartError};
use crate::workload::length_on;
use crate::world::{HOSTS, SCRUB_INTERVAL, World};

/// The node returns under a new id, however it is started, and although it crashes meanwhile.
pub(crate) async fn damage_at_start(world: &mut World, at: usize) -> Result<()> {
    let before = prepare(world, at).await?.identity();
    world.crash(at);
    damage(world, at);
    if world.pick(2) == 0 {
        world.host(at).address = world.new_address();
    }
    for _ in 0..=world.pick(3) {
        let starts = [Start::Existing, Start::Join(world.addresses())];
        let start = starts.into_iter().nth(world.pick(2)).unwrap_or(Start::Existing);
        world.start(at, start);
        world.pause(400).await;
    }
    let after = world.running(at).await?.identity();
    let is_new_member = after.cluster == before.cluster && after.id != before.id;
    ensure!(is_new_member, "host {at} was {before:?}, and is {after:?} after its repair");
    Ok(())
}

/// None of them starts or gives up its files. Once the damage is undone, nothing is lost.
pub(crate) async fn damage_everywhere(world: &mut World) -> Result<()> {
    let damaged = world.pick(2)..VOTERS;
    for at in damaged.clone() {
        prepare(world, at).await?;
    }
    damaged.clone().for_each(|at| world.crash(at));
    for at in damaged.clone() {
        damage(world, at);
        world.start(at, Start::Existing);
    }
    sleep(ELECTION_TIMEOUT * 6).await;
    for at in damaged.clone() {
        let host = world.host(at);
        let is_waiting = host.process.node().is_none() && host.storage.is_damaged();
        ensure!(is_waiting, "host {at} has started or given up its files without an intact quorum");
    }
    // The last one heals from the others.
    for at in damaged.start..VOTERS - 1 {
        world.crash(at);
        world.host(at).storage.set_log_damaged(false);
        world.host(at).storage.set_snapshot_damaged(false);
    }
    Ok(())
}

/// The leader has damage in what a follower needs, or a node has some that only its scrub finds.
pub(crate) async fn damage_while_running(world: &mut World, at: usize) -> Result<()> {
    let (other, is_needed) = ((at + 1 + world.pick(HOSTS - 1)) % HOSTS, at < VOTERS && world.pick(2) == 0);
    // Otherwise the next regular snapshot would remove the damage.
    world.setup.compacts = false;
    world.start(at, Start::Existing);
    world.setup.compacts = true;
    let node = world.running(at).await?;
    world.history.read(length_on(&node)).await.with_context(|| format!("host {at} doesn't catch up"))?;
    if is_needed {
        let transferred = world.operator.admin().transfer(Some(node.identity().id.get())).await;
        transferred.with_context(|| format!("host {at} can't lead"))?;
        world.crash(other);
    }
    // An entry that is damaged before it is applied stops the node.
    sleep(ELECTION_TIMEOUT / 2).await;
    world.pause(1000).await;
    let (node, storage) = (prepare(world, at).await?, damage(world, at));
    if is_needed {
        world.start(other, Start::Existing);
    }
    sleep(SCRUB_INTERVAL + ELECTION_TIMEOUT * 3).await;
    match node.handle().status().failed {
        Some(why) => bail!("host {at} has stopped because of damage: {why}"),
        None if storage.is_damaged() => bail!("host {at} still has its damage"),
        None => Ok(()),
    }
}

/// Writes go on while a quorum has room. Then only they are refused, until there is room again.
pub(crate) async fn full_disks(world: &mut World, leader: usize) -> Result<()> {
    let (history, client) = (world.history.clone(), world.operator.client::<Ledger>());
    let write = async || history.append(&client).await;
    world.host(leader).storage.set_full(true);
    sleep(ELECTION_TIMEOUT).await;
    write().await.context("a quorum with room doesn't write")?;

    let second = (leader + 1 + world.pick(VOTERS - 1)) % VOTERS;
    world.host(second).storage.set_full(true);
    // A leader with room hears of that within five election timeouts.
    sleep(ELECTION_TIMEOUT * 6).await;
    let refused = write().await;
    ensure!(matches!(refused, Err(CallError::DiskFull(_))), "a write on full disks returned {refused:?}");
    history.read(client.ask(&Length)).await.context("no read on full disks")?;
    world.operator.admin().transfer(None).await.context("no administration on full disks")?;

    [leader, second].into_iter().for_each(|at| world.host(at).storage.set_full(false));
    retry(RECOVERY, ELECTION_TIMEOUT, async || write().await.map(drop).context("writes don't resume")).await
}

/// Every sync outlasts the election timeout, every link is slow, and the leader may crash. Writes must go on.
pub(crate) async fn slowness(world: &mut World, leader: usize) -> Result<()> {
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
        let written = world.history.append(&client).await;
        written.with_context(|| format!("no write with syncs of {sync_time:?}"))?;
    }
    for host in &world.hosts {
        host.storage.set_sync_time(Duration::ZERO);
        host.network.set_bandwidth(None);
    }
    Ok(())
}

/// Somebody starts a copy of a running node, maybe much later. Settling shows whether the original was disturbed.
pub(crate) async fn copy(world: &mut World, at: usize) -> Result<()> {
    let original = world.running(at).await?.address();
    let storage = world.host(at).storage.duplicate()?;
    world.pause(8000).await;
    let builder =
        world.builder(storage, Ledger::default(), at % HOSTS < VOTERS).network(world.network.host());
    match timeout(RECOVERY, builder.listen(world.new_address()).start(Start::Existing)).await {
        Ok(Err(StartError::Copy(found))) if found == original => Ok(()),
        other => bail!("a copy of host {at} wasn't refused for its original: {other:?}"),
    }
}

/// Makes sure that a node has a snapshot.
async fn prepare(world: &mut World, at: usize) -> Result<LedgerNode> {
    let node = world.running(at).await?;
    node.handle().snapshot().await.with_context(|| format!("host {at} takes no snapshot"))?;
    Ok(node)
}

/// Damages the log, the snapshot, or both.
fn damage(world: &mut World, at: usize) -> MemoryStorage {
    let (storage, kind) = (world.host(at).storage.clone(), world.pick(3));
    storage.set_log_damaged(kind != 0);
    storage.set_snapshot_damaged(kind == 1 || !storage.is_damaged());
    storage
}
