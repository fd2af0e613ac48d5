//! Thousands of named consensus groups on the same nodes, each with its own application, replicas and leader.
//!
//! Give all nodes the same [kinds](crate::NodeBuilder::group_kind) of applications. [`Groups`] then creates, opens, lists and deletes groups, and the
//! cluster places them. [`GroupOptions`] has a node's zone and limits. `docs/groups.md` has an example, and explains failures and limits.

pub(crate) mod catalog;
mod client;
pub(crate) mod error;
pub(crate) mod info;
pub(crate) mod message;
pub(crate) mod mirror;
mod options;
mod routing;
pub(crate) mod steps;

pub use client::Groups;
pub use error::GroupError;
pub use info::{GroupInfo, NodeInfo, ReplicaInfo, ReplicaState};
pub use message::GroupSpec;
pub use options::GroupOptions;
