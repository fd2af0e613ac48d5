//! Three processes on loopback, ours or those of etcd. They have no TLS, and their data is on the same disk.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::process::Process;
use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::http;
use crate::torture::control::{self, Engine, Options, Request, Settings, Status};

/// Both are the defaults of both systems.
pub(super) const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
const NODES: [u16; 3] = [1, 2, 3];

pub(super) enum Program {
    Synod(Engine),
    Etcd(PathBuf),
}

pub(super) struct System {
    program: Program,
    directory: PathBuf,
    nodes: BTreeMap<u16, Process>,
}

impl System {
    pub(super) fn start(program: Program, directory: PathBuf) -> Result<Self> {
        fs::create_dir(&directory)?;
        let mut system = Self { program, directory, nodes: BTreeMap::new() };
        NODES.into_iter().try_for_each(|node| system.start_node(node))?;
        Ok(system)
    }

    pub(super) fn start_node(&mut self, node: u16) -> Result<()> {
        let (mut command, log) = (self.command(node)?, self.directory.join(format!("node-{node}.log")));
        self.nodes.insert(node, Process::start(&mut command, &log)?);
        Ok(())
    }

    /// Sends SIGKILL, and returns the gateways of the others.
    pub(super) fn kill(&mut self, node: u16) -> Vec<SocketAddr> {
        self.nodes.remove(&node);
        self.nodes.keys().map(|node| self.gateway(*node)).collect()
    }

    pub(super) fn remove_data(mut self) -> Result<()> {
        self.nodes.clear();
        NODES.into_iter().try_for_each(|node| Ok(fs::remove_dir_all(self.data(node))?))
    }

    pub(super) fn peers(&self) -> [String; 3] {
        NODES.map(|node| self.peer(node).to_string())
    }

    /// Waits until each node takes writes, and all name the same leader.
    pub(super) async fn leader(&mut self) -> Result<u16> {
        let end = Instant::now() + Duration::from_secs(60);
        loop {
            self.nodes.values_mut().try_for_each(Process::ensure_running)?;
            match timeout(Duration::from_secs(1), self.agreed_leader())
                .await
                .map_err(Into::into)
                .and_then(|it| it)
            {
                Err(_) if Instant::now() < end => sleep(Duration::from_millis(50)).await,
                result => return result.context("the nodes don't recover"),
            }
        }
    }

    async fn agreed_leader(&self) -> Result<u16> {
        let mut views = Vec::new();
        for node in NODES {
            http::put(self.gateway(node)).await?;
            views.push((node, self.id_and_leader(node).await?));
        }
        match views.iter().find(|(_, (id, _))| views.iter().all(|(_, (_, leader))| leader == id)) {
            Some((node, _)) => Ok(*node),
            None => bail!("they don't agree on a leader: {views:?}"),
        }
    }

    async fn id_and_leader(&self, node: u16) -> Result<(Value, Value)> {
        if matches!(self.program, Program::Synod(_)) {
            let status: Status = control::ask(&socket(node), &Request::Status)?;
            return Ok((json!(status.id), json!(status.leader)));
        }
        let status: Value =
            serde_json::from_str(&http::post(self.gateway(node), "/v3/maintenance/status", "{}").await?)?;
        let field = |path| status.pointer(path).cloned().with_context(|| format!("etcd names no {path}"));
        Ok((field("/header/member_id")?, field("/leader")?))
    }

    fn command(&self, node: u16) -> Result<Command> {
        let etcd = match &self.program {
            Program::Synod(engine) => return self.our_command(*engine, node),
            Program::Etcd(etcd) => etcd,
        };
        let (peer, gateway) =
            (format!("http://{}", self.peer(node)), format!("http://{}", self.gateway(node)));
        let all = NODES.map(|node| format!("{node}=http://{}", self.peer(node))).join(",");
        let mut command = Command::new(etcd);
        command
            .args(["--name", &node.to_string(), "--initial-cluster", &all])
            .arg("--data-dir")
            .arg(self.data(node));
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        command.args(["--listen-client-urls", &gateway, "--advertise-client-urls", &gateway]);
        command.args(["--election-timeout", &ELECTION_TIMEOUT.as_millis().to_string()]);
        command.args(["--heartbeat-interval", &HEARTBEAT_INTERVAL.as_millis().to_string()]);
        command.args(["--logger", "zap", "--log-level", "error"]);
        Ok(command)
    }

    fn our_command(&self, engine: Engine, node: u16) -> Result<Command> {
        let (election_timeout, heartbeat_interval) = (Some(ELECTION_TIMEOUT), Some(HEARTBEAT_INTERVAL));
        let settings = Settings {
            options: Options { engine, election_timeout, heartbeat_interval, ..Options::default() },
            directory: self.directory.clone(),
            data: self.data(node),
            control: socket(node),
            secret: None,
            address: self.peer(node),
            gateway: Some(self.gateway(node)),
            peers: self.peers().into(),
            votes: true,
            number: node.into(),
        };
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("node").arg(json!(settings).to_string());
        Ok(command)
    }

    fn data(&self, node: u16) -> PathBuf {
        self.directory.join(format!("data-{node}"))
    }

    /// The sandbox has a loopback interface of its own, so all ports are free.
    fn peer(&self, node: u16) -> SocketAddr {
        let first = if matches!(self.program, Program::Synod(_)) { 7000 } else { 8000 };
        SocketAddr::from(([127, 0, 0, 1], first + node))
    }

    fn gateway(&self, node: u16) -> SocketAddr {
        self.peer(node + 100)
    }
}

fn socket(node: u16) -> PathBuf {
    format!("/run/node-{node}.socket").into()
}
