//! The hosts, and the faults that hit them.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use synod_transport::rng::Rng;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::gauges::Gauges;
use super::settings::Settings;
use super::shard::{KIND, Shard};
use super::stores::Stores;
use crate::history::History;
use crate::ledger::Ledger;
use crate::planted::groups::Groups;
use crate::planted::testing::MemoryNetwork;
use crate::planted::{MemoryStorage, Node, NodeBuilder, Remote, Start, StartError};
use crate::world::{ELECTION_TIMEOUT, LedgerNode, Process, RECOVERY, VOTERS, address};

/// The first three vote in the default group, and the others come and go.
pub(super) const MAX_HOSTS: usize = 5;
/// How often the nodes are asked for their cluster.
const SPLIT_POLL: Duration = Duration::from_millis(50);

pub(super) struct Cluster {
    pub(super) rng: Rng,
    pub(super) network: MemoryNetwork,
    pub(super) history: History,
    pub(super) gauges: Gauges,
    /// Never cut off itself.
    pub(super) operator: Remote,
    /// The host of the remote clients.
    pub(super) clients: MemoryNetwork,
    /// How many hosts are in the cluster.
    pub(super) size: usize,
    /// The nodes on which a replica may fail, because it is damaged.
    pub(super) damaged: Arc<Mutex<BTreeSet<u64>>>,
    pub(super) entrances: Entrances,
    pub(super) stores: Stores,
    pub(super) settings: Settings,
    hosts: [Host; MAX_HOSTS],
}

pub(super) struct Host {
    pub(super) network: MemoryNetwork,
    pub(super) storage: MemoryStorage,
    pub(super) process: Process,
    /// The option `votes` of its node.
    pub(super) votes: bool,
    /// While this is set, nothing starts on it.
    pub(super) is_absent: bool,
    /// Cancelled when the process crashes.
    life: CancellationToken,
    /// Whether its disk has a node that has finished starting.
    has_joined: bool,
}

/// The current process of each host, for clients that run inside it and crash with it.
#[derive(Clone, Default)]
pub(super) struct Entrances(Arc<Mutex<[(Process, CancellationToken); MAX_HOSTS]>>);

impl Entrances {
    pub(super) fn get(&self, at: usize) -> Option<(Groups, CancellationToken)> {
        let (process, life) = self.0.lock().unwrap_or_else(PoisonError::into_inner).get(at)?.clone();
        Some((process.node()?.groups(), life))
    }

    fn nodes(&self) -> Vec<LedgerNode> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().filter_map(|(process, _)| process.node()).collect()
    }

    fn set(&self, at: usize, host: &Host) {
        if let Some(entrance) = self.0.lock().unwrap_or_else(PoisonError::into_inner).get_mut(at) {
            *entrance = (host.process.clone(), host.life.clone());
        }
    }
}

impl Cluster {
    pub(super) fn new(seed: u64, has_autopilot: bool, history: History, gauges: Gauges) -> Self {
        let (mut rng, network) = (Rng::new(seed), MemoryNetwork::seeded(seed));
        network.set_latency(Duration::from_millis(rng.between(1, 15)));
        let hosts = std::array::from_fn(|at| {
            let life = CancellationToken::new();
            life.cancel();
            let (network, storage) = (network.host(), MemoryStorage::new());
            let (process, votes) = (Process::default(), at < VOTERS || has_autopilot);
            Host { network, storage, process, votes, is_absent: false, life, has_joined: false }
        });
        Self {
            settings: Settings::choose(&mut rng, has_autopilot, &history),
            size: VOTERS + usize::from(rng.below(2) == 0),
            operator: Remote::connect_on(network.host(), seeds()),
            clients: network.host(),
            stores: Stores::new(history.clone()),
            damaged: Arc::default(),
            entrances: Entrances::default(),
            rng,
            network,
            history,
            gauges,
            hosts,
        }
    }

