//! All tests of the booking service.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test's failure is a panic"
)]

mod cluster;
mod faults;
mod http;
mod load;
mod night;
#[path = "../../../xtask/kit/nodes/mod.rs"]
mod nodes;
#[expect(dead_code, reason = "the routes are tested in a process of their own")]
#[path = "../src/main.rs"]
mod program;
mod version_2;
