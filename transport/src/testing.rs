//! Conformance suites for your own services, networks and stores. Each takes one line in a test.

pub mod cell_store;
pub mod log_store;
pub mod net;
pub mod service;
pub mod snapshot_store;
pub mod state_store;
mod support;
