//! The addresses, the command line and the log of one node.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::Result;
use synod_kit::Process;
use synod_rig::servers::etcd_flags;

use super::hosts;
use super::spec::{Protocol, Server, Spec};
use super::tls::Certificates;
use crate::tools;

const TAIL_LINES: usize = 12;
const TAIL_COLUMNS: usize = 300;

/// The logs of the nodes that this process has started, oldest first. A failed scenario has dropped its clusters already.
static LOGS: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

pub(super) struct Node {
    name: String,
    directory: PathBuf,
    pub(super) client: SocketAddr,
    pub(super) peer: SocketAddr,
    pub(super) process: Option<Process>,
    pub(super) is_paused: bool,
    pub(super) is_partitioned: bool,
    /// Its data was removed, and it hasn't been started since.
    pub(super) is_wiped: bool,
}

impl Node {
    pub(super) fn new(cluster: &Path, index: usize, spec: &Spec) -> Result<Self> {
        let [client, peer] = match spec.namespaces {
            true => hosts::add(cluster).map(|ip| [2379, 2380].map(|port| SocketAddr::new(ip, port)))?,
            false => synod_kit::ports::reserve_many()?,
        };
        let name = format!("{}-{index}", spec.name_prefix);
        let directory = cluster.join(&name);
        fs::create_dir_all(&directory)?;
        LOGS.lock().unwrap_or_else(PoisonError::into_inner).push(directory.join("log"));
        Ok(Self {
            name,
            directory,
            client,
            peer,
            process: None,
            is_paused: false,
            is_partitioned: false,
            is_wiped: false,
        })
    }

    pub(super) fn client_url(&self, spec: &Spec) -> String {
        url(self.client, spec)
    }

    pub(super) fn peer_url(&self, spec: &Spec) -> String {
        url(self.peer, spec)
    }

    pub(super) fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    /// Both servers get the same flags.
    pub(super) fn command(&self, spec: &Spec, all: &[Self], tls: Option<&Certificates>) -> Result<Command> {
        let mut command = program(spec, self.peer.ip())?;
        let members = Vec::from_iter(all.iter().map(|node| format!("{}={}", node.name, node.peer_url(spec))));
        let (client, peer) = (self.client_url(spec), self.peer_url(spec));
        command.args(etcd_flags(&self.name, &client, &peer, &members.join(",")));
        command.arg(format!("--data-dir={}", self.data().display()));
        command.args(tls.into_iter().flat_map(Certificates::server_flags));
        command.args(&spec.flags).envs(spec.variables.iter().cloned());
        Ok(command)
    }

    pub(super) fn start(&mut self, mut command: Command) -> Result<()> {
        self.process = Some(Process::start(&mut command, &self.directory.join("log"))?);
        self.is_wiped = false;
        Ok(())
    }
}

/// The server on the host with this address, with its variables and without arguments.
pub fn program(spec: &Spec, host: IpAddr) -> Result<Command> {
    let program = match &spec.server {
        Server::Etcd => tools::etcd()?,
        Server::Synod { program, .. } => program.clone(),
    };
    let mut command = if spec.namespaces { hosts::command(host, &program)? } else { Command::new(program) };
    clean_environment(&mut command);
    if let Server::Synod { protocol, .. } = spec.server {
        command.envs((protocol == Protocol::Paxos).then_some(("SYNOD_PROTOCOL", "paxos")));
        command.envs((spec.namespaces && !spec.tls).then_some(("SYNOD_ALLOW_PLAINTEXT", "true")));
    }
    Ok(command)
}

/// Hides the variables that a server would take for its settings, such as `SYNOD_ETCD_TOOLS`.
pub fn clean_environment(command: &mut Command) -> &mut Command {
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("SYNOD_") || name.starts_with("ETCD_")) {
            command.env_remove(name);
        }
    }
    command
}

/// Prints the last lines of the logs of the last six nodes.
pub(crate) fn print_log_tails() {
    let logs = LOGS.lock().unwrap_or_else(PoisonError::into_inner);
    for log in logs.iter().skip(logs.len().saturating_sub(6)) {
        println!("--- {}", log.display());
        let text =
            fs::read(log).map_or_else(|error| error.to_string(), |it| String::from_utf8_lossy(&it).into());
        for line in text.lines().skip(text.lines().count().saturating_sub(TAIL_LINES)) {
            println!("{line:.TAIL_COLUMNS$}");
        }
    }
}

fn url(address: SocketAddr, spec: &Spec) -> String {
    format!("{}://{address}", if spec.tls { "https" } else { "http" })
}
