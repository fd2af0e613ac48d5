//! The faults that can be planted to test the checkers.

use synod_check::registry;

use crate::fault::Fault;

/// A planted fault: one of Raft, or one of the simulated driver.
pub type Plant = registry::Plant<Fault>;
