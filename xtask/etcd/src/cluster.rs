//! A cluster of etcd or of synod-etcd, and the faults that it can suffer. Nodes are numbered from 0.

pub mod hosts;
mod node;
mod spec;
mod tls;

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use synod_kit::{Process, Signal};

use crate::process::{eventually, fetch};
use crate::tools;
use node::Node;
pub(crate) use node::print_log_tails;
pub use node::{clean_environment, program};
pub use spec::{Protocol, Server, Spec};
pub use tls::Certificates;

/// All kinds of faults.
pub const FAULTS: [Fault; 4] = [
    Fault { name: "kill", inject: Cluster::kill, repair: Cluster::restart },
    Fault { name: "wipe", inject: Cluster::wipe, repair: Cluster::restart },
    Fault { name: "pause", inject: Cluster::pause, repair: Cluster::resume },
    Fault { name: "partition", inject: Cluster::partition, repair: Cluster::heal },
];

/// Something that can happen to one node.
#[derive(Clone, Copy)]
pub struct Fault {
    /// A verb.
    pub name: &'static str,
    /// Begins the fault.
    pub inject: fn(&mut Cluster, usize) -> Result<()>,
    /// Ends the fault, and doesn't wait until the node is ready.
    pub repair: fn(&mut Cluster, usize) -> Result<()>,
}

/// Dropping it kills the nodes.
pub struct Cluster {
    spec: Spec,
    nodes: Vec<Node>,
    certificates: Option<Certificates>,
}

impl Cluster {
    /// Starts the nodes, and waits until all are ready. Their data and logs are in `directory`, which must be new.
    pub fn start(directory: &Path, spec: Spec) -> Result<Self> {
        let nodes = (0..spec.nodes).map(|index| Node::new(directory, index, &spec));
        let nodes = nodes.collect::<Result<Vec<_>>>()?;
        let addresses = Vec::from_iter(nodes.iter().map(|node| node.client.ip()));
        let certificates = spec.tls.then(|| Certificates::issue(directory, &addresses));
        let mut cluster = Self { spec, nodes, certificates: certificates.transpose()? };
        (0..cluster.nodes.len()).try_for_each(|node| cluster.restart(node))?;
        cluster.wait_until_ready().map(|()| cluster)
    }

    /// The client URL of a node.
    pub fn url(&self, node: usize) -> Result<String> {
        Ok(self.node(node)?.client_url(&self.spec))
    }

