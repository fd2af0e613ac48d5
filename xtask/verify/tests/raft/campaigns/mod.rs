//! Simulations and explorations of Raft: `cargo test -p synod-raft-check --test campaigns`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "tests")]

mod managed;
mod planted;
mod refine;
mod simulation;
mod small_cluster;
