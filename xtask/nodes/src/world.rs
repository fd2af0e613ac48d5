//! The simulated hosts, and the processes on them.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use synod_service::{App, Replica};
use synod_transport::rng::Rng;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::history::History;
use crate::ledger::Ledger;
use crate::planted::testing::MemoryNetwork;
use crate::planted::{MemoryStorage, Node, NodeBuilder, Protocol, Remote, Start, StartError};

pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_millis(500);
/// Hosts 0 to 2 vote, and host 3 is a learner.
pub(crate) const VOTERS: usize = 3;
pub(crate) const HOSTS: usize = 4;
/// How long anything may take once the faults have ended.
pub(crate) const RECOVERY: Duration = Duration::from_secs(30);

/// The pause before each pass of the scrub.
pub(crate) const SCRUB_INTERVAL: Duration = Duration::from_secs(3);

pub(crate) type LedgerNode = Node<Replica<Ledger>>;

pub(crate) struct World {
    pub(crate) rng: Rng,
    pub(crate) network: MemoryNetwork,
    pub(crate) history: History,
    pub(crate) hosts: [Host; HOSTS],
    /// Never cut off itself.
    pub(crate) operator: Remote,
    protocol: Protocol,
    has_gossip: bool,
    /// Whether the hosts have names, and all start with the same list of peers.
    pub(crate) has_names: bool,
    /// Whether the nodes that start now compact their logs within a run.
    pub(crate) compacts: bool,
    addresses_used: u32,
}

pub(crate) struct Host {
    pub(crate) network: MemoryNetwork,
    pub(crate) storage: MemoryStorage,
    pub(crate) address: SocketAddr,
    pub(crate) process: Process,
    starting: Option<AbortOnDropHandle<()>>,
}

/// What has become of a host's last start.
#[derive(Clone, Default)]
pub(crate) struct Process(Arc<Mutex<Option<Result<LedgerNode, StartError>>>>);

