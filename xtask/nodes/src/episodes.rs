//! What happens to a cluster: a run is a random series of episodes. Most also expect something of the nodes.

use anyhow::{Context as _, Result, bail, ensure};
use clap::ValueEnum;
use futures_util::future::{join, join_all};
use synod_node::Consistency;
use synod_service::WatchError;
use tokio::time::timeout;

use crate::Report;
use crate::disks::{copy, damage_at_start, damage_everywhere, damage_while_running, full_disks, slowness};
use crate::fault::Fault;
use crate::hosts::{ELECTION_TIMEOUT, RECOVERY, VOTERS};
use crate::ledger::{Content, Ledger, Length, Stranger};
use crate::planted::{ChangeError, MemoryStorage, Remote, Start, StartError};
use crate::workload::{COUNTER, LOCK, TTL, Workload, count_in, length_on, note_holder};
use crate::world::{HOSTS, World};

const EPISODES: usize = 5;

/// Their order decides what each seed runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Episode {
    Chaos,
    Isolation,
    PowerFailure,
    CleanStop,
    LostDisk,
    FailedJoin,
    Move,
    CrashedHolder,
    LostResponses,
    DamageAtStart,
    DamageEverywhere,
    DamageWhileRunning,
    FullDisks,
    Slowness,
    Copy,
}

impl Episode {
    /// The episode with which a run should begin in order to reveal a fault.
    pub(crate) fn revealing(fault: Fault) -> Self {
        match fault {
            Fault::ProposalNotDone | Fault::BrokenNotDone | Fault::UpdateAgain => Self::LostResponses,
            Fault::TrustSilence | Fault::NeverAvoid | Fault::SilentWatch => Self::Isolation,
            Fault::LongLease | Fault::NoExpiry => Self::CrashedHolder,
            Fault::ImpatientRead | Fault::SnapshotWithoutBuiltins => Self::PowerFailure,
            Fault::NoDrain => Self::CleanStop,
            Fault::ForgetJoin
            | Fault::ForgetVote
            | Fault::KeepGhosts
            | Fault::PredecessorByAddress
            | Fault::AnySeat => Self::LostDisk,
            Fault::NoWithdrawal => Self::FailedJoin,
            Fault::NeverMove => Self::Move,
            Fault::KeepIdentity | Fault::JoinUnrecorded => Self::DamageAtStart,
            Fault::RepairAlone => Self::DamageEverywhere,
            Fault::DamageIsFatal
            | Fault::KeepDamagedSnapshot
            | Fault::KeepDamagedEntries
            | Fault::NoScrub => Self::DamageWhileRunning,
            Fault::WriteWhenFull | Fault::LeadWhenFull | Fault::StayFull => Self::FullDisks,
            Fault::NoIntroduction => Self::Copy,
            _ => Self::Chaos,
        }
    }

    /// The episode with which a run begins.
    pub(crate) fn first_of(seed: u64) -> Self {
        Self::number(usize::try_from(seed % Self::value_variants().len() as u64).unwrap_or(0))
    }

    /// Chaos if there is no such episode.
    fn number(at: usize) -> Self {
        Self::value_variants().get(at).copied().unwrap_or(Self::Chaos)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Chaos => "episodes of crashes, partitions and transfers",
            Self::Isolation => "episodes with an isolated node",
            Self::PowerFailure => "episodes in which all nodes crash",
            Self::CleanStop => "episodes with a clean stop",
            Self::LostDisk => "episodes with a lost disk",
            Self::FailedJoin => "episodes with a failed join",
            Self::Move => "episodes with a new address",
            Self::CrashedHolder => "episodes with a crashed lock holder",
            Self::LostResponses => "episodes with lost responses",
            Self::DamageAtStart => "episodes in which a damaged node starts",
            Self::DamageEverywhere => "episodes with a damaged majority",
            Self::DamageWhileRunning => "episodes with damage in a running node",
            Self::FullDisks => "episodes with full disks",
            Self::Slowness => "episodes with slow links and disks",
            Self::Copy => "episodes with a copied data directory",
        }
    }
}

pub(crate) async fn simulate(seed: u64) -> Result<Report> {
    let mut world = World::seeded(seed);
    let ended = timeout(RECOVERY * 20, play(&mut world, Episode::first_of(seed))).await;
    let events = world.history.lock();
    events.verdict()?;
    ended.context("the run doesn't end")?.map(|()| events.report())
}

