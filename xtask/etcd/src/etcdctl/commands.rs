//! Runs etcdctl and curl, in the foreground or in the background. Arguments are separated by spaces.

use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use synod_etcd_check::Run;
use synod_etcd_check::cluster::Cluster;
use synod_etcd_check::process::eventually;
use synod_kit::{Process, Signal, output};

pub(super) struct Shell<'a> {
    pub(super) run: &'a Run,
    pub(super) cluster: Cluster,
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
    pub(super) fn start(&self, name: &str, node: usize, arguments: &str) -> Result<Process> {
        self.job(name, &mut self.command(node, arguments)?)
    }

    /// Starts a request to the JSON gateway.
    pub(super) fn start_curl(&self, name: &str, node: usize, path: &str, request: &Value) -> Result<Process> {
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--silent", "--show-error", "--no-buffer", "--noproxy", "*", "--data"]);
        self.job(name, curl.arg(request.to_string()).arg(self.cluster.url(node)? + path))
    }

    pub(super) fn job(&self, name: &str, command: &mut Command) -> Result<Process> {
        Process::start(command, &self.run.directory.join(format!("{name}.log")))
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

/// Waits for a line that starts with this text, and returns that line. A warning may have the same text elsewhere.
pub(super) fn wait_for(job: &Process, start: &str) -> Result<String> {
    eventually(&format!("the line {start:?}"), || {
        let printed = job.printed()?;
        let line = printed.lines().find(|line| line.starts_with(start));
        line.map(str::to_owned).with_context(|| format!("the job has printed {printed:?}"))
    })
}

/// Fails if the job has ended, or has printed a key of this lock or election.
pub(super) fn ensure_waiting(job: &mut Process, name: &str) -> Result<()> {
    ensure!(!job.printed()?.contains(&format!("{name}/")), "a contender has won {name} too early");
    job.ensure_running()
}

/// Sends SIGINT, on which etcdctl unlocks or resigns.
pub(super) fn interrupt(mut job: Process) -> Result<()> {
    job.ensure_running()?;
    job.signal(Signal::INT)?;
    job.finish()
}

/// The result must be an error with this text.
pub(crate) fn refused<T: std::fmt::Debug>(result: Result<T>, text: &str) -> Result<()> {
    match result {
        Ok(output) => bail!("expected the error {text:?}, but got {output:?}"),
        Err(error) if format!("{error:#}").contains(text) => Ok(()),
        Err(error) => Err(error.context(format!("expected the error {text:?}"))),
    }
}

/// The value at a JSON pointer.
pub(crate) fn field<'a>(value: &'a Value, pointer: &str) -> Result<&'a Value> {
    value.pointer(pointer).with_context(|| format!("{value} has no {pointer}"))
}
