//! Compares each primitive with the crates that users would otherwise choose.
//!
//! Each `bench-*` program measures all implementations in turns, so that a disturbance affects all of them alike. It
//! prints one [`figure::Figure`] per line, as JSON. `cargo xtask bench` runs these programs and draws a [`table`] of
//! the results.
//!
//! Each primitive has a folder here, behind a feature of the same name. The modules `store` and `network` measure any
//! implementation of `LogStore` or `Transport`, including yours, and build no peers.

pub mod case;
#[cfg(feature = "clock")]
pub mod clock;
#[cfg(feature = "processes")]
pub mod cluster;
pub mod figure;
#[cfg(feature = "idgen")]
pub mod idgen;
#[cfg(feature = "lease")]
pub mod lease;
pub mod measure;
#[cfg(feature = "membership")]
pub mod membership;
#[cfg(feature = "network")]
pub mod network;
#[cfg(feature = "raft")]
pub mod raft;
#[cfg(feature = "store")]
pub mod store;
pub mod table;
#[cfg(feature = "wal")]
pub mod wal;
