//! Runs etcdctl and curl, in the foreground or in the background. Arguments are separated by spaces.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::Signal;
use serde_json::Value;
use synod_etcd_check::Run;
use synod_etcd_check::cluster::Cluster;
use synod_etcd_check::process::{Process, eventually, output};

pub(super) struct Shell<'a> {
    pub(super) run: &'a Run,
    pub(super) cluster: Cluster,
}

/// A command in the background. Dropping it sends SIGKILL.
pub(super) struct Job {
    process: Process,
    log: PathBuf,
}

impl Shell<'_> {
    pub(super) fn command(&self, node: usize, arguments: &str) -> Result<Command> {
        let mut command = self.cluster.etcdctl(node)?;
        command.args(["--dial-timeout=10s", "--command-timeout=30s"]).args(arguments.split(' '));
        Ok(command)
    }

    /// The output of etcdctl, which must succeed.
    pub(super) fn etcdctl(&self, node: usize, arguments: &str) -> Result<String> {
        output(&mut self.command(node, arguments)?)
    }

    pub(super) fn json(&self, node: usize, arguments: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.etcdctl(node, &format!("--write-out=json {arguments}"))?)?)
    }

    /// etcdctl must succeed, and print this text.
    pub(super) fn expect(&self, node: usize, arguments: &str, text: &str) -> Result<()> {
        let printed = self.etcdctl(node, arguments)?;
        ensure!(printed.contains(text), "`{arguments}` has printed {printed:?} instead of {text:?}");
        Ok(())
    }

    /// Starts etcdctl. The job's name must be new.
    pub(super) fn start(&self, name: &str, node: usize, arguments: &str) -> Result<Job> {
        self.job(name, &mut self.command(node, arguments)?)
    }

    /// Starts a request to the JSON gateway.
    pub(super) fn start_curl(&self, name: &str, node: usize, path: &str, request: &Value) -> Result<Job> {
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--silent", "--show-error", "--no-buffer", "--noproxy", "*", "--data"]);
        self.job(name, curl.arg(request.to_string()).arg(self.cluster.url(node)? + path))
    }

    pub(super) fn job(&self, name: &str, command: &mut Command) -> Result<Job> {
        let log = self.run.directory.join(format!("{name}.log"));
        Ok(Job { process: Process::start(command, &log)?, log })
    }

    /// Waits until a lock or an election has this many contenders, including the one that has won.
    pub(super) fn wait_for_contenders(&self, name: &str, count: usize) -> Result<()> {
        eventually(&format!("{count} contenders"), || {
            let keys = self.etcdctl(0, &format!("get --prefix {name}/ --keys-only"))?;
            ensure!(keys.split_whitespace().count() == count, "the keys are {keys:?}");
            Ok(())
        })
    }
}

impl Job {
    pub(super) fn printed(&self) -> Result<String> {
        Ok(fs::read_to_string(&self.log)?)
    }

    /// Waits for a line that starts with this text, and returns that line.
    pub(super) fn wait_for(&self, start: &str) -> Result<String> {
        eventually(&format!("{start:?} in {}", self.log.display()), || {
            let printed = self.printed()?;
            let line = printed.lines().find(|line| line.starts_with(start));
            line.map(str::to_owned).with_context(|| format!("it has {printed:?}"))
        })
    }

    /// Fails if the job has ended, or has printed a key of this lock or election.
    pub(super) fn ensure_waiting(&mut self, name: &str) -> Result<()> {
        ensure!(!self.printed()?.contains(&format!("{name}/")), "{} has won too early", self.log.display());
        self.ensure_running()
    }

    pub(super) fn ensure_running(&mut self) -> Result<()> {
        self.process.ensure_running()
    }

    /// Sends SIGINT, on which etcdctl unlocks or resigns.
    pub(super) fn interrupt(mut self) -> Result<()> {
        self.process.ensure_running()?;
        self.process.signal(Signal::INT)?;
        self.finish().map(drop)
    }

    /// Waits until the job has succeeded, and returns its output.
    pub(super) fn finish(mut self) -> Result<String> {
        let status = eventually("the end of a job", || self.process.ended()?.context("it still runs"))?;
        let printed = self.printed()?;
        ensure!(status.success(), "{} has failed ({status}): {printed}", self.log.display());
        Ok(printed)
    }
}

/// The result must be an error with this text.
pub(super) fn refused<T: std::fmt::Debug>(result: Result<T>, text: &str) -> Result<()> {
    match result {
        Ok(output) => bail!("expected the error {text:?}, but got {output:?}"),
        Err(error) if format!("{error:#}").contains(text) => Ok(()),
        Err(error) => Err(error.context(format!("expected the error {text:?}"))),
    }
}

/// The value at a JSON pointer.
pub(super) fn field<'a>(value: &'a Value, pointer: &str) -> Result<&'a Value> {
    value.pointer(pointer).with_context(|| format!("{value} has no {pointer}"))
}
