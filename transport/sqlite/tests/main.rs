//! All tests of `synod-sqlite`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod cluster;
mod determinism;
mod errors;
mod migrations;
mod reads;
mod snapshots;
mod support;