async fn play(world: &mut World, mut episode: Episode) -> Result<()> {
    if world.setup.has_names {
        bootstrap(world).await;
    } else {
        world.start(0, Start::Create);
        (1..HOSTS).for_each(|at| world.join(at));
    }
    let workload = Workload::start(world);
    for _ in 0..EPISODES {
        let leader = world.settle().await?;
        let at = if world.pick(2) == 0 { leader } else { world.pick(HOSTS) };
        tracing::info!(?episode, at, leader);
        world.history.lock().count(episode.name());
        world.pause(500).await;
        match episode {
            Episode::Chaos => chaos(world, &workload).await,
            Episode::Isolation => isolation(world, at).await?,
            Episode::PowerFailure => power_failure(world, at).await?,
            Episode::CleanStop => clean_stop(world, at).await?,
            Episode::LostDisk => lost_disk(world, at).await?,
            Episode::FailedJoin => failed_join(world).await?,
            Episode::Move => relocate(world, at),
            Episode::CrashedHolder => crashed_holder(world, leader).await?,
            Episode::LostResponses => lost_responses(world, leader).await?,
            Episode::DamageAtStart => damage_at_start(world, at).await?,
            Episode::DamageEverywhere => damage_everywhere(world).await?,
            Episode::DamageWhileRunning => damage_while_running(world, at).await?,
            Episode::FullDisks => full_disks(world, leader).await?,
            Episode::Slowness => slowness(world, leader).await?,
            Episode::Copy => copy(world, at).await?,
        }
        world.history.lock().verdict()?;
        // Half of the others are chaos.
        episode = Episode::number(world.pick(2 * Episode::value_variants().len() - 2));
    }
    world.settle().await?;
    timeout(RECOVERY * 2, workload.finish()).await.context("some clients don't end")??;
    audit(world).await
}

/// The hosts start in any order and crash meanwhile, and one loses its disk.
async fn bootstrap(world: &mut World) {
    world.history.lock().count("bootstraps from a list of names");
    let wiped_in = world.pick(16);
    for step in 0..12 {
        let at = world.pick(VOTERS);
        if step == wiped_in {
            world.crash(at);
            world.host(at).storage = MemoryStorage::new();
        }
        world.join(at);
        world.pause(500).await;
    }
}

/// Every node and every client agrees with the history.
async fn audit(world: &mut World) -> Result<()> {
    let ledger = world.operator.client::<Ledger>().ask(&Content).await.context("no final read")?;
    world.history.lock().check(&ledger)?;
    let count = count_in(world.operator.registers().get(COUNTER).await?.as_deref());
    let (updates, doubtful) = {
        let events = world.history.lock();
        (events.counts.len() as u64, events.doubtful_updates)
    };
    let is_possible = (updates..=updates + doubtful).contains(&count);
    ensure!(
        is_possible,
        "the counter is {count} after {updates} updates and {doubtful} that may have happened"
    );
    for at in 0..HOSTS {
        let node = world.running(at).await?;
        let own = node.read(Consistency::Linearizable, |ledger| ledger.0.clone()).await;
        let is_same = own.as_ref().is_ok_and(|own| own.starts_with(&ledger));
        ensure!(is_same, "host {at} has another ledger: {:?}", own.map(|own| own.len()));
        node.call(&(u64::MAX - at as u64)).await.with_context(|| format!("host {at} can't write"))?;
    }
    Ok(())
}

/// Any faults at once, whether a majority is left or not.
async fn chaos(world: &mut World, workload: &Workload) {
    for _ in 0..6 {
        let (at, other) = (world.pick(HOSTS), world.pick(HOSTS));
        let (network, peer) = (world.host(at).network.clone(), world.host(other).network.clone());
        let client = workload.hosts.get(other % workload.hosts.len()).unwrap_or(&peer);
        match world.pick(10) {
            0 => world.crash(at),
            1 | 2 => world.start(at, Start::Existing),
            3 => network.isolate(),
            4 => network.cut(&peer),
            5 => network.cut(client),
            6 => client.isolate(),
            7 => drop(timeout(ELECTION_TIMEOUT, world.operator.admin().transfer(None)).await),
            8 if at != other => network.reject(&peer),
            _ => network.heal(),
        }
        world.pause(1200).await;
    }
}

/// Clients go on without the node, and its own watches fail.
async fn isolation(world: &mut World, at: usize) -> Result<()> {
    let (node, history) = (world.running(at).await?, world.history.clone());
    let (_, mut watch) = node.read_and_watch(Consistency::Stale, |_| ()).await?;
    let client = world.operator.client::<Ledger>();
    world.host(at).network.isolate();
    history.append(&client).await.context("a majority doesn't write")?;
    let failure = async {
        loop {
            if let Err(error) = watch.next().await {
                return error;
            }
        }
    };
    match timeout(ELECTION_TIMEOUT * 12, failure).await {
        Ok(WatchError::NoQuorum | WatchError::Missed(_)) => Ok(()),
        other => bail!("the watch of an isolated node ended with {other:?}"),
    }
}

/// The first read after the restart works.
async fn power_failure(world: &mut World, at: usize) -> Result<()> {
    (0..HOSTS).for_each(|at| world.crash(at));
    world.pause(1000).await;
    (0..HOSTS).for_each(|at| world.start(at, Start::Existing));
    let node = world.running(at).await?;
    world.history.read(length_on(&node)).await.map(drop).context("a read after a restart failed")
}

