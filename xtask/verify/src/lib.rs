//! The checkers of the protocols: simulations, explorations, planted faults, and comparisons with the specifications.
//!
//! [`raft`], [`paxos`], [`lease`] and [`membership`] each have a copy of their crate with planted faults. They share the other modules.

pub mod coverage;
pub mod lease;
#[path = "../../kit/nodes/machines.rs"]
mod machines;
pub mod membership;
pub mod paxos;
pub mod raft;
pub mod refine;
pub mod script;
mod under_test;

pub use under_test::UnderTest;
