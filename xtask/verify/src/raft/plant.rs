//! The faults that can be planted to test the checkers.

use crate::registry;

use crate::raft::fault::Fault;

/// A planted fault: one of Raft, or one of the simulated driver.
pub type Plant = registry::Plant<Fault>;
