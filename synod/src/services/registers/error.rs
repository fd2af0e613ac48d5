use crate::base::error::debug_as_display;

/// Why a register wasn't changed or read.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// No majority answered in time, or another node changed the register at the same time. Your change may have taken effect, or may still do so: read the
    /// register before you repeat it.
    #[error("the outcome is unknown, because another node was faster or too few nodes have answered")]
    Unknown,
    /// More than a thousand changes are waiting on this node. Nothing was done.
    #[error("too many changes are waiting")]
    Busy,
    /// The key and the value are too long. Nothing was done.
    #[error("a key and its value can have at most {0} bytes")]
    TooLarge(usize),
    /// This node hasn't been added yet, or it was removed. Nothing was done.
    #[error("this node isn't part of the cluster: it hasn't been added yet, or it was removed")]
    NotMember,
    /// The node has stopped.
    #[error("this node has stopped")]
    Stopped,
    /// No node could do it in time, or the cluster has no registers because it runs an older version or needs
    /// [`Admin::migrate`](crate::Admin::migrate). The cause is logged. Nothing was done.
    #[error("no node could serve the request in time, or the cluster has an older format or version")]
    Unavailable,
    /// The client's credentials are missing or invalid, or their role doesn't allow it. The cause is logged. Nothing was done.
    #[error("the cluster doesn't accept these credentials, or their role doesn't allow this")]
    Denied,
    /// The disk is full. Nothing was done, and changes work again as soon as there is space. In an application's log, no quorum has room, and
    /// deleting still works. On a node of `Registers`, other nodes may have room, and a read fails only if it has to write because the nodes disagree.
    #[error("the disk is full")]
    DiskFull,
}

debug_as_display!(ChangeError);
