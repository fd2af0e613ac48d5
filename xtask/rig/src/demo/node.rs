//! A node of the lock or key-value service, without the HTTP interface, TLS and configuration files of `synod-kv`, which take long to build.

use std::process::Command;
use std::time::Duration;

use anyhow::Error;
use synod::{App, LockTable, Node, NodeBuilder, NodeOptions, Protocol, Start};
use synod_kv::service::KeyValue;
use tokio::signal::unix::{SignalKind, signal};

/// The kind of all further groups.
pub(super) const KIND: &str = "key-value";

/// What a process of this program does.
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
    /// Still lacks the arguments of the role.
    pub(super) fn command(self, protocol: Protocol) -> anyhow::Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--role", &crate::process::name(&self), "--engine", &protocol.to_string(), "--"]);
        Ok(command)
    }
}

/// Runs until SIGTERM. Without seeds, the node creates the cluster.
pub(super) async fn serve(
    protocol: Protocol,
    role: Role,
    data: &str,
    address: &str,
    trace: &str,
    seeds: &[String],
) -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    // Each busy group has heartbeats of its own, which are expensive in an unoptimised build.
    let (election_ms, heartbeat_ms) = if role == Role::GroupNode { (1000, 250) } else { (500, 50) };
    let configure = |options: &mut NodeOptions| {
        options.protocol = protocol;
        options.consensus.election_timeout = Duration::from_millis(election_ms);
        // The lock service keeps the other defaults, so that one scenario runs the service on its own thread.
        if role != Role::LockNode {
            options.consensus.heartbeat_interval = Duration::from_millis(heartbeat_ms);
            options.driver.fast_service = true;
            options.trace = Some(trace.into());
        }
    };
    let store = || Node::builder(data, KeyValue::default()).options(configure);
    let start = match seeds {
        [] if std::path::Path::new(data).join("identity").exists() => Start::Existing,
        [] => Start::Create,
        seeds => Start::join(seeds),
    };
    match role {
        Role::KvNode => run(store(), address, start).await,
        Role::GroupNode => run(store().group_kind(KIND, KeyValue::default), address, start).await,
        _ => run(Node::builder(data, LockTable::default()).options(configure), address, start).await,
    }
}

async fn run(builder: NodeBuilder<impl App>, address: &str, start: Start) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let node = tokio::select! {
        node = builder.listen(address).start(start) => node?,
        _ = terminate.recv() => return Ok(()),
    };
    tokio::select! {
        _ = terminate.recv() => node.stop().await,
        _ = node.stopped() => {}
    }
    node.stopped().await.map_or(Ok(()), |reason| Err(Error::msg(reason)))
}
