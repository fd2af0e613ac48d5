//! The options of a node. Who belongs to the cluster isn't one of them: the cluster itself stores that.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use synod::Protocol;

pub use crate::migration::flags::OldSettings;

/// One node of a replicated key-value service.
#[derive(Clone, Debug, Parser)]
#[command(name = "synod-kv", version)]
pub struct Flags {
    /// What to do.
    #[command(subcommand)]
    pub task: Task,
}

/// How a node starts.
#[derive(Clone, Debug, Subcommand)]
pub enum Task {
    /// Start a cluster of one node, or start it again. No other node can join it.
    Bootstrap(Config),
    /// Start the first node of a new cluster, which others can join. This works once; start the node again with `run`.
    Create(Config),
    /// Start a node and add it to a cluster, or start it again.
    Join {
        /// Some nodes of the cluster, such as 127.0.0.1:7001.
        #[arg(required = true, value_name = "ADDRESS")]
        nodes: Vec<String>,
        /// The node's options.
        #[command(flatten)]
        config: Config,
    },
    /// Start a node again. Fails if its data is gone. Use this in scripts that run at every boot.
    Run(Config),
    /// Turn the data of a stopped node into a new cluster with a single node, after a majority was lost for good or from a backup.
    Recover(Config),
    /// Print the last entry in the data of a stopped node. To recover, use the node with the highest term, and among these the one
    /// with the highest index.
    Inspect(Config),
    /// Migrate the data of a stopped node of release 1. Then start the node with `run`.
    Migrate(OldSettings),
}

/// The options of one node.
#[derive(Clone, Debug, Args)]
pub struct Config {
    /// The directory for the data of this node.
    #[arg(long, value_name = "DIRECTORY")]
    pub data: PathBuf,
    /// The address for other nodes and for `synod-kv-client`.
    #[arg(long, default_value = "127.0.0.1:7001")]
    pub address: SocketAddr,
    /// The address for HTTP.
    #[arg(long, default_value = "127.0.0.1:8001")]
    pub http: SocketAddr,
    /// How the nodes agree: raft or paxos. Use the same on all nodes.
    #[arg(long, default_value_t)]
    pub protocol: Protocol,
    /// The shortest time without a leader before an election, in milliseconds.
    #[arg(long, value_name = "NUMBER", default_value_t = 1000)]
    pub election_timeout_ms: u64,
    /// The time between heartbeats of a leader, in milliseconds.
    #[arg(long, value_name = "NUMBER", default_value_t = 100)]
    pub heartbeat_interval_ms: u64,
    /// Answer reads from a lease, without asking other nodes. No clock may be off by more than this many parts per million. Use the same
    /// number on all nodes.
    #[arg(long, value_name = "NUMBER")]
    pub lease_drift_ppm: Option<u32>,
    /// Allow unencrypted and unauthenticated traffic to other hosts. `serve` has TLS.
    #[arg(long)]
    pub allow_plaintext: bool,
    /// Record every step of the node in this file.
    #[arg(long, value_name = "FILE")]
    pub trace: Option<PathBuf>,
    /// Stop when the process that started this one ends.
    #[arg(long, hide = true)]
    pub exit_with_parent: bool,
}
