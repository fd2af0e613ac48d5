//! The episodes with damaged and full disks.

use synod_node::Consistency;
use synod_service::CallError;
use tokio::time::{Instant, sleep};

use crate::ledger::{Ledger, Length};
use crate::planted::{MemoryStorage, Start};
use crate::world::{ELECTION_TIMEOUT, HOSTS, LedgerNode, RECOVERY, SCRUB_INTERVAL, VOTERS, World};

/// The node returns under a new id, however it is started, and although it crashes meanwhile.
pub(crate) async fn damage_at_start(world: &mut World, at: usize) -> Result<(), String> {
    let before = prepare(world, at).await?.identity();
    world.crash(at);
    damage(world, at);
    if world.pick(2) == 0 {
        world.host(at).address = world.new_address();
    }
    for _ in 0..=world.pick(3) {
        let starts = [Start::Bootstrap, Start::Existing, Start::Join(world.addresses())];
        let start = starts.into_iter().nth(world.pick(3)).unwrap_or(Start::Existing);
        world.start(at, start);
        world.pause(400).await;
    }
    let after = world.running(at).await?.identity();
    if after.cluster != before.cluster || after.id == before.id {
        return Err(format!("host {at} was {before:?}, and is {after:?} after its repair"));
    }
    Ok(())
}

/// None of them starts or gives up its files. Once the damage is undone, nothing is lost.
pub(crate) async fn damage_everywhere(world: &mut World) -> Result<(), String> {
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
        if host.process.node().is_some() || !host.storage.is_damaged() {
            return Err(format!("host {at} has started or given up its files without an intact quorum"));
        }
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
pub(crate) async fn damage_while_running(world: &mut World, at: usize) -> Result<(), String> {
    let (other, is_needed) = ((at + 1 + world.pick(HOSTS - 1)) % HOSTS, at < VOTERS && world.pick(2) == 0);
    // Otherwise the next regular snapshot would remove the damage.
    world.compacts = false;
    world.start(at, Start::Existing);
    world.compacts = true;
    let node = world.running(at).await?;
    let caught_up = world.history.read(node.read(Consistency::Linearizable, |ledger| ledger.0.len())).await;
    caught_up.map_err(|error| format!("host {at} doesn't catch up: {error}"))?;
    if is_needed {
        let transferred = world.operator.admin().transfer(Some(node.identity().id.get())).await;
        transferred.map_err(|error| format!("host {at} can't lead: {error}"))?;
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
        Some(why) => Err(format!("host {at} has stopped because of damage: {why}")),
        None if storage.is_damaged() => Err(format!("host {at} still has its damage")),
        None => Ok(()),
    }
}

/// Writes go on while a quorum has room. Then only they are refused, until there is room again.
pub(crate) async fn full_disks(world: &mut World, leader: usize) -> Result<(), String> {
    let (history, client) = (world.history.clone(), world.operator.client::<Ledger>());
    let write = async || history.write(None, async |write| client.call(&write).await).await;
    world.host(leader).storage.set_full(true);
    sleep(ELECTION_TIMEOUT).await;
    write().await.map_err(|error| format!("a quorum with room doesn't write: {error}"))?;

    let second = (leader + 1 + world.pick(VOTERS - 1)) % VOTERS;
    world.host(second).storage.set_full(true);
    // A leader with room hears of that within five election timeouts.
    sleep(ELECTION_TIMEOUT * 6).await;
    match write().await {
        Err(CallError::DiskFull(_)) => {}
        other => return Err(format!("a write on full disks returned {other:?}")),
    }
    history.read(client.ask(&Length)).await.map_err(|error| format!("no read on full disks: {error}"))?;
    let transferred = world.operator.admin().transfer(None).await;
    transferred.map_err(|error| format!("no administration on full disks: {error}"))?;

    [leader, second].into_iter().for_each(|at| world.host(at).storage.set_full(false));
    let deadline = Instant::now() + RECOVERY;
    while let Err(error) = write().await {
        if Instant::now() > deadline {
            return Err(format!("writes don't resume: {error}"));
        }
        sleep(ELECTION_TIMEOUT).await;
    }
    Ok(())
}

/// Makes sure that a node has a snapshot.
async fn prepare(world: &mut World, at: usize) -> Result<LedgerNode, String> {
    let node = world.running(at).await?;
    node.handle().snapshot().await.map_err(|error| format!("host {at} takes no snapshot: {error}"))?;
    Ok(node)
}

/// Damages the log, the snapshot, or both.
fn damage(world: &mut World, at: usize) -> MemoryStorage {
    let (storage, kind) = (world.host(at).storage.clone(), world.pick(3));
    storage.set_log_damaged(kind != 0);
    storage.set_snapshot_damaged(kind == 1 || !storage.is_damaged());
    storage
}
