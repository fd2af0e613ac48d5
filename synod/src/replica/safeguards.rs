//! Keeps a node from serving with lost or copied data, and lets an empty node find its cluster.

pub(crate) mod beacon;
pub(super) mod checkpoint;
pub(crate) mod introduction;
pub(crate) mod peers;
pub(crate) mod repair;
