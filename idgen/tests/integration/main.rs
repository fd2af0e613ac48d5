//! Tests of the public interface. They are a single program, since linking many small ones takes a long time.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    reason = "tests"
)]

mod codec;
mod defaults;
mod generator;
mod layouts;
mod no_std;
mod one_liners;
#[cfg(feature = "serde")]
mod serialize;

#[cfg(feature = "std")]
mod examples;
#[cfg(feature = "std")]
mod ids_command;
#[cfg(feature = "std")]
mod ksuid;
#[cfg(all(feature = "std", unix))]
mod machine_lock;
#[cfg(feature = "std")]
mod restarts;
#[cfg(feature = "std")]
mod support;
#[cfg(feature = "std")]
mod traits;
#[cfg(feature = "std")]
mod ulid;
#[cfg(feature = "std")]
mod uuid;
#[cfg(feature = "std")]
mod v7_and_ulid;
