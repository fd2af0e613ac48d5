//! The server processes, and how they are started, killed and paused. They stop with the [`Cluster`] or with this program.

use std::fs::{self, OpenOptions};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use synod::Protocol;

use super::processes::Role;
use super::traces;

/// The server's program, and where a run leaves its files.
pub(super) struct Files {
    server: PathBuf,
    pub(super) folder: PathBuf,
}

impl Files {
    /// The servers run this program too.
    pub(super) fn find() -> anyhow::Result<Self> {
        let server = std::env::current_exe()?;
        let target = server.ancestors().nth(2).context("programs are in a folder of the target folder")?;
        Ok(Self { folder: target.join("demo"), server })
    }

    /// Removes the data directories of the nodes.
    pub(super) fn remove_data(&self) -> anyhow::Result<()> {
        let data = self.folder.join("data");
        fs::remove_dir_all(&data).with_context(|| format!("removing {}", data.display()))
    }
}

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
    server: PathBuf,
    role: Role,
    protocol: Protocol,
    folder: PathBuf,
    trace: PathBuf,
    /// How often each node was started.
    starts: Vec<u32>,
    killed: usize,
    addresses: Vec<SocketAddr>,
    nodes: Vec<Option<Child>>,
    /// The nodes that belong to the cluster.
    members: Vec<usize>,
}

impl Cluster {
    /// Starts the first node with an empty data folder. Others join later.
    pub(super) fn start(files: &Files, role: Role, protocol: Protocol, trace: &Path) -> anyhow::Result<Self> {
        fs::create_dir_all(&files.folder)?;
        clear(&files.folder).context("cannot remove the files of the previous run")?;
        traces::clear(trace)?;
        let mut cluster = Self {
            server: files.server.clone(),
            role,
            protocol,
            folder: files.folder.clone(),
            trace: trace.to_owned(),
            starts: Vec::new(),
            killed: 0,
            addresses: Vec::new(),
            nodes: Vec::new(),
            members: Vec::new(),
        };
        cluster.add()?;
        Ok(cluster)
    }

    /// Starts a new node, which founds the cluster or joins it.
    pub(super) fn add(&mut self) -> anyhow::Result<usize> {
        let node = self.nodes.len();
        self.addresses.push(synod_kit::ports::reserve()?);
        self.nodes.push(None);
        self.starts.push(0);
        self.run(node)?;
        self.members.push(node);
        Ok(node)
    }

    /// Shuts down a node that doesn't belong to the cluster any more.
    pub(super) async fn retire(&mut self, node: usize) -> anyhow::Result<()> {
        self.members.retain(|member| *member != node);
        self.signal(node, Signal::TERM)?;
        // It may have noticed itself that it isn't a member any more, and then it reports that as an error.
        self.wait(node).await.map(drop)
    }

    /// The nodes that belong to the cluster.
    pub(super) fn members(&self) -> &[usize] {
        &self.members
    }

    /// The address of a node, for other nodes and clients.
    pub(super) fn address(&self, node: usize) -> String {
        self.addresses.get(node).map_or(String::new(), SocketAddr::to_string)
    }

    /// The addresses of all members.
    pub(super) fn addresses(&self) -> Vec<String> {
        self.members.iter().map(|node| self.address(*node)).collect()
    }

    /// Starts a node that is not running.
    pub(super) fn run(&mut self, node: usize) -> anyhow::Result<()> {
        let name = format!("node-{}", node + 1);
        let log =
            OpenOptions::new().create(true).append(true).open(self.folder.join(format!("{name}.log")))?;
        let mut command = Command::new(&self.server);
        let address = self.addresses.get(node).with_context(|| format!("there is no {name}"))?;
        command.args(["--role", &self.role.name()?, "--engine", &self.protocol.to_string(), "--"]);
        command.arg(self.folder.join("data").join(&name)).arg(address.to_string());
        let start = self.starts.get_mut(node).with_context(|| format!("there is no {name}"))?;
        *start += 1;
        command.arg(self.trace.join(format!("{name}.life-{start}.ndjson")));
        if node > 0 {
            command.args(self.members.iter().filter(|other| **other != node).map(|it| self.address(*it)));
        }
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn();
        let child = child.with_context(|| format!("cannot start {}", self.server.display()))?;
        *self.slot(node)? = Some(child);
        Ok(())
    }

    /// Kills a node with SIGKILL, so that it cannot clean up.
    pub(super) fn kill(&mut self, node: usize) -> anyhow::Result<()> {
        let mut child = self.slot(node)?.take().context("a node must run to be killed")?;
        child.kill()?;
        child.wait()?;
        self.killed += 1;
        Ok(())
    }

    /// How many processes were killed.
    pub(super) fn killed(&self) -> usize {
        self.killed
    }

    /// Pauses a node with SIGSTOP. The process does not notice.
    pub(super) fn pause(&mut self, node: usize) -> anyhow::Result<()> {
        self.signal(node, Signal::STOP)
    }

    /// Lets a paused node continue (SIGCONT).
    pub(super) fn resume(&mut self, node: usize) -> anyhow::Result<()> {
        self.signal(node, Signal::CONT)
    }

    /// Asks all nodes to stop (SIGTERM) and checks that each does so without an error.
    pub(super) async fn stop(&mut self) -> anyhow::Result<()> {
        let members = self.members.clone();
        for node in &members {
            self.signal(*node, Signal::TERM)?;
        }
        for node in members {
            let status = self.wait(node).await?;
            ensure!(status.success(), "node {} ended with {status}; see its log", node + 1);
        }
        Ok(())
    }

    async fn wait(&mut self, node: usize) -> anyhow::Result<ExitStatus> {
        let end = Instant::now() + Duration::from_secs(10);
        loop {
            if let Some(status) = self.ended(node)? {
                return Ok(status);
            }
            ensure!(Instant::now() < end, "node {} does not stop", node + 1);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Returns an error if a node has stopped unexpectedly.
    pub(super) fn check(&mut self) -> anyhow::Result<()> {
        for node in self.members.clone() {
            if self.slot(node)?.is_some() {
                if let Some(status) = self.ended(node)? {
                    let log = self.folder.join(format!("node-{}.log", node + 1));
                    bail!("node {} stopped unexpectedly with {status}; see {}", node + 1, log.display());
                }
            }
        }
        Ok(())
    }

    fn ended(&mut self, node: usize) -> anyhow::Result<Option<ExitStatus>> {
        let child = self.slot(node)?.as_mut().context("the node was started")?;
        Ok(child.try_wait()?)
    }

    fn signal(&mut self, node: usize, signal: Signal) -> anyhow::Result<()> {
        let child = self.slot(node)?.as_ref().context("a node must run to get a signal")?;
        Ok(kill_process(Pid::from_child(child), signal)?)
    }

    fn slot(&mut self, node: usize) -> anyhow::Result<&mut Option<Child>> {
        self.nodes.get_mut(node).with_context(|| format!("there is no node {}", node + 1))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in self.nodes.iter_mut().flatten() {
            // This fails if the process has already ended. Waiting is still necessary to free it.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