    /// Starts the first hosts, and watches for replicas that fail and for a second cluster.
    pub(super) async fn found(&mut self) -> Result<(), String> {
        let (gauges, damaged, history) =
            (self.gauges.clone(), Arc::clone(&self.damaged), self.history.clone());
        tokio::spawn(async move {
            loop {
                sleep(ELECTION_TIMEOUT).await;
                let damaged = damaged.lock().unwrap_or_else(PoisonError::into_inner);
                for node in gauges.failing() {
                    history
                        .lock()
                        .expect(damaged.contains(&node), || format!("a replica on node {node} has failed"));
                }
            }
        });
        tokio::spawn(watch_for_split(self.entrances.clone(), self.history.clone()));
        if !self.settings.has_list {
            self.launch(0, Start::Bootstrap);
            self.running(0).await?;
        }
        self.recover().await.map(drop)
    }

    pub(super) fn has_autopilot(&self) -> bool {
        self.settings.has_autopilot
    }

    pub(super) fn groups(&self) -> Groups {
        self.operator.groups().with_timeout(RECOVERY)
    }

    pub(super) fn pick(&mut self, count: usize) -> usize {
        usize::try_from(self.rng.below(count as u64)).unwrap_or(0)
    }

    pub(super) async fn pause(&mut self, most_ms: u64) {
        sleep(Duration::from_millis(self.rng.between(0, most_ms))).await;
    }

    #[expect(clippy::indexing_slicing, reason = "the index is reduced")]
    pub(super) fn host(&mut self, at: usize) -> &mut Host {
        &mut self.hosts[at % MAX_HOSTS]
    }

    /// Starts a process in the background.
    pub(super) fn restart(&mut self, at: usize) {
        self.crash(at);
        let start = if self.host(at).has_joined { Start::Existing } else { Start::Join(seeds()) };
        if !self.host(at).is_absent {
            self.launch(at, start);
        }
    }

    pub(super) fn crash(&mut self, at: usize) {
        if let Some(node) = self.host(at).process.node() {
            self.gauges.forget(node.identity().id.get());
            self.host(at).has_joined = true;
        }
        let host = self.host(at);
        host.network.crash();
        host.storage.crash();
        host.life.cancel();
        host.process.replace(None);
    }

    pub(super) fn wipe(&mut self, at: usize) {
        self.crash(at);
        (self.host(at).storage, self.host(at).has_joined) = (MemoryStorage::new(), false);
    }

    pub(super) async fn running(&mut self, at: usize) -> Result<LedgerNode, String> {
        self.started(at).await?.map_err(|error| format!("host {at} can't start: {error}"))
    }

    /// Waits until a start has returned.
    pub(super) async fn started(&mut self, at: usize) -> Result<Result<LedgerNode, StartError>, String> {
        let (process, deadline) = (self.host(at).process.clone(), Instant::now() + RECOVERY);
        while Instant::now() < deadline {
            if let Some(started) = process.node().map(Ok).or_else(|| process.take_error().map(Err)) {
                return Ok(started);
            }
            sleep(Duration::from_millis(20)).await;
        }
        Err(format!("host {at} doesn't start"))
    }

    pub(super) async fn id(&mut self, at: usize) -> Result<u64, String> {
        Ok(self.running(at).await?.identity().id.get())
    }

    /// Ends all faults.
    pub(super) fn heal(&mut self) {
        self.network.heal();
        for at in 0..self.size {
            self.host(at).storage.set_sync_time(Duration::ZERO);
            self.host(at).storage.set_full(false);
            if self.host(at).life.is_cancelled() {
                self.restart(at);
            }
        }
    }

    /// Ends all faults, and returns the ids of the nodes.
    pub(super) async fn recover(&mut self) -> Result<Vec<u64>, String> {
        self.heal();
        let mut ids = Vec::new();
        for at in 0..self.size {
            ids.push(self.id(at).await?);
        }
        Ok(ids)
    }

