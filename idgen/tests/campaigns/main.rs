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

#[path = "../../../xtask/kit/nodes/failing_store.rs"]
mod disk;
#[path = "../integration/fakes.rs"]
mod fakes;
mod keepers;
mod leases;
mod sequence_spec_states;
#[path = "../../../clock/tests/shared.rs"]
mod shared;
mod shared_nodes;
mod threads;
