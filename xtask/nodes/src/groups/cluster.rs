//! The cluster with groups, and the faults that hit it.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::gauges::Gauges;
use super::settings::Settings;
use super::shard::{KIND, Shard};
use super::stores::Stores;
use crate::history::History;
use crate::hosts::{ELECTION_TIMEOUT, Hosts, LedgerNode, Process, RECOVERY, VOTERS, address};
use crate::ledger::Ledger;
use crate::planted::groups::Groups;
use crate::planted::testing::MemoryNetwork;
use crate::planted::{MemoryStorage, Node, NodeBuilder, Start};
use crate::shared::Shared;

/// The first three vote in the default group, and the others come and go.
pub(super) const MAX_HOSTS: usize = 5;
/// How often the nodes are asked for their cluster.
const SPLIT_POLL: Duration = Duration::from_millis(50);

pub(super) type Cluster = Hosts<Setup>;

pub(super) struct Setup {
    pub(super) gauges: Gauges,
    /// The host of the remote clients.
    pub(super) clients: MemoryNetwork,
    /// The nodes on which a replica may fail, because it is damaged.
    pub(super) damaged: Shared<BTreeSet<u64>>,
    pub(super) stores: Shared<Stores>,
    pub(super) settings: Settings,
}

impl Cluster {
    pub(super) fn seeded(seed: u64, has_autopilot: bool, gauges: Gauges) -> Self {
        let mut cluster = Self::new(seed, MAX_HOSTS, Duration::from_millis(20), |rng, network, history| {
            let settings = Settings::choose(rng, has_autopilot, history);
            let (damaged, stores) = Default::default();
            (Setup { gauges, clients: network.host(), damaged, stores, settings }, seeds())
        });
        cluster.size = VOTERS + usize::from(cluster.pick(2) == 0);
        cluster.hosts.iter_mut().for_each(|host| host.votes |= has_autopilot);
        cluster
    }

    /// Starts the first hosts, and watches for replicas that fail and for a second cluster.
    pub(super) async fn found(&mut self) -> Result<()> {
        let Setup { gauges, damaged, .. } = &self.setup;
        tokio::spawn(watch_for_failures(gauges.clone(), damaged.clone(), self.history.clone()));
        tokio::spawn(watch_for_split(self.processes(), self.history.clone()));
        if !self.setup.settings.has_list {
            self.launch(0, Start::Create);
            self.running(0).await?;
        }
        self.recover().await.map(drop)
    }

    pub(super) fn has_autopilot(&self) -> bool {
        self.setup.settings.has_autopilot
    }

    pub(super) fn groups(&self) -> Groups {
        self.operator.groups().with_timeout(RECOVERY)
    }

    pub(super) fn processes(&self) -> Vec<Process> {
        self.hosts.iter().map(|host| host.process.clone()).collect()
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
            self.setup.gauges.forget(node.identity().id.get());
        }
        self.host(at).crash();
    }

    pub(super) fn wipe(&mut self, at: usize) {
        self.crash(at);
        (self.host(at).storage, self.host(at).has_joined) = (MemoryStorage::new(), false);
    }

    /// Ends all faults.
    pub(super) fn heal(&mut self) {
        self.network.heal();
        for at in 0..self.size {
            self.host(at).storage.set_sync_time(Duration::ZERO);
            self.host(at).storage.set_full(false);
            if self.host(at).is_down() {
                self.restart(at);
            }
        }
    }

    /// Ends all faults, and returns the ids of the nodes.
    pub(super) async fn recover(&mut self) -> Result<Vec<u64>> {
        self.heal();
        let mut ids = Vec::new();
        for at in 0..self.size {
            ids.push(self.id(at).await?);
        }
        Ok(ids)
    }

    /// Any faults that lose no data, whether a majority is left or not. Then it ends them.
    pub(super) async fn disturb(&mut self, faults: usize) -> Result<()> {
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
            6 => network.cut(&self.setup.clients),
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
        let (stores, settings, history) =
            (self.setup.stores.clone(), self.setup.settings, self.history.clone());
        let host = self.host(at);
        let storage = host.storage.clone();
        let new_shard = move || {
            stores.lock().inspect(at, &storage, &history);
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
        let (builder, list) = (self.builder(at), self.setup.settings.has_list.then_some(voters));
        let storage = self.host(at).storage.clone();
        self.setup.stores.lock().inspect(at, &storage, &self.history);
        self.host(at).launch(async move {
            match list {
                Some(list) => builder.bootstrap(list).await,
                None => builder.start(start).await,
            }
        });
    }
}

/// No replica fails unless it is damaged.
async fn watch_for_failures(gauges: Gauges, damaged: Shared<BTreeSet<u64>>, history: History) {
    loop {
        sleep(ELECTION_TIMEOUT).await;
        for node in gauges.failing() {
            let is_damaged = damaged.lock().contains(&node);
            history.lock().expect(is_damaged, || format!("a replica on node {node} has failed"));
        }
    }
}

/// Nodes of two clusters are never ready together.
async fn watch_for_split(processes: Vec<Process>, history: History) {
    let cluster = |node: &LedgerNode| node.identity().cluster;
    loop {
        sleep(SPLIT_POLL).await;
        let nodes = Vec::from_iter(processes.iter().filter_map(Process::node));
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
    address(at).to_string()
}
