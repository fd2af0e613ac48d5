//! All tests of the crate, in one program.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "tests")]

mod adoption;
mod batching;
mod common;
mod compat;
mod fencing;
mod handover;
mod handover_reports;
mod latency;
mod log;
mod markers;
mod opening;
mod operating;
mod planned;
mod reports;
mod second_cluster;
mod secrets;
mod simulation;
mod slow_links;
mod slow_log;
mod speed_reports;
mod transfers;
