pub(crate) mod groups;

use std::fmt::Display;
use std::net::SocketAddr;
use std::path::PathBuf;

use synod_membership::configuration::{ChangeError, ConfigurationError};
use synod_raft::RestoreError;
use synod_tcp::TcpError;
use synod_transport::ids::NodeId;
use synod_transport::store::StoreError;
use synod_wal::WalError;

/// Why a node could not start, or its directory could not be used. Each variant has another remedy.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The directory or a file in it can't be used. Another process may be using it, or it is damaged.
    #[error(transparent)]
    Files(#[from] WalError),
    /// Reading or writing failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// An option, an address or the clock is wrong, or the call doesn't fit the directory. The text says what to correct.
    #[error("{0}")]
    Invalid(String),
    /// The node has lost data that it needs in order to vote. Nothing was changed.
    #[error(transparent)]
    Lost(#[from] Loss),
    /// The directory doesn't contain a node, although it should.
    #[error(
        "{0} contains no node; if it should, check the path and mount its volume. A new node needs `bootstrap`, or a cluster to join. If this node has lost its disk, let it join as a new one and replace the old member"
    )]
    Missing(PathBuf),
    /// The cluster doesn't accept this node.
    #[error("the cluster doesn't accept this node: {0}")]
    Refused(String),
    /// A restore into this data directory has failed or was interrupted, or a recovery has found it empty. Nothing was changed.
    #[error(
        "a restore or recovery in the data directory has failed or was interrupted; repeat it, or empty the directory; if it has your \
         own files, move them away first, or delete only `synod-restore-failed` to start without the restore"
    )]
    RestoreUnfinished,
    /// The node can't listen at its address, or the address needs TLS.
    #[error(transparent)]
    Network(#[from] TcpError),
    /// The service can't be restored from the latest snapshot, or the node stopped for another reason while it started.
    #[error("{0}")]
    Failed(String),
    /// This data directory is a copy: the same node is running at this address, or was at an earlier start of the copy. The copy lacks what the
    /// original has promised since, so it never starts again.
    #[error(
        "this data directory is a copy: the same node was found running at {0}; to move a node, stop it first and then copy its directory"
    )]
    Copy(SocketAddr),
    /// The peer with this `host:port` runs another cluster, which takes precedence by the rule for two clusters in `docs/backups.md`. For
    /// example, a backup was restored on several hosts, or on the host of another member. This node's data is unchanged.
    #[error(
        "this node would serve a second cluster, because its peer {0} belongs to another cluster. First save a \
         copy of this node's data directory, which may have writes that the other cluster lacks. To join that \
         cluster, start this node with an empty directory and that cluster's `bootstrap`. \
         To keep this node's data instead, stop the nodes of that \
         cluster, move their data directories away, give them this node's `bootstrap`, and start all nodes. \
         To run a single node beside that cluster, give it another `cluster_name`, and \
         take that cluster's nodes out of `bootstrap`"
    )]
    OtherCluster(String),
    /// The application's database can't be opened, belongs to another cluster or replica, or is ahead of the log. The text names the cause and
    /// the remedy. The database is unchanged.
    #[error("{0}")]
    Database(String),
    /// A step of the start has failed, for a cause that no other variant describes. The message ends with what to do next.
    #[error("cannot {action}: {source}; {remedy}")]
    #[non_exhaustive]
    Step {
        /// What the node tried to do.
        action: &'static str,
        /// The cause.
        source: Box<dyn std::error::Error + Send + Sync>,
        /// What to do next.
        remedy: &'static str,
    },
}

/// What a node has lost. The remedy is to replace the member, or to recover the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Loss {
    /// The identity is gone, but the log or the snapshot isn't.
    #[error(
        "the directory `identity` or its file `node.state` is missing from the data directory, so it is unknown which node this is; restore it, or replace the member"
    )]
    Identity,
    /// The snapshot that the log continues from is missing or too old.
    #[error(
        "the file `snapshot/snapshot` is missing or too old, so this node has lost data; replace the member with a new one"
    )]
    Snapshot,
    /// The log is gone, and with it what this node has promised to the others. It must not continue under its old id.
    #[error(
        "the log is missing from the directory `log`, so this node has lost data or was started with another log store; replace the member with a new one, or recover the cluster"
    )]
    Log,
    /// An earlier run found that this directory is older than what the node has acknowledged, for example because it was restored from a
    /// backup. The node's vote could make the cluster lose writes. If no majority is left, use [`DataDirectory::recover`](crate::DataDirectory::recover).
    #[error(
        "this node has lost entries that it had acknowledged, perhaps because its data directory is a restored backup, or a copy of it was started; if no majority is left, keep all directories and recover the cluster; otherwise let it join with an empty directory to replace this member"
    )]
    Entries,
}

impl From<RestoreError> for StartError {
    fn from(error: RestoreError) -> Self {
        let why = format!("cannot continue from the log: {error}");
        if error == RestoreError::LostEntries { StoreError::Damaged(why).into() } else { Self::Failed(why) }
    }
}

