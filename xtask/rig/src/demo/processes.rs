//! Runs this program again, in other roles.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process};
use synod::Protocol;

/// What a process does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(super) enum Role {
    /// It is a node of the lock service.
    LockNode,
    /// It appends to the file.
    LockWorker,
    /// It is a node of the key-value service.
    KvNode,
    /// The same, with further groups.
    GroupNode,
}

impl Role {
    /// As on the command line.
    pub(super) fn name(self) -> anyhow::Result<String> {
        Ok(clap::ValueEnum::to_possible_value(&self).context("a role without a name")?.get_name().to_owned())
    }
}

/// Processes with the same role. They end with this one.
pub(super) struct Processes {
    folder: PathBuf,
    engine: Protocol,
    commands: Vec<(Role, Vec<String>)>,
    children: Vec<Child>,
}

impl Processes {
    pub(super) fn new(folder: &Path, engine: Protocol) -> Self {
        Self { folder: folder.to_owned(), engine, commands: Vec::new(), children: Vec::new() }
    }

    /// Each has a folder of its own, which is its first argument.
    pub(super) fn start(&mut self, role: Role, args: impl Iterator<Item = String>) -> anyhow::Result<()> {
        let folder = self.folder.join(format!("{role:?}-{}", self.children.len() + 1));
        let args = std::iter::once(folder.display().to_string()).chain(args).collect();
        self.commands.push((role, args));
        self.children.push(self.run(self.children.len())?);
        Ok(())
    }

    fn run(&self, number: usize) -> anyhow::Result<Child> {
        let (role, args) = self.commands.get(number).context("there is no such process")?;
        let log = std::fs::File::create(self.folder.join(format!("{role:?}-{}.log", number + 1)))?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--engine", &self.engine.to_string(), "--role", &role.name()?, "--"]).args(args);
        Ok(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn()?)
    }

    pub(super) fn signal(&self, number: usize, signal: Signal) -> anyhow::Result<()> {
        let child = self.children.get(number).context("there is no such process")?;
        Ok(kill_process(Pid::from_child(child), signal)?)
    }

    pub(super) fn kill_and_restart(&mut self, number: usize) -> anyhow::Result<()> {
        let child = self.children.get_mut(number).context("there is no such process")?;
        child.kill()?;
        child.wait()?;
        let again = self.run(number)?;
        if let Some(child) = self.children.get_mut(number) {
            *child = again;
        }
        Ok(())
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for child in &mut self.children {
            // This fails if the process has already ended. Waiting is still necessary to free it.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
