//! An operator skips, repeats and reorders the steps of procedures, and ignores every error, while disks fill or hang.
//!
//! That may lose data or the quorum. These things must hold nevertheless:
//!
//! - Whenever `can-stop` permits it, each group that took writes still does without that node.
//! - A cluster stops for a later restore or recovery on the host of a current member, and for no other.
//!
//! Before the first mistake, the cluster must also survive a [`harmless`] event, and in every fifth run a restore or a
//! recovery of one of its members.

mod clusters;
mod harmless;
mod script;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures_util::TryFutureExt as _;
use futures_util::future::join_all;
use synod_transport::ids::ClusterId;
use tokio::time::{sleep, timeout};

use crate::hosts::{ELECTION_TIMEOUT, Hosts, LedgerNode, Process, VOTERS, address, retry};
use crate::ledger::Ledger;
use crate::planted::{MemoryStorage, Node, NodeBuilder, Protocol, Recovered, Remote};
use crate::{Fault, Report};
use clusters::{Decision, Decisions, MAX_SPLIT, serving};
use script::{HOSTS, Step};

/// The planted faults that this simulation finds.
pub(crate) const REVEALED: [Fault; 3] = [Fault::StopBesideSickDisk, Fault::NoCheckup, Fault::IgnoreName];

const PROCEDURES: usize = 2;
/// The name and the kind of the one group besides the default group.
const GROUP: &str = "ledger";
/// How long the operator waits for a command or a node.
const PATIENCE: Duration = Duration::from_secs(4);
/// How long a write may take, with an election and a handover.
const WRITE_TIMEOUT: Duration = Duration::from_secs(15);

type Site = Hosts<Setup>;

pub(crate) struct Setup {
    protocol: Protocol,
    has_group: bool,
    /// For each host, the volume or the directory below it, whichever is hidden.
    hidden: [MemoryStorage; HOSTS],
    decisions: Decisions,
    /// Whether any disk has filled or hung in this run.
    had_disk_fault: bool,
}

pub(crate) async fn simulate(seed: u64) -> Result<Report> {
    let protocol = if seed.is_multiple_of(2) { Protocol::Raft } else { Protocol::Paxos };
    let setup = Setup {
        protocol,
        has_group: seed % 4 < 2,
        hidden: Default::default(),
        decisions: Decisions::default(),
        had_disk_fault: false,
    };
    let mut site = Site::new(seed, HOSTS, ELECTION_TIMEOUT / 5, |_, _, _| (setup, list()));
    let directory = tempfile::tempdir()?;
    let backup = directory.path().join("backup");
    site.found(&backup).await?;
    if seed % 5 == 2 {
        site.restore_one_member(&backup)
            .await
            .context("a working cluster doesn't survive a restored member")?;
    }
    site.harmless_event(&backup).await?;
    let processes = Vec::from_iter(site.hosts.iter().map(|it| it.process.clone()));
    tokio::spawn(clusters::watch(processes.clone(), site.setup.decisions.clone(), site.history.clone()));
    for _ in 0..PROCEDURES {
        for (step, at) in script::careless(&mut site.rng) {
            tracing::info!(?step, at);
            site.take(step, at, &backup).await?;
            site.pause(150).await;
        }
        // Let the nodes that have just started elect a leader.
        sleep(ELECTION_TIMEOUT * 3).await;
        if serving(&processes).await.len() > 1 {
            sleep(MAX_SPLIT * 2).await;
        }
    }
    let events = site.history.lock();
    events.verdict().map(|()| events.report())
}

impl Site {
    async fn found(&mut self, backup: &Path) -> Result<()> {
        (0..VOTERS).for_each(|at| self.start(at));
        for at in 0..VOTERS {
            self.running(at).await?;
        }
        if self.setup.has_group {
            self.operator.groups().create(GROUP, GROUP).await?;
        }
        self.admin().backup(backup).await?;
        let mut bytes = std::fs::read(backup)?;
        bytes.truncate(bytes.len() / 2);
        Ok(std::fs::write(backup.with_extension("part"), bytes)?)
    }

    /// Fails only for a violation.
    async fn take(&mut self, step: Step, at: usize, backup: &Path) -> Result<()> {
        let (node, storage) = (self.host(at).process.node(), self.host(at).storage.clone());
        let decisions = self.setup.decisions.clone();
        let decided = |it: Recovered| {
            decisions.lock().push(Decision { cluster: it.place.cluster, host: at, guests: BTreeSet::new() });
        };
        self.setup.had_disk_fault |= matches!(step, Step::FillDisk | Step::HangDisk);
        match step {
            Step::Stop => return self.stop_if_permitted(at).await,
            Step::Kill => self.host(at).crash(),
            Step::Start => self.start(at),
            Step::Wait => self.await_ready(at).await,
            Step::Remove => {
                if let Some(node) = node {
                    self.ignore(node.admin().remove(node.identity().id.get())).await;
                }
            }
            Step::Wipe => {
                self.host(at).crash();
                self.host(at).storage = MemoryStorage::new();
            }
            Step::ToggleVolume => {
                self.host(at).crash();
                self.host(at).storage =
                    std::mem::replace(self.setup.hidden.get_mut(at).context("no host")?, storage);
            }
            Step::Restore | Step::RestoreTruncated => {
                let file = backup.with_extension(if matches!(step, Step::Restore) { "" } else { "part" });
                let builder = self.builder(at);
                self.ignore(builder.restore(file).map_ok(decided)).await;
            }
            Step::Recover => {
                let builder = self.builder(at);
                self.ignore(builder.recover().map_ok(decided)).await;
            }
            Step::DeclareLost => {
                let (remote, node) =
                    (Remote::connect_on(self.network.host(), list()), address(at).to_string());
                self.ignore(remote.declare_lost(&node, PATIENCE)).await;
            }
            Step::FillDisk => storage.set_full(true),
            Step::HangDisk => storage.set_sync_time(Duration::from_secs(3600)),
            Step::FreeDisk => storage.set_full(false),
        }
        Ok(())
    }

