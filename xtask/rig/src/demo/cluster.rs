//! The server processes, and which of them are members. They stop with the [`Cluster`] or with this program.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Context, ensure};
use synod::{Admin, Protocol};
use synod_kit::{Signal, Wait};

use super::node::Role;
use super::traces;

/// Removes the data and the logs of an earlier run. Pages and traces that the user has put here stay.
fn clear(folder: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let (name, kind) = (entry.file_name().to_string_lossy().into_owned(), entry.file_type()?);
        let node = name.strip_prefix("node-").and_then(|rest| rest.strip_suffix(".log"));
        if kind.is_file()
            && (name == "history.ndjson" || node.is_some_and(|node| node.parse::<u32>().is_ok()))
        {
            fs::remove_file(entry.path())?;
        } else if name == "data" {
            remove_own(&entry.path())?;
        }
    }
    Ok(())
}

/// Removes a folder of the demo's, if it exists. The demo creates no links, so it refuses to remove one.
pub(super) fn remove_own(folder: &Path) -> std::io::Result<()> {
    if folder.is_symlink() {
        return Err(std::io::Error::other(format!("{} is a link; move it away", folder.display())));
    }
    if folder.exists() { fs::remove_dir_all(folder) } else { Ok(()) }
}

/// Nodes on loopback, numbered from 0. Their ids are one higher.
pub(super) struct Cluster {
    pub(super) nodes: synod_kit::Cluster,
    /// The nodes that belong to the cluster.
    pub(super) members: Vec<usize>,
    role: Role,
    protocol: Protocol,
    trace: PathBuf,
    /// How often each node was started.
    starts: BTreeMap<usize, usize>,
}

impl Cluster {
    /// Starts the first node with an empty data folder. Others join later.
    pub(super) fn start(folder: &Path, role: Role, protocol: Protocol, trace: &Path) -> anyhow::Result<Self> {
        let nodes = synod_kit::Cluster::in_directory(folder, 0)?;
        clear(folder).context("cannot remove the files of the previous run")?;
        traces::clear(trace)?;
        let (members, starts) = Default::default();
        let mut cluster = Self { nodes, members, role, protocol, trace: trace.to_owned(), starts };
        cluster.add()?;
        Ok(cluster)
    }

    /// Starts one node after another, until there are so many voters.
    pub(super) async fn grow_to(&mut self, size: u64) -> anyhow::Result<()> {
        for id in 2..=size {
            self.add()?;
            let added = Admin::connect(self.addresses()).promote(id).await;
            added.with_context(|| format!("node {id} can't join"))?;
        }
        Ok(())
    }

    /// Starts a new node, which founds the cluster or joins it.
    pub(super) fn add(&mut self) -> anyhow::Result<usize> {
        let node = self.nodes.add()?;
        self.run(node)?;
        self.members.push(node);
        Ok(node)
    }

    /// Shuts down a node that doesn't belong to the cluster any more.
    pub(super) async fn retire(&mut self, node: usize) -> anyhow::Result<()> {
        self.members.retain(|member| *member != node);
        self.nodes.signal(node, Signal::TERM)?;
        // It may have noticed itself that it isn't a member any more, and then it reports that as an error.
        self.wait(node).await.map(drop)
    }

    /// The addresses of all members.
    pub(super) fn addresses(&self) -> Vec<String> {
        self.members.iter().map(|node| self.nodes.address(*node).to_owned()).collect()
    }

    /// Starts a node that is not running.
    pub(super) fn run(&mut self, node: usize) -> anyhow::Result<()> {
        let (name, start) = (format!("node-{}", node + 1), self.starts.entry(node).or_default());
        *start += 1;
        let mut command = self.role.command(self.protocol)?;
        command.arg(self.nodes.directory().join("data").join(&name)).arg(self.nodes.address(node));
        command.arg(self.trace.join(format!("{name}.life-{start}.ndjson")));
        if node > 0 {
            command.args(self.members.iter().filter(|it| **it != node).map(|it| self.nodes.address(*it)));
        }
        self.nodes.start(node, command)
    }

    /// How many processes were killed and started again.
    pub(super) fn killed(&self) -> usize {
        self.starts.values().map(|starts| starts - 1).sum()
    }

    /// Asks all nodes to stop (SIGTERM) and checks that each does so without an error.
    pub(super) async fn stop(&mut self) -> anyhow::Result<()> {
        let members = self.members.clone();
        for node in &members {
            self.nodes.signal(*node, Signal::TERM)?;
        }
        for node in members {
            let status = self.wait(node).await?;
            ensure!(status.success(), "node {} ended with {status}; see its log", node + 1);
        }
        Ok(())
    }

    /// Removes the data directories of the nodes.
    pub(super) fn remove_data(&self) -> anyhow::Result<()> {
        let data = self.nodes.directory().join("data");
        fs::remove_dir_all(&data).with_context(|| format!("removing {}", data.display()))
    }

    /// Doesn't block, because the clients run on this thread.
    async fn wait(&mut self, node: usize) -> anyhow::Result<ExitStatus> {
        let (mut process, what) = (self.nodes.take(node)?, format!("the end of node {}", node + 1));
        let ended = async || process.ended()?.context("it still runs");
        Wait::within(Duration::from_secs(10)).eventually_async(&what, ended).await
    }
}
