//! Leases under the worst conditions.
//!
//! Random simulations hardly ever notice a lease that lasts a few milliseconds too long. Here, three clocks are as wrong as allowed,
//! the leader is cut off, paused, or asked to hand over, the others try to replace it all the time, and a client asks it for a read
//! in every millisecond.
//!
//! ```
//! assert_eq!(synod_verify::raft::leases::stale_read(7, None), Ok(None));
//! ```

use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use synod_raft::{Command, Config, News, RestoreError};
use synod_sim::disk::SimDisk;
use synod_transport::host::{Host, HostError};
use synod_transport::ids::{LogIndex, NodeId, Tag};
use synod_transport::machine::{Event, Machine, Role};
use synod_transport::quorum::{Members, Static};
use synod_transport::rng::Rng;
use synod_transport::store::LogSummary;
use synod_transport::time::Instant;

use crate::raft::fault::Fault;
use crate::raft::node::{self, LogState};

/// How far clocks may be off, in parts per million.
const DRIFT: u32 = 100_000;
const NODES: usize = 3;
/// The first leader.
const OLD: usize = 0;

/// Tries to get a stale read, and returns what it sees in that case. The seed decides what happens to the leader.
///
/// # Errors
/// When a node fails.
pub fn stale_read(seed: u64, fault: Option<Fault>) -> Result<Option<String>, String> {
    stale_read_of(seed, &|config, members, stored| node::start(config, members, stored, fault))
}

/// Creates a node.
pub type Start<'a, M> = &'a dyn Fn(Config, Static, &LogSummary) -> Result<M, RestoreError>;

/// The same for another protocol.
///
/// # Errors
/// When a node fails.
pub fn stale_read_of<M>(seed: u64, start: Start<'_, M>) -> Result<Option<String>, String>
where
    M: Machine<Command = Command, News = News> + LogState,
{
    let rng = &mut Rng::new(seed);
    let mut cluster = Cluster::new(rng, start)?;
    cluster.command(OLD, Command::Campaign)?;
    for _ in 0..rng.between(50, 400) {
        cluster.pass(rng)?;
    }
    let trouble = rng.below(4);
    if trouble == 0 {
        cluster.command(OLD, Command::Transfer(None))?;
        for _ in 0..rng.below(8) {
            cluster.pass(rng)?;
        }
    }
    let pause = if trouble == 1 { rng.below(400) } else { 0 };
    let restart = if trouble == 2 { rng.below(100) } else { u64::MAX };
    cluster.is_cut = true;
    for passed in 0..600 {
        // The others are told, wrongly, that its process has ended.
        if trouble == 3 && seed % 2 == 0 && passed == 10 {
            (1..NODES).try_for_each(|at| cluster.report_old_down(at))?;
        }
        if passed == restart {
            (1..NODES).try_for_each(|at| cluster.restart(at, rng.next_u64()))?;
        }
        let challenger = 1 + usize::from(rng.chance_ppm(500_000));
        cluster.command(challenger, Command::Campaign)?;
        cluster.pass(rng)?;
        if passed >= pause {
            if let Some(stale) = cluster.read_from_old()? {
                return Ok(Some(stale));
            }
        }
    }
    Ok(None)
}

struct Cluster<'a, M: Machine> {
    hosts: Vec<Host<M, SimDisk>>,
    /// How fast each clock is, in parts per million.
    speeds: Vec<u64>,
    start: Start<'a, M>,
    /// Real time in milliseconds.
    time: u64,
    /// Messages with their receiver and sender.
    network: VecDeque<(usize, NodeId, Bytes)>,
    /// Whether the old leader can't reach the others.
    is_cut: bool,
}

impl<'a, M: Machine<Command = Command, News = News> + LogState> Cluster<'a, M> {
    fn new(rng: &mut Rng, start: Start<'a, M>) -> Result<Self, String> {
        let one = 1_000_000;
        let speed = |_| if rng.chance_ppm(500_000) { one + DRIFT } else { one - DRIFT };
        let speeds = (0..NODES).map(speed).map(u64::from).collect();
        let hosts = (0..NODES).map(|at| host(at, rng.next_u64(), SimDisk::default(), start));
        Ok(Self {
            speeds,
            hosts: hosts.collect::<Result<_, _>>()?,
            start,
            time: 0,
            network: VecDeque::new(),
            is_cut: false,
        })
    }

    fn now(&self, at: usize) -> Instant {
        // A thousandth of a million parts is a nanosecond per microsecond.
        Instant::from_nanos((self.time + 1000) * self.speeds.get(at).copied().unwrap_or(0))
    }

