//! The crate `synod-membership`, and a node's decisions about its cluster. None of them does I/O.

#[cfg(feature = "raft")]
pub mod autopilot;
#[cfg(feature = "raft")]
pub mod placement;
#[cfg(feature = "raft")]
pub mod preference;
#[cfg(feature = "raft")]
pub mod redundancy;

pub use synod_membership::*;
