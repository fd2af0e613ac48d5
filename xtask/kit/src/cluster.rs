//! Processes on loopback, each with an address, a data directory and a log.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::ports;
use crate::process::Process;
use crate::wait::Wait;

/// Nodes are numbered from 0, and their files from 1, like node ids. Dropping the cluster kills its processes.
#[derive(Debug)]
pub struct Cluster {
    running: BTreeMap<usize, Process>,
    /// The last command of each node.
    commands: BTreeMap<usize, Command>,
    addresses: Vec<String>,
    directory: PathBuf,
    /// Declared last, so that the processes end before their files are removed.
    #[cfg(feature = "tempfile")]
    _temporary: Option<tempfile::TempDir>,
}

impl Cluster {
    /// Reserves `count` addresses, and creates a temporary directory. Starts no process.
    #[cfg(feature = "tempfile")]
    pub fn new(count: usize) -> Result<Self> {
        let temporary = tempfile::tempdir()?;
        let cluster = Self::in_directory(temporary.path(), count)?;
        Ok(Self { _temporary: Some(temporary), ..cluster })
    }

    /// Like [`Self::new`], in a directory that outlives the cluster.
    pub fn in_directory(directory: &Path, count: usize) -> Result<Self> {
        std::fs::create_dir_all(directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
        let addresses = (0..count).map(|_| Ok(ports::reserve()?.to_string())).collect::<Result<_>>()?;
        let (running, commands) = Default::default();
        Ok(Self {
            running,
            commands,
            addresses,
            directory: directory.to_owned(),
            #[cfg(feature = "tempfile")]
            _temporary: None,
        })
    }

    /// Reserves an address for another node, and returns the node's number.
    pub fn add(&mut self) -> Result<usize> {
        self.addresses.push(ports::reserve()?.to_string());
        Ok(self.addresses.len() - 1)
    }

    /// The addresses of all nodes, running or not.
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// The address of a node. Panics if there is no such node.
    #[expect(clippy::indexing_slicing, reason = "a wrong number is a bug in the caller")]
    pub fn address(&self, node: usize) -> &str {
        &self.addresses[node]
    }

    /// The node that has this address.
    pub fn node_at(&self, address: &str) -> Option<usize> {
        self.addresses.iter().position(|it| it == address)
    }

    /// Holds the data directories and the logs.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// A path for the data directory of a node. The log has the same path, with `.log`.
    pub fn data(&self, node: usize) -> PathBuf {
        self.directory.join(format!("node-{}", node + 1))
    }

    /// A command that runs in the cluster's directory. Whitespace separates the arguments.
    pub fn command(&self, program: &str, arguments: &str) -> Command {
        let mut command = Command::new(program);
        command.args(arguments.split_whitespace()).current_dir(&self.directory);
        command
    }

    /// Starts a node that isn't running.
    pub fn start(&mut self, node: usize, command: Command) -> Result<()> {
        ensure!(!self.running.contains_key(&node), "node {} is already running", node + 1);
        self.commands.insert(node, command);
        self.restart(node)
    }

    /// Starts `program` for each address. `configure` adds the arguments of a node.
    pub fn start_all(
        &mut self,
        program: impl AsRef<Path>,
        configure: impl Fn(&Self, usize, &mut Command),
    ) -> Result<()> {
        (0..self.addresses.len()).try_for_each(|node| {
            let mut command = Command::new(program.as_ref());
            configure(self, node, &mut command);
            self.start(node, command)
        })
    }

    /// Replaces the command that a restart runs.
    pub fn set_command(&mut self, node: usize, command: Command) {
        self.commands.insert(node, command);
    }

    /// Kills a node if it is running, and starts its last command again.
    pub fn restart(&mut self, node: usize) -> Result<()> {
        self.running.remove(&node);
        let log = self.data(node).with_extension("log");
        let command = self.commands.get_mut(&node).context("the node was never started")?;
        self.running.insert(node, Process::start(command, &log)?);
        Ok(())
    }

    /// Sends SIGKILL, and waits for the exit. Fails if the node had ended by itself.
    pub fn kill(&mut self, node: usize) -> Result<()> {
        let mut process = self.take(node)?;
        process.ensure_running()?;
        process.kill()
    }

    /// Sends a signal to a running node.
    #[cfg(unix)]
    pub fn signal(&mut self, node: usize, signal: crate::process::Signal) -> Result<()> {
        self.process(node)?.signal(signal)
    }

    /// The process of a running node.
    pub fn process(&mut self, node: usize) -> Result<&mut Process> {
        self.running.get_mut(&node).with_context(|| format!("node {} isn't running", node + 1))
    }

    /// Hands over the process of a node, which then no longer counts as running.
    pub fn take(&mut self, node: usize) -> Result<Process> {
        self.running.remove(&node).with_context(|| format!("node {} isn't running", node + 1))
    }

    /// The nodes that were started, and neither killed nor taken.
    pub fn running(&self) -> impl Iterator<Item = (usize, &Process)> {
        self.running.iter().map(|(node, process)| (*node, process))
    }

    /// Fails if a node has ended by itself.
    pub fn ensure_running(&mut self) -> Result<()> {
        self.running.values_mut().try_for_each(Process::ensure_running)
    }

    /// Repeats an attempt until it succeeds. Fails at once if a node ends.
    pub fn eventually<T>(
        &mut self,
        wait: Wait,
        what: &str,
        mut attempt: impl FnMut() -> Result<T>,
    ) -> Result<T> {
        wait.eventually(what, || match self.ensure_running() {
            Ok(()) => attempt().map(Ok),
            Err(ended) => Ok(Err(ended)),
        })?
    }
}
