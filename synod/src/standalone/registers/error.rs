use std::io;
use std::net::SocketAddr;

use synod_membership::configuration::ConfigurationError;
use synod_redb::RedbError;
use synod_tcp::TcpError;
use synod_transport::store::StoreError;

use crate::base::error::debug_as_display;
use crate::services::registers::ChangeError;

/// Why a node can't start.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum RegistersError {
    /// An address can't be resolved.
    #[error("cannot use an address: {0}")]
    Address(#[from] io::Error),
    /// The list has no node with this number.
    #[error(
        "the list has no node with the number {0}; the first one is 1, and later nodes start with `join`"
    )]
    Number(u64),
    /// The number of a node that joins is zero or too high.
    #[error("a new node can't have the number {0}; take one that no node has had, up to 65535")]
    NewNumber(u64),
    /// This directory was used with another number.
    #[error("this directory belongs to node {0}")]
    OtherNode(u64),
    /// This node is no longer part of the cluster. Keep its directory until the other nodes work without it.
    #[error("this node was removed from its cluster")]
    Removed,
    /// The node stopped at once, for example because its disk failed. The reason is logged with `tracing`.
    #[error("the node stopped while it was starting")]
    Stopped,
    /// The list is empty, or has more than 64 nodes.
    #[error(transparent)]
    Nodes(#[from] ConfigurationError),
    /// Another node's list is different, so the two don't belong to the same cluster.
    #[error("another node was started with another list of nodes")]
    OtherList,
    /// This directory was used with a list of a different length.
    #[error(
        "this directory belongs to a cluster of {0} nodes, and the list has another length; if this node never took part, delete the directory"
    )]
    Length(usize),
    /// This node has lost its data, and with it what it has promised to the others. They refuse it, so
    /// [replace](crate::Registers::replace_node) it. Once a peer has said so, the directory remembers it, and every later start fails too.
    ///
    /// An intact node gets this error if a peer that knew it runs on the wrong data directory. The node then logs that peer's number, and
    /// starts again once the peer has stopped.
    #[error(
        "this node has lost its data (`registers.redb` or `identity`), and with it what it has promised to the others; replace it with a new node, unless it has logged that a peer runs on the wrong data directory"
    )]
    Lost,
    /// The directory can't be used. Another process may be using it.
    #[error(transparent)]
    Folder(#[from] StoreError),
    /// The registers can't be read.
    #[error(transparent)]
    Store(#[from] RedbError),
    /// The address can't be used.
    #[error(transparent)]
    Network(#[from] TcpError),
    /// The directory is a copy: the same node is running at this address, or was at an earlier start of this directory. The copy lacks what the
    /// original has promised since, so it never starts again.
    #[error(
        "this data directory is a copy: the same node was found running at {0}; to move a node, stop it first and then copy its directory"
    )]
    Copy(SocketAddr),
}

/// Why nodes weren't added or removed.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum NodesError {
    /// The change made no progress for five seconds (30 while a majority answers), or another change came first. No value is lost. Repeat the call, on any node. To give up
    /// instead, call [`cancel_node_change`](crate::Registers::cancel_node_change).
    #[error(
        "the change is unfinished; check that most of the old and most of the new nodes are running, and repeat it"
    )]
    Unfinished,
    /// The new node didn't answer for five seconds. Check its address, its number and its list of nodes. Nothing was done.
    #[error("cannot reach the new node: {0}")]
    Unreachable(String),
    /// The new node needs another number. Nothing was done.
    #[error("a new node needs a number from {0} to 65535, and there can be at most 64 nodes")]
    NewNumber(u64),
    /// The cluster has never had the node that should be removed. Nothing was done.
    #[error("there is no node {0}")]
    NoSuchNode(u64),
    /// No node would be left, or there would be too many. Nothing was done.
    #[error(transparent)]
    Nodes(#[from] ConfigurationError),
    /// The address can't be resolved. Nothing was done.
    #[error("cannot use the address: {0}")]
    Address(#[from] io::Error),
    /// The address isn't allowed. Nothing was done.
    #[error(transparent)]
    Network(#[from] TcpError),
    /// This node has stopped, isn't a member, or is busy with another change of the nodes.
    #[error(transparent)]
    Node(#[from] ChangeError),
}

debug_as_display!(RegistersError);
debug_as_display!(NodesError);
