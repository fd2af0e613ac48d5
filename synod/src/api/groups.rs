//! Thousands of named consensus groups on the same nodes, each with its own application, replicas and leader.
//!
//! Give all nodes the same [kinds](crate::NodeBuilder::group_kind) of applications. [`Groups`] then creates, opens, lists and deletes groups, and the
//! cluster places them. [`GroupOptions`] has a node's zone and limits. `docs/groups.md` has an example, and explains failures and limits.
//!
//! - **A new kind** needs a rolling restart. Creating a group of that kind waits until all running nodes have the kind. From then on, a node
//!   that starts without the kind stops.
//! - **Removing a running node** first drains it, and fails at the timeout if no other node can take its replicas. [`Groups::undrain`] cancels
//!   the drain. Removing a node that is down is refused if a group needs it for a quorum or for its last good copy. [`Groups::nodes`] has the ids.
//! - **Backups** from [`Admin::backup`](crate::Admin::backup) include all groups, and [`NodeBuilder::restore`](crate::NodeBuilder::restore) restores them.
//! - **The shared log** preallocates a segment of up to 64 MiB, besides that of the default group.

pub use crate::base::error::groups::GroupError;
pub use crate::base::message::catalog::GroupSpec;
pub use crate::base::options::groups::GroupOptions;
pub use crate::services::groups::client::Groups;
pub use crate::services::groups::info::{GroupInfo, NodeInfo, ReplicaInfo, ReplicaState};
pub use crate::services::redundancy::survey::{GroupAtRisk, Redundancy};