    /// The client URLs of all nodes.
    pub fn urls(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.client_url(&self.spec)).collect()
    }

    /// What a client needs, if the cluster uses TLS.
    pub fn certificates(&self) -> Option<&Certificates> {
        self.certificates.as_ref()
    }

    /// The process id of a node that runs.
    pub fn pid(&self, node: usize) -> Result<u32> {
        self.node(node)?.process.as_ref().map(Process::id).with_context(|| format!("node {node} is down"))
    }

    /// etcdctl for one node, with the certificates.
    pub fn etcdctl(&self, node: usize) -> Result<Command> {
        let mut command = Command::new(tools::etcdctl()?);
        command.arg(format!("--endpoints={}", self.url(node)?));
        command.args(self.certificates.iter().flat_map(Certificates::client_flags));
        Ok(command)
    }

    /// Sends a request to the JSON gateway of a node, such as `/v3/kv/range`.
    pub fn post(&self, node: usize, path: &str, request: &Value) -> Result<Value> {
        Ok(serde_json::from_str(&self.curl(node, path, &["--data", &request.to_string()])?)?)
    }

    /// Waits until a node that suffers no fault says that it leads.
    pub fn leader(&self) -> Result<usize> {
        eventually("a leader", || {
            for node in self.healthy() {
                let status = self.post(node, "/v3/maintenance/status", &json!({}))?;
                if status.get("leader").is_some_and(|id| Some(id) == status.pointer("/header/member_id")) {
                    return Ok(node);
                }
            }
            anyhow::bail!("no node leads")
        })
    }

    /// Waits until all nodes that suffer no fault are ready. A node that has ended by itself is an error at once.
    pub fn wait_until_ready(&mut self) -> Result<()> {
        eventually("ready nodes", || match self.ensure_running() {
            Ok(()) => self.healthy().try_for_each(|node| self.curl(node, "/readyz", &[]).map(drop)).map(Ok),
            Err(error) => Ok(Err(error)),
        })?
    }

    /// Fails if a node has ended by itself.
    pub fn ensure_running(&mut self) -> Result<()> {
        self.nodes.iter_mut().filter_map(|node| node.process.as_mut()).try_for_each(Process::ensure_running)
    }

    /// Sends SIGKILL. Fails if the node has ended by itself.
    pub fn kill(&mut self, node: usize) -> Result<()> {
        let node = self.node_mut(node)?;
        node.is_paused = false;
        node.process.take().map_or(Ok(()), |mut process| process.ensure_running())
    }

    /// Kills the node, and removes its data.
    pub fn wipe(&mut self, node: usize) -> Result<()> {
        self.kill(node)?;
        let node = self.node_mut(node)?;
        node.is_wiped = true;
        Ok(fs::remove_dir_all(node.data())?)
    }

    /// Kills the node if it runs, and starts it. This doesn't wait until it is ready.
    pub fn restart(&mut self, index: usize) -> Result<()> {
        self.kill(index)?;
        let mut command = self.node(index)?.command(&self.spec, &self.nodes, self.certificates.as_ref())?;
        if self.node(index)?.is_wiped && matches!(self.spec.server, Server::Etcd) {
            self.replace_member(index)?;
            command.arg("--initial-cluster-state=existing");
        }
        self.node_mut(index)?.start(command)
    }

    /// Sends SIGSTOP.
    pub fn pause(&mut self, node: usize) -> Result<()> {
        self.signal(node, Signal::STOP)
    }

    /// Sends SIGCONT.
    pub fn resume(&mut self, node: usize) -> Result<()> {
        self.signal(node, Signal::CONT)
    }

    /// Drops all packets between the node and its peers. Clients still reach it.
    pub fn partition(&mut self, node: usize) -> Result<()> {
        self.node_mut(node)?.is_partitioned = true;
        self.update_links()
    }

    /// Ends the partition of the node.
    pub fn heal(&mut self, node: usize) -> Result<()> {
        self.node_mut(node)?.is_partitioned = false;
        self.update_links()
    }

    fn update_links(&self) -> Result<()> {
        ensure!(self.spec.namespaces, "a partition needs network namespaces");
        self.nodes.iter().try_for_each(|node| {
            let is_cut =
                |peer: &&Node| peer.peer != node.peer && (node.is_partitioned || peer.is_partitioned);
            hosts::drop_packets(node.peer.ip(), self.nodes.iter().filter(is_cut).map(|peer| peer.peer.ip()))
        })
    }

    /// Unlike synod-etcd, etcd needs an operator to replace a member that has lost its data.
    fn replace_member(&self, node: usize) -> Result<()> {
        let urls = json!([self.node(node)?.peer_url(&self.spec)]);
        eventually("the replacement of a member", || {
            let leader = self.leader()?;
            let list = self.post(leader, "/v3/cluster/member/list", &json!({}))?;
            let members = list.get("members").and_then(Value::as_array).context("no members")?;
            if let Some(old) = members.iter().find(|member| member.get("peerURLs") == Some(&urls)) {
                self.post(leader, "/v3/cluster/member/remove", &json!({ "ID": old.get("ID") }))?;
            }
            self.post(leader, "/v3/cluster/member/add", &json!({ "peerURLs": urls })).map(drop)
        })
    }

    fn signal(&mut self, node: usize, signal: Signal) -> Result<()> {
        let node = self.node_mut(node)?;
        node.is_paused = signal == Signal::STOP;
        node.process.as_mut().context("the node is down")?.signal(signal)
    }

    /// The body of a successful response from the client port of a node.
    pub fn curl(&self, node: usize, path: &str, arguments: &[&str]) -> Result<String> {
        let tls = Vec::from_iter(self.certificates.iter().flat_map(Certificates::client_flags));
        let tls = tls.iter().map(String::as_str);
        let arguments = Vec::from_iter(tls.chain(["--max-time", "10"]).chain(arguments.iter().copied()));
        fetch(Command::new("curl"), &(self.url(node)? + path), &arguments)
    }

    fn healthy(&self) -> impl Iterator<Item = usize> {
        let is_healthy = |node: &Node| node.process.is_some() && !node.is_paused && !node.is_partitioned;
        self.nodes.iter().enumerate().filter(move |(_, node)| is_healthy(node)).map(|(index, _)| index)
    }

    fn node(&self, node: usize) -> Result<&Node> {
        self.nodes.get(node).with_context(|| format!("there is no node {node}"))
    }

    fn node_mut(&mut self, node: usize) -> Result<&mut Node> {
        self.nodes.get_mut(node).with_context(|| format!("there is no node {node}"))
    }
}
