//! Three hosts with identical configuration, TLS and host names, and what operators do to them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use synod::Role;
use synod_kit::Process;
use xtask::tools;

use crate::credentials::{Credentials, Phase};
use crate::deploy::client::{Client, Member, Request};
use crate::deploy::pods::label;
use crate::network::{Family, Network};
use crate::process::{eventually, fetch, step};

const NODES: [&str; 3] = ["db-0", "db-1", "db-2"];
const CLIENT: &str = "client";
/// Between the starts of two nodes: many rounds of the bootstrap.
const START_GAP: Duration = Duration::from_secs(1);
/// Between two phases of a rotation. Files are reloaded within a second.
const RELOAD_TIME: Duration = Duration::from_secs(3);
/// How many writes must succeed after each event.
const PROGRESS: usize = 100;

pub(crate) fn run(out: &Path, only: Option<Family>) -> Result<()> {
    tools::installed("curl", "curl")?;
    if only != Some(Family::Ipv6) {
        println!("IPv4, with PEM files");
        Cluster::new(connect(out.join("ipv4"), Family::Ipv4)?, Credentials::pem()?, "0.0.0.0")?.run()?;
    }
    if only != Some(Family::Ipv4) {
        println!("IPv6 only, with a shared secret");
        Cluster::new(connect(out.join("ipv6"), Family::Ipv6)?, Credentials::secret()?, "[::]")?.run()?;
    }
    Ok(())
}

fn connect(root: PathBuf, family: Family) -> Result<Network> {
    let mut network = Network::create(root, family)?;
    NODES.into_iter().chain([CLIENT]).try_for_each(|host| network.add_host(host))?;
    network.assign([(CLIENT, 100)])?;
    network.assign(NODES.into_iter().zip(1..)).map(|()| network)
}

struct Cluster {
    /// Before `network`, so that they end first.
    nodes: BTreeMap<&'static str, Process>,
    network: Network,
    credentials: Credentials,
    config: String,
}

/// What the nodes agree on.
#[derive(PartialEq, Eq, Debug)]
struct Formation {
    cluster: String,
    ids: BTreeMap<&'static str, u64>,
}

impl Cluster {
    fn new(network: Network, credentials: Credentials, any: &str) -> Result<Self> {
        let peers = NODES.map(|node| format!("{node}:7000")).join(", ");
        let config =
            format!("data = 'data'\nlisten = '{any}:7000'\nhttp = '{any}:7080'\nbootstrap = '{peers}'\n\n");
        let cluster =
            Self { nodes: BTreeMap::new(), network, config: config + credentials.settings(), credentials };
        for host in NODES.into_iter().chain([CLIENT]) {
            fs::write(cluster.network.directory(host).join("synod.toml"), &cluster.config)?;
        }
        cluster.distribute(Phase::OnlyOld).map(|()| cluster)
    }

    fn run(mut self) -> Result<()> {
        let [a, b, c] = NODES;
        for order in [[a, b, c], [a, c, b], [b, a, c], [b, c, a], [c, a, b], [c, b, a]] {
            step(&format!("start in the order {}", order.join(", ")), || self.bootstrap(order))?;
        }
        let mut client = self.client(&self.network.directory(CLIENT))?;
        let mut formation = self.settle(&mut client)?;
        client.ask::<()>(&Request::StartLoad)?;
        progress(&mut client)?;
        for node in NODES {
            step(&format!("wipe {node}"), || self.replace(node, &mut formation, &mut client))?;
        }
        let mut survive = |what: &str, event: &dyn Fn(&mut Self) -> Result<()>| {
            step(what, || {
                event(&mut self)?;
                let now = self.settle(&mut client)?;
                ensure!(now == formation, "{formation:?} has become {now:?}");
                progress(&mut client)
            })
        };
        survive("stop all, and give them new addresses", &|it| {
            it.relocate([11, 12, 13], Process::terminate)
        })?;
        survive("kill all, and swap their addresses", &|it| {
            it.relocate([12, 13, 11], Process::ensure_running)
        })?;
        survive("rotate the CA without a restart", &Self::rotate)?;
        // Open connections prove nothing about the new CA.
        survive("restart one node, which needs new handshakes", &|it| it.start(a))?;
        let summary: String = step("audit every node", || client.ask(&Request::Audit))?;
        println!("          {summary}; none lost or repeated");
        Ok(())
    }

