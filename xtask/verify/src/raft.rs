//! The checks of `synod-raft`.
//!
//! A simulated cluster, with every invariant checked after every step:
//!
//! ```
//! let (outcome, _) = synod_verify::raft::simulate(7, 3, None);
//! assert_eq!(outcome.violation, None);
//! assert!(outcome.completed > 0);
//! ```
//!
//! [`small_cluster`] visits every state that a small cluster can reach, [`refine`] compares steps with the specification,
//! and [`script`] runs scenarios that are written as text. [`registry`] lists the planted faults that these checkers must
//! find.

pub mod churn;
pub mod coverage;
mod fault;
pub mod invariants;
pub mod leases;
pub mod managed;
mod node;
mod read_index;
pub mod refine;
pub mod registry;
pub mod repeats;
pub mod script;
pub(crate) mod setup;
mod simulation;
pub(crate) mod simulation_invariants;
pub mod small_cluster;
pub mod unreliable;

/// A copy of `synod-raft` with every planted fault, written by the build script. [`Fault::during`] activates one.
#[allow(warnings, missing_docs, clippy::all, clippy::restriction, reason = "the original is checked")]
pub mod planted {
    include!(concat!(env!("OUT_DIR"), "/raft.rs"));
}

pub use churn::CHURN;
pub use fault::Fault;
pub use managed::MANAGED;
pub use node::{LogState, Node, View, start};
pub use repeats::REPEATS;
pub use setup::{config, invariants};
pub use simulation::{factory, simulate, simulate_traced, simulate_unreliable};
