//! Long tests: `cargo test -p synod-idgen --test campaigns`.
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

mod restarts;
mod threads;