/// The calls that have begun are answered.
async fn clean_stop(world: &mut World, at: usize) -> Result<()> {
    let (node, history) = (world.running(at).await?, world.history.clone());
    history.read(node.ask(&Length)).await?;
    let calls = join_all((0..5).map(|_| history.write(None, async |write| node.call(&write).await)));
    let (replies, ()) = join(calls, node.stop()).await;
    replies.into_iter().try_for_each(|reply| reply.map(drop)).context("a call during a clean stop failed")?;
    world.crash(at);
    Ok(())
}

/// The host joins again, and crashes while it does. It is restarted without being told to join.
async fn lost_disk(world: &mut World, at: usize) -> Result<()> {
    world.crash(at);
    world.host(at).storage = MemoryStorage::new();
    if world.setup.has_names {
        world.host(at).address = world.new_address();
    }
    world.join(at);
    for _ in 0..world.pick(3) {
        world.pause(400).await;
        if world.pick(3) == 0 {
            let other = (at + 1 + world.pick(VOTERS)) % HOSTS;
            world.start(other, Start::Existing);
        }
        world.start(at, Start::Existing);
    }
    match world.started(at).await? {
        Ok(_) => {}
        // Then the cluster hasn't heard of it either.
        Err(StartError::Missing(_)) => {
            world.history.lock().count("joins that hadn't begun");
            let members = world.operator.admin().overview().await?.members;
            ensure!(members.len() <= HOSTS, "host {at} has forgotten that it is one of {members:?}");
            world.join(at);
        }
        Err(error) => bail!("host {at} can't finish its join: {error}"),
    }
    Ok(())
}

/// Settling shows whether it has left a ghost.
async fn failed_join(world: &mut World) -> Result<()> {
    let client = world.operator.client::<Ledger>();
    world.history.append(&client).await?;
    let builder =
        world.builder(MemoryStorage::new(), Stranger::default(), true).network(world.network.host());
    match builder.listen(world.new_address()).start(Start::Join(world.addresses())).await {
        Ok(_) => bail!("a program that can't read the log has started"),
        Err(_) => Ok(()),
    }
}

fn relocate(world: &mut World, at: usize) {
    if world.setup.has_names && world.pick(2) == 0 {
        world.history.lock().count("times that all hosts swapped addresses");
        let addresses: Vec<_> = world.hosts.iter().map(|host| host.address).collect();
        (0..HOSTS).for_each(|at| world.crash(at));
        for (at, address) in addresses.into_iter().enumerate() {
            world.host(at + 1).address = address;
        }
        return (0..HOSTS).for_each(|at| world.start(at, Start::Existing));
    }
    world.crash(at);
    world.host(at).address = world.new_address();
    world.start(at, Start::Existing);
}

/// Its lock becomes free, even if the leader crashes too.
async fn crashed_holder(world: &mut World, leader: usize) -> Result<()> {
    let mut host = world.network.host();
    let locks = Remote::connect_on(host.clone(), world.addresses()).locks().with_ttl(TTL);
    let first = timeout(RECOVERY, locks.lock(LOCK)).await.context("the lock is never free")??;
    note_holder(&world.history, &first);
    host.crash();
    if world.pick(2) == 0 {
        world.start(leader, Start::Existing);
    }
    let locks = world.operator.locks().with_ttl(TTL);
    let next = timeout(RECOVERY, locks.lock(LOCK)).await;
    note_holder(&world.history, &next.context("the lock of a crashed holder is never free")??);
    Ok(())
}

/// Writes take effect, but neither the leader nor its clients hear of it.
async fn lost_responses(world: &mut World, leader: usize) -> Result<()> {
    let (node, host) = (world.running(leader).await?, world.network.host());
    let remote = Remote::connect_on(host.clone(), [node.address().to_string()]).registers();
    let [local_key, remote_key, updated_key] = [(); 3].map(|()| world.rng.next_u64().to_string());
    remote.update(updated_key.clone(), |_| Some("")).await?;
    let (network, local) = (world.host(leader).network.clone(), node.registers());
    let others: Vec<_> = world.hosts.iter().map(|it| it.network.clone()).collect();
    let (read, has_read) = tokio::sync::oneshot::channel();
    let mut read = Some(read);
    let update = remote.update(updated_key, |old| {
        if let Some(read) = read.take() {
            network.cut(&host);
            others.iter().for_each(|other| other.cut(&network));
            read.send(()).unwrap_or_default();
        }
        Some([old.unwrap_or_default(), b"x"].concat())
    });
    let creations = async {
        has_read.await.unwrap_or_default();
        join(local.compare_and_set(local_key, None, ""), remote.compare_and_set(remote_key, None, "")).await
    };
    let healing = async {
        tokio::time::sleep(ELECTION_TIMEOUT * 6).await;
        network.heal();
    };
    let ((updated, created), ()) = join(join(update, creations), healing).await;
    let is_wrong = updated.as_ref().is_ok_and(|new| new.as_deref() != Some(b"x"));
    ensure!(
        !is_wrong && updated != Err(ChangeError::Unknown),
        "an update whose response was lost returned {updated:?}"
    );
    let has_failed = [created.0, created.1].contains(&Ok(false));
    ensure!(!has_failed, "a compare-and-set has failed because of its own first attempt");
    Ok(())
}
