//! What a raw node returns.

use bytes::Bytes;

use crate::host::HostError;
use crate::ids::Tag;
use crate::machine::Refusal;
use crate::quorum::QuorumError;
use crate::replication::RestoreError;

/// What the owner of a [`RawNode`](super::RawNode) must do, or may want to know. `N` is what only its protocol reports.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Output<N> {
    /// Send a frame. It may be lost, repeated or overtaken.
    Send {
        /// The receiver's id.
        to: u64,
        /// For its [`receive`](super::RawNode::receive).
        frame: Bytes,
    },
    /// Apply a committed command. All nodes get the same ones in the same order.
    Apply {
        /// Its place in the log. After a restart, a state on disk skips the indexes that it has.
        index: u64,
        /// What was proposed.
        command: Bytes,
        /// The tag from [`propose`](super::RawNode::propose), on the node that has proposed it.
        proposal: Option<Tag>,
    },
    /// Your state now has all commands that were committed before this [`read`](super::RawNode::read) began.
    Read(Tag),
    /// A request has failed. After [`Refusal::Unknown`], a command may still be applied.
    Refused {
        /// The request.
        tag: Tag,
        /// Why.
        reason: Refusal,
    },
    /// The term, the known leader or this node's role has changed.
    Leader {
        /// The current term.
        term: u64,
        /// The leader's id, if this node knows it.
        leader: Option<u64>,
    },
    /// The protocol reports something of its own, such as a member that has failed.
    News {
        /// The [`command`](super::RawNode::command) that this answers, if any.
        answers: Option<Tag>,
        /// What has happened.
        news: N,
    },
    /// A frame was unreadable, or came from another cluster. Log it; the node goes on.
    Dropped(HostError),
}

/// Why a [`RawNode`](super::RawNode) can't start. The store is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The caller's list of members is invalid.
    #[error(transparent)]
    Members(#[from] QuorumError),
    /// The protocol refuses the id or the store.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// Another driver has replaced the beginning of the log by a snapshot.
    #[error(
        "the log was purged through entry {through}, and a raw node reads no snapshots; use the driver that wrote it"
    )]
    Purged {
        /// The last purged entry.
        through: u64,
    },
}
