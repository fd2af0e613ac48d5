//! An operator empties, restores or recovers one member, while the others crash, and links fail in one direction or reset connections.
//!
//! Half of the clusters have grown from one node, whose settings the operator changes only if the cluster refuses to grow. Unless a
//! node has accepted the operator's declaration that the old cluster is lost:
//!
//! - no old node stops, and
//! - no acknowledged write is lost.
//!
//! A declaration is refused while the old cluster works and calls the node. After an accepted one, the old nodes stop.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::hosts::{ELECTION_TIMEOUT, Hosts, VOTERS, address, eventually};
use crate::ledger::{Content, Ledger};
use crate::planted::{AdminError, MemoryStorage, Node, NodeBuilder, Protocol, Remote, Start, StartError};
use crate::{Fault, Report};

/// The planted faults that this simulation finds.
pub(crate) const REVEALED: [Fault; 6] = [
    Fault::SilenceIsFact,
    Fault::IgnoreBeacons,
    Fault::AcceptAnyDeclaration,
    Fault::NeverYield,
    Fault::YieldWithoutFact,
    Fault::GrowLoneFounder,
];

const FAULTS: usize = 4;
const PATIENCE: Duration = Duration::from_secs(4);

type Site = Hosts<Setup>;

pub(crate) struct Setup {
    protocol: Protocol,
    settings: [Settings; VOTERS],
    writes: u64,
    acknowledged: Vec<u64>,
    is_declared: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Settings {
    ListsAll,
    ListsItself,
    Bootstrap,
    Join,
}

pub(crate) async fn simulate(seed: u64) -> Result<Report> {
    let protocol = if seed.is_multiple_of(2) { Protocol::Raft } else { Protocol::Paxos };
    let settings = [Settings::ListsAll; VOTERS];
    let setup = Setup { protocol, settings, writes: 0, acknowledged: Vec::new(), is_declared: false };
    let mut site = Site::new(seed, VOTERS, ELECTION_TIMEOUT / 5, |_, _, _| (setup, list()));
    let directory = tempfile::tempdir()?;
    let backup = directory.path().join("backup");
    site.found(seed % 4 < 2).await?;
    site.admin().backup(&backup).await?;
    site.write().await;
    ensure!(!site.setup.acknowledged.is_empty(), "the new cluster takes no write");
    let at = site.pick(VOTERS);
    let is_restored = site.err(at, &backup).await?;
    for _ in 0..FAULTS {
        site.strike(at);
        site.start_all_but(at, 2);
        if site.host(at).is_down() {
            site.start(at);
        }
        site.pause(1500).await;
        site.write().await;
        if is_restored && !site.setup.is_declared && site.pick(6) == 0 {
            site.setup.is_declared = site.declare(at).await.is_ok();
        }
        site.require_no_stop(at).await?;
    }
    site.network.heal();
    site.start_all_but(at, 1);
    match site.setup.is_declared {
        true => site.require_new_cluster(at).await?,
        false => site.require_old_cluster(at, is_restored).await?,
    }
    let events = site.history.lock();
    events.verdict().map(|()| events.report())
}

impl Site {
    async fn found(&mut self, grows: bool) -> Result<()> {
        if grows {
            let founder = if self.pick(2) == 0 { Settings::Bootstrap } else { Settings::ListsItself };
            self.setup.settings = [founder, Settings::Join, Settings::Join];
            self.start(0);
            self.running(0).await?;
            self.start(1);
            if let Err(error) = self.started(1).await? {
                ensure!(error.to_string().contains("admits no other"), "host 1 can't join: {error}");
                self.history.lock().count("founders that were restarted before their cluster grew");
                let founder = if self.pick(2) == 0 { Settings::Join } else { Settings::ListsAll };
                self.setup.settings = [founder, Settings::Join, Settings::Join];
                self.start(0);
                self.start(1);
            }
            self.start(2);
        } else {
            (0..VOTERS).for_each(|at| self.start(at));
        }
        for at in 0..VOTERS {
            let node = self.running(at).await?;
            eventually(async || node.check_ready().await.map_err(anyhow::Error::msg)).await?;
        }
        // The members learn each other's addresses.
        sleep(ELECTION_TIMEOUT).await;
        Ok(())
    }

    /// Leaves the host down. Returns whether it has the data of a new cluster.
    async fn err(&mut self, at: usize, backup: &Path) -> Result<bool> {
        self.host(at).crash();
        let mistake = self.pick(3);
        if mistake < 2 {
            self.host(at).storage = MemoryStorage::new();
        }
        match mistake {
            0 => self.history.lock().count("emptied disks"),
            1 => self.builder(at).restore(backup).await.map(|_| self.history.lock().count("restores"))?,
            _ => self.builder(at).recover().await.map(|_| self.history.lock().count("recoveries"))?,
        }
        if mistake > 0 && self.pick(3) == 0 {
            self.set(at, Settings::ListsItself);
        }
        Ok(mistake > 0)
    }

    fn strike(&mut self, at: usize) {
        let other = (at + 1 + self.pick(2)) % VOTERS;
        let (own, peer) = (self.host(at).network.clone(), self.host(other).network.clone());
        let others = || (0..VOTERS).filter(|it| *it != at);
        let fault = self.pick(8);
        tracing::info!(fault, at, other);
        match fault {
            0 => self.host(other).crash(),
            1 => others().for_each(|it| self.host(it).crash()),
            2 => self.host(at).crash(),
            3 => own.cut(&peer),
            4 => peer.cut(&own),
            5 => others().for_each(|it| self.host(it).network.reject_incoming(&own)),
            6 => others().for_each(|it| self.host(it).network.reject(&own)),
            _ => self.network.heal(),
        }
    }

