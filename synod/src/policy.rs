//! The decisions of a node about its cluster, without I/O.

pub mod autopilot;
pub mod placement;
pub mod preference;
pub mod redundancy;
