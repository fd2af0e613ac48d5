//! Visits every state that a small cluster of real Raft nodes can reach.
//!
//! Simulations try only some executions. Here, a small cluster goes through all of them: messages are lost, repeated or
//! reordered, nodes time out and crash at any moment. [`Setup`] limits the size of the cluster and may plant a fault.
//! [`explore`] checks [`Figure3`] in every state. [`setup_for`] returns a setup that is large enough to find a planted fault.
//!
//! ```
//! use synod_verify::raft::small_cluster::{Setup, explore};
//!
//! let found = explore(&Setup::tiny(), 1, |_| {})?;
//! assert!(found.report.holds());
//! assert_eq!(found.report.states, 6879);
//! # Ok::<(), anyhow::Error>(())
//! ```

mod exploration;
mod faults;
mod figure3;
mod members;
mod setup;

pub use exploration::{Cluster, Explored, cluster, explore};
pub use faults::setup_for;
pub use figure3::{Facts, Figure3, Past};
pub use members::{bounds as member_bounds, explore_members};
pub use setup::Setup;