impl Process {
    pub(crate) fn node(&self) -> Option<LedgerNode> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).as_ref()?.as_ref().ok().cloned()
    }

    pub(crate) fn replace(&self, state: Option<Result<LedgerNode, StartError>>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = state;
    }

    pub(crate) fn error(&self) -> Option<String> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .as_ref()?
            .as_ref()
            .err()
            .map(ToString::to_string)
    }

    pub(crate) fn take_error(&self) -> Option<StartError> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take_if(|state| state.is_err())?.err()
    }
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        let (mut rng, network) = (Rng::new(seed), MemoryNetwork::seeded(seed));
        network.set_latency(Duration::from_millis(rng.between(1, 15)));
        let hosts = [1, 2, 3, 4].map(|number| Host {
            network: network.host(),
            storage: MemoryStorage::new(),
            address: address(number),
            process: Process::default(),
            starting: None,
        });
        let has_names = rng.below(2) == 0;
        let operator = Remote::connect_on(network.host(), seeds(&hosts, has_names));
        let protocol = if seed % 2 == 0 { Protocol::Raft } else { Protocol::Paxos };
        Self {
            rng,
            network,
            history: History::new(),
            hosts,
            operator,
            protocol,
            has_gossip: seed % 8 < 2,
            has_names,
            compacts: true,
            addresses_used: 4,
        }
    }

    pub(crate) fn pick(&mut self, count: usize) -> usize {
        usize::try_from(self.rng.below(count as u64)).unwrap_or(0)
    }

    pub(crate) async fn pause(&mut self, most_ms: u64) {
        sleep(Duration::from_millis(self.rng.between(0, most_ms))).await;
    }

    #[expect(clippy::indexing_slicing, reason = "the index is reduced")]
    pub(crate) fn host(&mut self, at: usize) -> &mut Host {
        &mut self.hosts[at % HOSTS]
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        seeds(&self.hosts, self.has_names)
    }

    pub(crate) fn new_address(&mut self) -> SocketAddr {
        self.addresses_used += 1;
        address(self.addresses_used)
    }

    /// Snapshots are frequent, and the log is short.
    pub(crate) fn builder<A: App>(&self, storage: MemoryStorage, app: A, votes: bool) -> NodeBuilder<A> {
        let builder = Node::builder(storage, app).options(|options| {
            (options.protocol, options.votes) = (self.protocol, votes);
            options.consensus.election_timeout = ELECTION_TIMEOUT;
            if self.compacts {
                options.consensus.keep_entries = 20;
                options.driver.snapshot_after_commands = 100;
            }
            options.disk.scrub_interval = SCRUB_INTERVAL;
        });
        if self.has_gossip { builder.gossip("") } else { builder }
    }

    /// Starts a process in the background. Hosts with names always bootstrap.
    pub(crate) fn start(&mut self, at: usize, start: Start) {
        self.crash(at);
        let storage = self.host(at).storage.clone();
        let (builder, has_names) = (self.builder(storage, Ledger::default(), at < VOTERS), self.has_names);
        let host = self.host(at);
        host.network.set_records(&format!("host-{at}"), [host.address.ip()]);
        let (builder, process) =
            (builder.network(host.network.clone()).listen(host.address), host.process.clone());
        let started = async move {
            match at {
                _ if !has_names => builder.start(start).await,
                ..VOTERS => builder.bootstrap((0..VOTERS).map(name)).await,
                _ => builder.advertise(name(at)).bootstrap((0..VOTERS).map(name)).await,
            }
        };
        host.starting =
            Some(AbortOnDropHandle::new(tokio::spawn(async move { process.replace(Some(started.await)) })));
    }

    pub(crate) fn join(&mut self, at: usize) {
        self.start(at, Start::Join(self.addresses()));
    }

    pub(crate) fn crash(&mut self, at: usize) {
        let host = self.host(at);
        host.network.crash();
        host.storage.crash();
        host.starting = None;
        host.process.replace(None);
    }

    /// Waits until a start has returned.
    pub(crate) async fn started(&mut self, at: usize) -> Result<Result<LedgerNode, StartError>, String> {
        let (process, deadline) = (self.host(at).process.clone(), Instant::now() + RECOVERY);
        while Instant::now() < deadline {
            if let Some(started) = process.node().map(Ok).or_else(|| process.take_error().map(Err)) {
                return Ok(started);
            }
            sleep(Duration::from_millis(5)).await;
        }
        Err(format!("host {at} doesn't start"))
    }

    pub(crate) async fn running(&mut self, at: usize) -> Result<LedgerNode, String> {
        self.started(at).await?.map_err(|error| format!("host {at} can't start: {error}"))
    }

    /// Ends all faults, and waits until the members are exactly the hosts. Returns the leader's host.
    pub(crate) async fn settle(&mut self) -> Result<usize, String> {
        self.network.heal();
        for at in 0..HOSTS {
            if self.host(at).starting.is_none() {
                self.start(at, Start::Existing);
            }
        }
        let mut expected = Vec::new();
        for at in 0..HOSTS {
            let node = self.running(at).await?;
            expected.push((node.identity().id.get(), node.address(), at < VOTERS));
        }
        let (admin, deadline) = (self.operator.admin().with_timeout(RECOVERY), Instant::now() + RECOVERY);
        loop {
            let overview = admin.overview().await.map_err(|error| format!("no overview: {error}"))?;
            let members: Vec<_> = overview.members.iter().map(|it| (it.id, it.address, it.votes)).collect();
            let leader = expected.iter().position(|(id, ..)| *id == overview.leader);
            if let Some(leader) =
                leader.filter(|_| members.len() == HOSTS && members.iter().all(|it| expected.contains(it)))
            {
                // This changes nothing, and returns once the configuration is committed.
                admin
                    .promote(overview.leader)
                    .await
                    .map_err(|error| format!("the members don't settle: {error}"))?;
                return Ok(leader);
            }
            if Instant::now() > deadline {
                return Err(format!("the members are {members:?} instead of {expected:?}"));
            }
            sleep(ELECTION_TIMEOUT / 5).await;
        }
    }
}

pub(crate) fn address(number: u32) -> SocketAddr {
    (Ipv4Addr::from_bits(127 << 24 | number), 7000).into()
}

fn name(at: usize) -> String {
    format!("host-{at}:7000")
}

fn seeds(hosts: &[Host], has_names: bool) -> Vec<String> {
    hosts
        .iter()
        .enumerate()
        .map(|(at, host)| if has_names { name(at) } else { host.address.to_string() })
        .collect()
}