    /// Runs a command like a script without `set -e`.
    async fn ignore<T, E: Into<anyhow::Error>>(&self, command: impl Future<Output = Result<T, E>>) {
        let outcome = async { timeout(PATIENCE, command).await?.map_err(Into::into) };
        if let Err::<T, anyhow::Error>(error) = outcome.await {
            tracing::info!("the operator ignores: {error:#}");
            self.history.lock().count("errors that were ignored");
        }
    }

    async fn await_ready(&mut self, at: usize) {
        let process = self.host(at).process.clone();
        let probe = async || {
            if has_ended(&process) {
                return Ok(());
            }
            process.node().context("it is starting")?.check_ready().await.map_err(anyhow::Error::msg)
        };
        self.ignore(retry(PATIENCE, ELECTION_TIMEOUT / 2, probe)).await;
    }

    async fn stop_if_permitted(&mut self, at: usize) -> Result<()> {
        let Some(node) = self.host(at).process.node() else { return Ok(()) };
        let (id, cluster) = (node.identity().id, node.identity().cluster);
        if let Err(refusal) = node.admin().with_timeout(PATIENCE).can_stop(&[id.get()]).await {
            tracing::info!(%refusal);
            self.history.lock().count("stops that were refused");
            return Ok(());
        }
        self.history.lock().count("stops that were permitted");
        // A group that takes no writes anyway is no reason to refuse. Its leader may learn of full disks late.
        if self.setup.had_disk_fault {
            sleep(ELECTION_TIMEOUT * 6).await;
        }
        let mut working = Vec::new();
        for group in [None].into_iter().chain(self.setup.has_group.then_some(Some(GROUP))) {
            if group.is_none() && node.members().votes(id) && !self.setup.had_disk_fault
                || self.write(cluster, group, PATIENCE).await.is_ok()
            {
                working.push(group);
            }
        }
        if self.pick(2) == 0 {
            self.ignore(async {
                node.stop().await;
                anyhow::Ok(())
            })
            .await;
        }
        self.host(at).crash();
        for group in working {
            let Err(error) = self.write(cluster, group, WRITE_TIMEOUT).await else { continue };
            ensure!(
                self.has_lost(cluster).await,
                "node {id} could stop, but the group {group:?} takes no write: {error:#}"
            );
        }
        Ok(())
    }

    async fn write(&self, cluster: ClusterId, group: Option<&str>, limit: Duration) -> Result<usize> {
        let remote = Remote::connect_on(
            self.network.host(),
            self.nodes_of(cluster).map(|it| it.address().to_string()),
        );
        let client = match group {
            Some(name) => remote.groups().with_timeout(limit).open::<Ledger>(name).await?,
            None => remote.client(),
        };
        Ok(client.with_timeout(limit).call(&0).await?)
    }

    /// Whether a node of this cluster has stopped for another cluster.
    async fn has_lost(&self, cluster: ClusterId) -> bool {
        let probes = join_all(self.nodes_of(cluster).map(async |it| it.check_ready().await)).await;
        let has_lost = probes.into_iter().filter_map(Result::err).any(|why| why.contains("another cluster"));
        if has_lost {
            self.history.lock().count("permitted stops in a cluster that then stopped for another one");
        }
        has_lost
    }

    fn nodes_of(&self, cluster: ClusterId) -> impl Iterator<Item = LedgerNode> {
        self.hosts
            .iter()
            .filter_map(|it| it.process.node())
            .filter(move |it| it.identity().cluster == cluster)
    }

    /// Does nothing while a process runs, like a service manager.
    fn start(&mut self, at: usize) {
        if has_ended(&self.host(at).process) {
            self.host(at).crash();
            let builder = self.builder(at);
            self.host(at).launch(builder.bootstrap(list()));
        }
    }

    fn builder(&mut self, at: usize) -> NodeBuilder<Ledger> {
        let Setup { protocol, has_group, .. } = self.setup;
        let host = self.host(at);
        let builder = Node::builder(host.storage.clone(), Ledger::default())
            .network(host.network.clone())
            .listen(host.address)
            .options(|it| {
                (it.protocol, it.groups.use_node_protocol) = (protocol, true);
                it.consensus.election_timeout = ELECTION_TIMEOUT;
                // Heartbeats take much of a run's time.
                it.consensus.heartbeat_interval = Duration::from_millis(160);
            });
        if has_group { builder.group_kind(GROUP, Ledger::default) } else { builder }
    }
}

fn has_ended(process: &Process) -> bool {
    let state = process.lock();
    state.life.is_none()
        || state
            .started
            .as_ref()
            .is_some_and(|it| it.as_ref().ok().is_none_or(|node| node.handle().status().stopped))
}

fn list() -> Vec<String> {
    (0..VOTERS).map(|at| address(at).to_string()).collect()
}
