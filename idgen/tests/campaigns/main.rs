//! Long tests: `cargo xtask test -p synod-idgen --test campaigns`.
//!
//! Each kind of generator goes through 100 000 simulated restarts, with a store that can fail or crash at every operation, and
//! threads make millions of ids. Naive versions with a known flaw must fail these checks.
#![cfg(feature = "std")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    reason = "tests"
)]

#[allow(dead_code, reason = "the other tests use the rest")]
#[path = "../integration/restarts/clock.rs"]
mod clock;
#[allow(dead_code, reason = "the other tests use the rest")]
#[path = "../integration/restarts/disk.rs"]
mod disk;
mod keepers;
mod leases;
mod sequence_spec_states;
mod shared_nodes;
mod threads;