impl StartError {
    pub(crate) fn option(why: &str) -> Self {
        Self::Invalid(format!("invalid options: {why}"))
    }

    pub(crate) fn invalid(why: impl Display) -> Self {
        Self::Invalid(why.to_string())
    }

    pub(crate) fn unspecified(address: SocketAddr) -> Self {
        Self::Invalid(format!(
            "others can't connect to {address}; advertise a name or an address of this host"
        ))
    }

    pub(crate) fn new_directory() -> Self {
        Self::invalid("the data directory is new; bootstrap a cluster or join one first")
    }

    pub(crate) fn no_random_numbers<E>(_: E) -> Self {
        Self::Failed("the system has no random numbers".to_owned())
    }

    /// A store from `NodeBuilder::log_store` or `snapshot_store` can't be opened.
    pub(crate) fn unopened(source: Box<dyn std::error::Error + Send + Sync>) -> Self {
        Self::Step {
            action: "open a store",
            source,
            remedy: "check the store and its settings, and try again",
        }
    }

    /// Returns a function for `map_err` that keeps its argument as the source of a [`Self::Step`].
    pub(crate) fn step<E>(action: &'static str, remedy: &'static str) -> impl Fn(E) -> Self + Copy
    where
        E: std::error::Error + Send + Sync + 'static,
    {
        move |error| Self::Step { action, source: Box::new(error), remedy }
    }

    /// Like [`Self::step`], for an operation on the files of the data directory.
    pub(crate) fn files(action: &'static str) -> impl Fn(std::io::Error) -> Self + Copy {
        Self::step(action, "check the free space and the permissions of the data directory, and try again")
    }

    /// The members of a new, restored or recovered cluster don't form a valid configuration.
    pub(crate) fn invalid_members(error: ConfigurationError) -> Self {
        Self::step(
            "create the cluster's first configuration",
            "check the addresses of this node and its peers",
        )(error)
    }
}

/// Lets `Debug` show the message, because `main` prints an error in that way if it returns one.
macro_rules! debug_as_display {
    ($error:ty) => {
        impl std::fmt::Debug for $error {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(self, f)
            }
        }
    };
}
pub(crate) use debug_as_display;

debug_as_display!(StartError);

/// Why a change of the members or the leader didn't complete. Part of it may have taken effect. All these operations describe a goal, so you
/// can always repeat them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OperationError {
    /// Only the leader can run this operation. The leader may have changed during the operation.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
    /// The change isn't safe, or not yet; see [`OperationError::is_temporary`].
    #[error(transparent)]
    Refused(#[from] ChangeError),
    /// This node was removed from the cluster, or has lost its disk. To return, it needs an empty directory, and gets a new id.
    #[error(
        "node {0} was removed from the cluster; to return, it must join as a new node with an empty directory, and with a \
         current member in `bootstrap`"
    )]
    Removed(NodeId),
    /// A node was asked to replace itself.
    #[error("node {0} can't take its own place")]
    Itself(NodeId),
    /// Another change or a transfer is in progress, or the next leader hasn't taken over in time. Try again soon.
    #[error("the leader is busy with another change, or the next leader does not answer")]
    Busy,
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
    /// [Groups](crate::groups) would lose their quorum or their last good copy. The text names them.
    #[error("{0}; start or repair the other nodes, delete these groups, or force the removal")]
    Needed(String),
    /// The new quorum would depend on a node that can't store entries. The text says why.
    #[error("the new quorum would need node {0}, where {1}")]
    Unhealthy(NodeId, String),
    /// The target of a transfer can't store entries or apply commands, while the leader can. The text says why.
    #[error("node {0} can't lead, because {1}")]
    CannotLead(NodeId, String),
    /// The only member has settings that create a cluster whenever its data directory is empty, so the cluster must not grow.
    #[error(
        "the cluster's only member would create a second cluster after losing its data, so it admits no other; first restart \
         it with all voters in `bootstrap`, or with `join_only`, or with `Start::Existing` instead of `Start::Bootstrap`"
    )]
    LoneFounder,
}

impl OperationError {
    /// Whether the same operation can succeed a little later.
    pub fn is_temporary(&self) -> bool {
        use ChangeError::{
            DeadVoterStays, InProgress, JointNotCommitted, NewLeader, NoLiveQuorum, NotAMember, NotCaughtUp,
            Stale, StillJoint,
        };
        match self {
            Self::Busy | Self::NotLeader { .. } => true,
            Self::Refused(reason) => matches!(
                reason,
                NewLeader
                    | InProgress { .. }
                    | JointNotCommitted { .. }
                    | NoLiveQuorum
                    | NotAMember(_)
                    | NotCaughtUp(_)
                    | DeadVoterStays(_)
                    | Stale { .. }
                    | StillJoint
            ),
            Self::Removed(_)
            | Self::Itself(_)
            | Self::Stopped
            | Self::Needed(_)
            | Self::Unhealthy(..)
            | Self::CannotLead(..)
            | Self::LoneFounder => false,
        }
    }
}