    /// Any faults that lose no data, whether a majority is left or not. Then it ends them.
    pub(super) async fn disturb(&mut self, faults: usize) -> Result<(), String> {
        for _ in 0..faults {
            self.pause(500).await;
            self.strike().await;
        }
        self.pause(600 * faults.min(3) as u64).await;
        self.recover().await.map(drop)
    }

    /// One fault that loses no data.
    pub(super) async fn strike(&mut self) {
        let (at, other, fault) = (self.pick(self.size), self.pick(self.size), self.pick(13));
        let (network, peer) = (self.host(at).network.clone(), self.host(other).network.clone());
        let sync_time = Duration::from_millis(self.rng.between(1, 800));
        tracing::info!(fault, at, other);
        match fault {
            0 => self.crash(at),
            1 | 2 => self.restart(at),
            3 | 4 => network.isolate(),
            5 => network.cut(&peer),
            6 => network.cut(&self.clients),
            7 if at != other => network.reject(&peer),
            8 => self.host(at).storage.set_sync_time(sync_time),
            9 => drop(timeout(ELECTION_TIMEOUT, self.operator.admin().transfer(None)).await),
            10 => self.snapshot(at).await,
            11 => self.host(at).storage.set_full(true),
            _ => network.heal(),
        }
    }

    /// Lets a node store the catalog as it is now, if it can.
    pub(super) async fn snapshot(&mut self, at: usize) {
        if let Some(node) = self.host(at).process.node() {
            drop(timeout(ELECTION_TIMEOUT, node.handle().snapshot()).await);
        }
    }

    /// The configuration of a host's node.
    pub(super) fn builder(&mut self, at: usize) -> NodeBuilder<Ledger> {
        let (stores, settings) = (self.stores.clone(), self.settings);
        let host = self.host(at);
        let storage = host.storage.clone();
        let new_shard = move || {
            stores.inspect(at, &storage);
            Shard::default()
        };
        Node::builder(host.storage.clone(), Ledger::default())
            .options(|it| settings.apply(it, host.votes))
            .options(|it| it.leader_nodes = (0..settings.preferred_hosts).map(address_of).collect())
            .group_kind(KIND, new_shard)
            .network(host.network.clone())
            .listen(address_of(at))
    }

    fn launch(&mut self, at: usize, start: Start) {
        let voters = Vec::from_iter((0..self.size).filter(|at| self.host(*at).votes).map(address_of));
        let (builder, list) = (self.builder(at), self.settings.has_list.then_some(voters));
        let (stores, entrances) = (self.stores.clone(), self.entrances.clone());
        let host = self.host(at);
        host.life = CancellationToken::new();
        entrances.set(at, host);
        stores.inspect(at, &host.storage);
        let (process, life) = (host.process.clone(), host.life.clone());
        let starting = async move {
            match list {
                Some(list) => builder.bootstrap(list).await,
                None => builder.start(start).await,
            }
        };
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = life.cancelled() => {}
                started = starting => process.replace(Some(started)),
            }
        });
    }
}

/// Nodes of two clusters are never ready together.
async fn watch_for_split(entrances: Entrances, history: History) {
    let cluster = |node: &LedgerNode| node.identity().cluster;
    loop {
        sleep(SPLIT_POLL).await;
        let nodes = entrances.nodes();
        if BTreeSet::from_iter(nodes.iter().map(cluster)).len() > 1 {
            let probes =
                nodes.iter().map(async |node| node.check_ready().await.is_ok().then(|| cluster(node)));
            let ready = BTreeSet::from_iter(join_all(probes).await.into_iter().flatten());
            history.lock().expect(ready.len() <= 1, || format!("{} clusters are ready", ready.len()));
        }
    }
}

pub(super) fn seeds() -> Vec<String> {
    (0..VOTERS).map(address_of).collect()
}

fn address_of(at: usize) -> String {
    address(u32::try_from(at + 1).unwrap_or(0)).to_string()
}