    /// Lets a millisecond pass: messages arrive, nodes wake up, and whoever leads gets a proposal.
    fn pass(&mut self, rng: &mut Rng) -> Result<(), String> {
        self.time += 1;
        for (to, from, frame) in std::mem::take(&mut self.network) {
            let is_lost = self.is_cut && (to == OLD || from == id(OLD));
            if !is_lost {
                self.step(to, |host, now| host.receive(now, from, frame))?;
            }
        }
        for at in 0..NODES {
            let tag = Tag::new(rng.next_u64());
            self.step(at, |host, now| if host.wake_at() <= now { host.wake(now) } else { Ok(()) })?;
            self.step(at, |host, now| match host.machine().role() {
                Role::Leader => host.propose(now, tag, &mut vec![Bytes::new()]),
                _ => Ok(()),
            })?;
        }
        Ok(())
    }

    fn command(&mut self, at: usize, command: Command) -> Result<(), String> {
        self.step(at, |host, now| host.command(now, Tag::ZERO, command)).map(|_| ())
    }

    fn report_old_down(&mut self, at: usize) -> Result<(), String> {
        self.step(at, |host, now| host.peer_down(now, id(OLD))).map(|_| ())
    }

    /// Asks the old leader for a read. Returns what is wrong if the answer misses something that another node has applied.
    fn read_from_old(&mut self) -> Result<Option<String>, String> {
        let known = self.hosts.iter().skip(1).map(Host::applied).max().unwrap_or_default();
        let tag = Tag::new(1);
        let events = self.step(OLD, |host, now| host.read(now, tag))?;
        let seen = events.iter().find_map(|event| match event {
            Event::ReadReady { tag: answered, index } if *answered == tag => Some(*index),
            _ => None,
        });
        let is_stale = seen.is_some_and(|seen| seen < known);
        Ok(is_stale.then(|| format!("after {} ms, a read saw {seen:?}, but {known} was applied", self.time)))
    }

    fn restart(&mut self, at: usize, seed: u64) -> Result<(), String> {
        let Some(host) = self.hosts.get_mut(at) else { return Ok(()) };
        let mut disk = std::mem::take(host.store_mut());
        disk.crash_keeping(0, false);
        *host = self::host(at, seed, disk, self.start)?;
        Ok(())
    }

    /// Gives a node something to do, and syncs its disk until nothing is left to do.
    fn step(
        &mut self,
        at: usize,
        act: impl FnOnce(&mut Host<M, SimDisk>, Instant) -> Result<(), HostError>,
    ) -> Result<Vec<Event<News>>, String> {
        let now = self.now(at);
        let Some(host) = self.hosts.get_mut(at) else { return Ok(Vec::new()) };
        let failed = |error: HostError| format!("{:?}: {error}", id(at));
        act(host, now).map_err(failed)?;
        while host.store_mut().start_sync() {
            host.store_mut().finish_sync();
            while let Poll::Ready(done) = host.poll_durable(now, &mut Context::from_waker(Waker::noop())) {
                done.map_err(failed)?;
            }
        }
        let network = &mut self.network;
        host.drain_frames(1 << 20, |to, _, frame| {
            let to = usize::try_from(to.get()).unwrap_or(0).saturating_sub(1);
            network.push_back((to, id(at), frame.join()));
        });
        while host.take_committed(usize::MAX, &mut Vec::new()).map_err(failed)? {}
        let mut events = Vec::new();
        host.take_events(&mut events);
        Ok(events)
    }
}

fn id(at: usize) -> NodeId {
    NodeId::new(at as u64 + 1)
}

fn host<M: Machine>(
    at: usize,
    seed: u64,
    disk: SimDisk,
    start: Start<'_, M>,
) -> Result<Host<M, SimDisk>, String> {
    let config = Config {
        election_timeout: Duration::from_millis(200),
        heartbeat_interval: Duration::from_millis(20),
        lease_drift_ppm: Some(DRIFT),
        seed,
        ..Config::new(id(at))
    };
    let members = Members::new((0..NODES).map(id)).map_err(|error| error.to_string())?;
    let machine = start(config, Static::new(members), &disk.durable().summary());
    Ok(Host::new(machine.map_err(|error| error.to_string())?, disk, LogIndex::ZERO))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_read_is_stale() {
        for seed in 0..100 {
            assert_eq!(stale_read(seed, None), Ok(None), "seed {seed}");
        }
    }
}
