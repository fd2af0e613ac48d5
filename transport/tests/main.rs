//! The tests are one program, so that they share compiled code.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "tests")]

mod cells;
mod chunks;
mod compat;
mod compat_api;
mod conformance_cell_store;
mod conformance_log_store;
mod conformance_net;
mod host;
mod quorum;
mod trace;