    fn bootstrap(&mut self, order: [&'static str; 3]) -> Result<()> {
        self.nodes.clear();
        NODES.into_iter().try_for_each(|node| self.wipe(node))?;
        for node in order {
            if !self.nodes.is_empty() {
                sleep(START_GAP);
            }
            for early in self.nodes.keys() {
                let metrics = eventually("metrics", || self.get(early, "/metrics"))?;
                ensure!(
                    metrics.contains("synod_starting 1\n"),
                    "{early} has started a cluster without {node}"
                );
                self.get(early, "/livez")?;
            }
            self.start(node)?;
        }
        let mut client = self.client(&self.network.directory(CLIENT))?;
        self.settle(&mut client).map(drop)
    }

    /// The node must come back with a new id, and the others must keep theirs.
    fn replace(&mut self, node: &'static str, formation: &mut Formation, client: &mut Client) -> Result<()> {
        self.wipe(node)?;
        progress(client)?;
        self.start(node)?;
        // The manual tells operators that they can go on then.
        eventually("readiness", || self.get(node, "/readyz"))?;
        let members: Vec<Member> = client.ask(&Request::Members)?;
        ensure!(members.len() == 3 && members.iter().all(|it| it.votes), "ready too early: {members:?}");
        let now = self.settle(client)?;
        let id = *now.ids.get(node).context("no id")?;
        ensure!(formation.ids.values().all(|old| *old < id), "{node} has reused the id {id}");
        formation.ids.insert(node, id);
        ensure!(now == *formation, "expected {formation:?}, but found {now:?}");
        progress(client)
    }

    fn relocate(&mut self, numbers: [u8; 3], stop: fn(&mut Process) -> Result<()>) -> Result<()> {
        std::mem::take(&mut self.nodes).into_values().try_for_each(|mut it| stop(&mut it))?;
        self.network.assign(NODES.into_iter().zip(numbers))?;
        NODES.into_iter().try_for_each(|node| self.start(node))
    }

    fn rotate(&mut self) -> Result<()> {
        for phase in [Phase::TrustNew, Phase::UseNew, Phase::OnlyNew] {
            self.distribute(phase)?;
            sleep(RELOAD_TIME);
        }
        let visitor = self.network.directory("visitor");
        fs::create_dir_all(&visitor)?;
        // A visitor that held both secrets would be certified by both.
        let credentials = self.credentials.for_certificates(&visitor)?;
        let config = self.config.replace(self.credentials.settings(), credentials.settings());
        fs::write(visitor.join("synod.toml"), config)?;
        let visit = |phase| {
            credentials.write(&visitor, "visitor", Role::Admin, phase)?;
            self.client(&visitor)?.ask::<Vec<Member>>(&Request::Members)
        };
        visit(Phase::OnlyNew).context("the new CA isn't in use")?;
        let refusal = visit(Phase::TrustNew).err().context("the old CA is still trusted")?;
        println!("          with the old CA: {refusal:#}");
        Ok(())
    }

    /// Waits until all nodes are ready and in one cluster, whose only members are these three voters.
    fn settle(&mut self, client: &mut Client) -> Result<Formation> {
        // A node that has ended is an error at once.
        eventually("one cluster of three voters", || {
            match self.nodes.values_mut().try_for_each(Process::ensure_running) {
                Ok(()) => self.formation(client).map(Ok),
                Err(error) => Ok(Err(error)),
            }
        })?
    }

    fn formation(&self, client: &mut Client) -> Result<Formation> {
        let (mut clusters, mut ids) = (BTreeSet::new(), BTreeMap::new());
        for node in NODES {
            self.get(node, "/readyz")?;
            let metrics = self.get(node, "/metrics")?;
            clusters.insert(label(&metrics, "cluster_id")?.to_owned());
            ids.insert(node, label(&metrics, "node")?.parse()?);
        }
        ensure!(clusters.len() == 1, "there are several clusters: {clusters:?}");
        let voter =
            |(node, id): (&&str, &u64)| Member { id: *id, name: Some(format!("{node}:7000")), votes: true };
        let members: BTreeSet<Member> = client.ask(&Request::Members)?;
        ensure!(
            members == ids.iter().map(voter).collect(),
            "the nodes are {ids:?}, and the members {members:?}"
        );
        Ok(Formation { cluster: clusters.into_iter().collect(), ids })
    }

    /// Kills the node first, if it runs.
    fn start(&mut self, node: &'static str) -> Result<()> {
        self.nodes.remove(node);
        let directory = self.network.directory(node);
        let mut command = self.network.command(node, std::env::current_exe()?);
        command.arg("node").arg(directory.join("synod.toml"));
        self.nodes.insert(node, Process::start(&mut command, &directory.join("node.log"))?);
        Ok(())
    }

    fn wipe(&mut self, node: &str) -> Result<()> {
        self.nodes.remove(node);
        let data = self.network.directory(node).join("data");
        if data.exists() {
            fs::remove_dir_all(data)?;
        }
        Ok(())
    }

    fn distribute(&self, phase: Phase) -> Result<()> {
        for (host, role) in NODES.map(|node| (node, Role::Peer)).into_iter().chain([(CLIENT, Role::Admin)]) {
            self.credentials.write(&self.network.directory(host), host, role, phase)?;
        }
        Ok(())
    }

    fn client(&self, directory: &Path) -> Result<Client> {
        Client::start(self.network.command(CLIENT, std::env::current_exe()?), directory)
    }

    fn get(&self, node: &str, path: &str) -> Result<String> {
        fetch(self.network.command(CLIENT, "curl"), &format!("http://{node}:7080{path}"), &[])
    }
}

fn progress(client: &mut Client) -> Result<()> {
    let before: usize = client.ask(&Request::Acknowledged)?;
    eventually("more writes", || {
        let count = client.ask::<usize>(&Request::Acknowledged)? - before;
        ensure!(count >= PROGRESS, "only {count} were acknowledged");
        Ok(())
    })
}