    /// Starts one in `odds` of the other hosts that are down.
    fn start_all_but(&mut self, at: usize, odds: usize) {
        for other in (0..VOTERS).filter(|it| *it != at) {
            if self.host(other).is_down() && self.pick(odds) == 0 {
                self.start(other);
            }
        }
    }

    /// Sends a write to each running node.
    async fn write(&mut self) {
        let nodes = Vec::from_iter(self.hosts.iter().filter_map(|it| it.process.node()));
        let calls = nodes.iter().zip(self.setup.writes..).map(async |(node, number)| {
            let reply = timeout(ELECTION_TIMEOUT, node.client().call(&number)).await;
            matches!(reply, Ok(Ok(_))).then_some(number)
        });
        let acknowledged = join_all(calls).await;
        self.setup.writes += acknowledged.len() as u64;
        self.setup.acknowledged.extend(acknowledged.into_iter().flatten());
    }

    async fn declare(&mut self, at: usize) -> Result<(), AdminError> {
        let remote = Remote::connect_on(self.host(at).network.clone(), list());
        remote.declare_lost(&address(at).to_string(), PATIENCE).await
    }

    async fn has_stopped(&mut self, at: usize) -> bool {
        let process = self.host(at).process.clone();
        let is_refused = matches!(process.lock().started, Some(Err(StartError::OtherCluster(_))));
        let Some(node) = process.node().filter(|it| it.handle().status().stopped) else { return is_refused };
        node.check_ready().await.is_err_and(|why| why.contains("another cluster"))
    }

    async fn require_no_stop(&mut self, at: usize) -> Result<()> {
        for other in (0..VOTERS).filter(|it| *it != at) {
            ensure!(
                self.setup.is_declared || !self.has_stopped(other).await,
                "host {other} has stopped without a declaration"
            );
        }
        Ok(())
    }

    async fn require_old_cluster(&mut self, at: usize, is_restored: bool) -> Result<()> {
        let witness = self.running((at + 1) % VOTERS).await?;
        eventually(async || Ok(witness.client().ask(&Content).await.map(drop)?)).await?;
        if is_restored {
            // Only the calls of the old cluster show that it works.
            let own = self.host(at).network.clone();
            (0..VOTERS).filter(|it| *it != at).for_each(|it| self.host(it).network.reject_incoming(&own));
            sleep(ELECTION_TIMEOUT * 2).await;
            let answer = self.declare(at).await;
            ensure!(
                matches!(answer, Err(AdminError::Refused(_))),
                "a working cluster was declared lost: {answer:?}"
            );
            self.history.lock().count("declarations that were refused");
            self.network.heal();
            self.empty(at);
        }
        self.require_no_stop(at).await?;
        let content = witness.client().ask(&Content).await?;
        let lost = Vec::from_iter(self.setup.acknowledged.iter().filter(|it| !content.contains(it)));
        ensure!(lost.is_empty(), "the acknowledged writes {lost:?} are lost");
        let cluster = self.running(at).await?.identity().cluster;
        ensure!(cluster == witness.identity().cluster, "host {at} runs a second cluster");
        Ok(())
    }

    async fn require_new_cluster(&mut self, at: usize) -> Result<()> {
        self.history.lock().count("declarations that were accepted");
        let node = self.running(at).await?;
        sleep(PATIENCE).await;
        for other in (0..VOTERS).filter(|it| *it != at) {
            ensure!(self.has_stopped(other).await, "host {other} goes on beside the declared cluster");
        }
        node.client().call(&self.setup.writes).await.map(drop).context("the declared cluster takes no write")
    }

    fn empty(&mut self, at: usize) {
        self.host(at).crash();
        self.host(at).storage = MemoryStorage::new();
        self.set(at, Settings::ListsAll);
        self.start(at);
    }

    fn set(&mut self, at: usize, settings: Settings) {
        self.setup.settings.get_mut(at).into_iter().for_each(|it| *it = settings);
    }

    fn start(&mut self, at: usize) {
        self.host(at).crash();
        let (builder, settings) = (self.builder(at), self.setup.settings.get(at).copied());
        self.host(at).launch(async move {
            match settings {
                Some(Settings::ListsItself) => builder.bootstrap([address(at).to_string()]).await,
                Some(Settings::Bootstrap) => builder.start(Start::Bootstrap).await,
                Some(Settings::Join) => builder.start(Start::Join(list())).await,
                _ => builder.bootstrap(list()).await,
            }
        });
    }

    fn builder(&mut self, at: usize) -> NodeBuilder<Ledger> {
        let (protocol, host) = (self.setup.protocol, self.host(at));
        let builder = Node::builder(host.storage.clone(), Ledger::default());
        builder.network(host.network.clone()).listen(host.address).options(|it| {
            (it.protocol, it.consensus.election_timeout) = (protocol, ELECTION_TIMEOUT);
            // Heartbeats take much of a run's time.
            it.consensus.heartbeat_interval = Duration::from_millis(160);
        })
    }
}

fn list() -> Vec<String> {
    (0..VOTERS).map(|at| address(at).to_string()).collect()
}
