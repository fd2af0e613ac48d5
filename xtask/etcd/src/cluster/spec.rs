//! What kind of cluster to start.

use std::path::PathBuf;

/// The program that the nodes run.
#[derive(Clone, Debug)]
pub enum Server {
    /// etcd 3.5.
    Etcd,
    /// synod-etcd.
    Synod {
        /// A debug, release or planted build.
        program: PathBuf,
        /// Its consensus protocol.
        protocol: Protocol,
    },
}

/// A consensus protocol of synod-etcd.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Protocol {
    /// Raft.
    Raft,
    /// Multi-Paxos.
    Paxos,
}

/// What to start.
#[derive(Clone, Debug)]
pub struct Spec {
    /// The program.
    pub server: Server,
    /// The number of nodes.
    pub nodes: usize,
    /// Nodes are called this, followed by a hyphen and their number.
    pub name_prefix: &'static str,
    /// Gives each node a network namespace, which partitions need. Otherwise all are on free ports of loopback.
    pub namespaces: bool,
    /// Uses TLS between peers and for clients, and requires client certificates.
    pub tls: bool,
    /// Further arguments of each node.
    pub flags: Vec<String>,
    /// Further environment variables of each node.
    pub variables: Vec<(String, String)>,
}

impl Spec {
    /// Nodes on loopback, without TLS.
    pub fn new(server: Server, nodes: usize) -> Self {
        Self {
            server,
            nodes,
            name_prefix: "node",
            namespaces: false,
            tls: false,
            flags: Vec::new(),
            variables: Vec::new(),
        }
    }
}
