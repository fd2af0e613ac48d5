//! Errors in a script.

use std::io;

use synod_transport::host::HostError;

/// A script could not run, or its trace could not be written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ScriptError {
    /// A command failed. Nothing was written. Except for [`Problem::Host`], this is a mistake in the script.
    #[error("line {line}: {problem}")]
    Command {
        /// The line of the command. The first line is 1.
        line: usize,
        /// The reason.
        #[source]
        problem: Problem,
    },
    /// The writer failed. It may have written a part of the trace.
    #[error("the trace could not be written: {0}")]
    Write(#[from] io::Error),
}

/// Why a command failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// There is no such command.
    #[error("unknown command {0:?}")]
    Unknown(String),
    /// This should be a number.
    #[error("{0:?} is not a number, or it is too large")]
    Number(String),
    /// This should be a link.
    #[error("{0:?} is not a link like 1->2")]
    Link(String),
    /// The script has already started the nodes.
    #[error("the nodes have already been started")]
    Again,
    /// There is no such node.
    #[error("there is no node {0}")]
    Nobody(u64),
    /// The node is up.
    #[error("node {0} is up")]
    Up(u64),
    /// The node is down.
    #[error("node {0} is down")]
    Down(u64),
    /// The node is paused.
    #[error("node {0} is paused")]
    Paused(u64),
    /// The node is not paused.
    #[error("node {0} is not paused")]
    NotPaused(u64),
    /// The node has already done something. Only a new node can get another disk.
    #[error("node {0} is not new, so its disk cannot be replaced")]
    NotFresh(u64),
    /// The node has fewer unsynced writes than the command needs.
    #[error("node {node} has {unsynced} unsynced writes")]
    Unsynced {
        /// The node.
        node: u64,
        /// How many it has.
        unsynced: usize,
    },
    /// A node that has applied nothing can't take a snapshot.
    #[error("node {0} has applied nothing")]
    NothingApplied(u64),
    /// The nodes keep sending messages although no time passes.
    #[error("the nodes never stop sending messages")]
    Endless,
    /// The node could not start from its disk.
    #[error("node {node} cannot start: {error}")]
    Start {
        /// The node.
        node: u64,
        /// The reason.
        error: String,
    },
    /// The node stopped for good. This is a bug in the protocol or in the script runner.
    #[error("node {node}: {error}")]
    Host {
        /// The node.
        node: u64,
        /// The reason.
        error: HostError,
    },
}
