//! The cluster of the simulation without groups: three voters and a learner.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use synod_service::App;
use tokio::time::{Instant, sleep};

use crate::hosts::{ELECTION_TIMEOUT, Hosts, RECOVERY, VOTERS, address};
use crate::ledger::Ledger;
use crate::planted::{MemoryStorage, Node, NodeBuilder, Protocol, Start};

pub(crate) const HOSTS: usize = 4;
/// The pause before each pass of the scrub.
pub(crate) const SCRUB_INTERVAL: Duration = Duration::from_secs(3);

pub(crate) type World = Hosts<Setup>;

pub(crate) struct Setup {
    protocol: Protocol,
    has_gossip: bool,
    /// Whether the hosts have names, and all start with the same list of peers.
    pub(crate) has_names: bool,
    /// Whether the nodes that start now compact their logs within a run.
    pub(crate) compacts: bool,
    addresses_used: usize,
}

impl World {
    pub(crate) fn seeded(seed: u64) -> Self {
        let protocol = if seed.is_multiple_of(2) { Protocol::Raft } else { Protocol::Paxos };
        Self::new(seed, HOSTS, Duration::from_millis(5), |rng, _, _| {
            let (has_gossip, has_names) = (seed % 8 < 2, rng.below(2) == 0);
            let setup = Setup { protocol, has_gossip, has_names, compacts: true, addresses_used: HOSTS };
            (setup, seeds((0..HOSTS).map(address), has_names))
        })
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        seeds(self.hosts.iter().map(|host| host.address), self.setup.has_names)
    }

    pub(crate) fn new_address(&mut self) -> SocketAddr {
        self.setup.addresses_used += 1;
        address(self.setup.addresses_used - 1)
    }

    /// Snapshots are frequent, and the log is short.
    pub(crate) fn builder<A: App>(&self, storage: MemoryStorage, app: A, votes: bool) -> NodeBuilder<A> {
        let builder = Node::builder(storage, app).options(|options| {
            (options.protocol, options.votes) = (self.setup.protocol, votes);
            options.consensus.election_timeout = ELECTION_TIMEOUT;
            if self.setup.compacts {
                options.consensus.keep_entries = 20;
                options.driver.snapshot_after_commands = 100;
            }
            options.disk.scrub_interval = SCRUB_INTERVAL;
        });
        if self.setup.has_gossip { builder.gossip("") } else { builder }
    }

    /// Starts a process in the background. Hosts with names always bootstrap.
    pub(crate) fn start(&mut self, at: usize, start: Start) {
        self.crash(at);
        let (storage, has_names) = (self.host(at).storage.clone(), self.setup.has_names);
        let builder = self.builder(storage, Ledger::default(), at < VOTERS);
        let host = self.host(at);
        host.network.set_records(&format!("host-{at}"), [host.address.ip()]);
        let builder = builder.network(host.network.clone()).listen(host.address);
        host.launch(async move {
            match at {
                _ if !has_names => builder.start(start).await,
                ..VOTERS => builder.bootstrap((0..VOTERS).map(name)).await,
                _ => builder.advertise(name(at)).bootstrap((0..VOTERS).map(name)).await,
            }
        });
    }

    pub(crate) fn join(&mut self, at: usize) {
        self.start(at, Start::Join(self.addresses()));
    }

    pub(crate) fn crash(&mut self, at: usize) {
        self.host(at).crash();
    }

    /// Ends all faults, and waits until the members are exactly the hosts. Returns the leader's host.
    pub(crate) async fn settle(&mut self) -> Result<usize> {
        self.network.heal();
        for at in 0..HOSTS {
            if self.host(at).is_down() {
                self.start(at, Start::Existing);
            }
        }
        let mut expected = Vec::new();
        for at in 0..HOSTS {
            let node = self.running(at).await?;
            expected.push((node.identity().id.get(), node.address(), at < VOTERS));
        }
        let (admin, deadline) = (self.admin(), Instant::now() + RECOVERY);
        loop {
            let overview = admin.overview().await.context("no overview")?;
            let members: Vec<_> = overview.members.iter().map(|it| (it.id, it.address, it.votes)).collect();
            let are_right = members.len() == HOSTS && members.iter().all(|it| expected.contains(it));
            let leader = expected.iter().position(|(id, ..)| *id == overview.leader);
            if let Some(leader) = leader.filter(|_| are_right) {
                // This changes nothing, and returns once the configuration is committed.
                admin.promote(overview.leader).await.context("the members don't settle")?;
                return Ok(leader);
            }
            ensure!(Instant::now() <= deadline, "the members are {members:?} instead of {expected:?}");
            sleep(ELECTION_TIMEOUT / 5).await;
        }
    }
}

fn name(at: usize) -> String {
    format!("host-{at}:7000")
}

fn seeds(addresses: impl Iterator<Item = SocketAddr>, has_names: bool) -> Vec<String> {
    addresses.enumerate().map(|(at, it)| if has_names { name(at) } else { it.to_string() }).collect()
}
