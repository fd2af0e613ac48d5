#![doc = include_str!("../README.md")]
//! ## Modules
//!
//! Each module starts with the problem it solves, followed by its algorithm and its sources.
//!
//! | 64-bit ids (feature `generators`) | |
//! |---|---|
//! | [`layout`](mod@layout) | what the bits of an id mean: Twitter, Discord, Instagram, Sonyflake, TSID, Mastodon, or your own |
//! | [`node`] | the number of the generator that makes an id |
//! | [`generator`] | makes ids |
//! | [`wall`] | where generators read the time |
//! | `keeper` | prevents repeated ids after a restart |
//! | `machine` | gives every process its own node: by name, by lock file, or by lease |
//! | [`sequence`] | auto-increment: consecutive numbers from reserved blocks |
//!
//! | longer ids | |
//! |---|---|
//! | [`uuid`](mod@uuid) | UUID versions 1 to 8 (RFC 9562) |
//! | [`ulid`] | ULID: 26 characters, sorted by millisecond |
//! | [`ksuid`] | KSUID: 27 characters, sorted by second |
//! | [`random`] | unpredictable random bits, which differ between copies of a process |
//! | [`codec`] | numbers as text that sorts |
#![cfg_attr(not(feature = "std"), no_std)]
// The docs describe all features, so some links have no target if a feature is off.
#![cfg_attr(not(feature = "durable"), allow(rustdoc::broken_intra_doc_links))]

extern crate alloc;

// `generators` needs it only together with `std`, which Cargo's features can't express.
#[cfg(feature = "std")]
use forkguard as _;

#[cfg(feature = "serde")]
mod binary;
mod bits;
pub mod codec;
#[cfg(any(feature = "sqlx", feature = "rusqlite"))]
mod columns;
#[cfg(feature = "generators")]
mod counting;
#[cfg(feature = "generators")]
pub mod generator;
#[cfg(feature = "durable")]
pub mod keeper;
pub mod ksuid;
#[cfg(feature = "generators")]
pub mod layout;
#[cfg(feature = "generators")]
pub mod machine;
#[cfg(any(feature = "std", feature = "generators"))]
mod monotonic;
#[cfg(feature = "generators")]
pub mod node;
#[cfg(all(feature = "std", target_family = "wasm", target_os = "unknown"))]
mod platform;
#[cfg(any(feature = "fast-rng", feature = "generators"))]
mod process;
pub mod random;
#[cfg(feature = "generators")]
mod registry;
#[cfg(feature = "schemars")]
mod schema;
#[cfg(feature = "generators")]
pub mod sequence;
#[cfg(all(feature = "std", not(synod_loom)))]
mod shared;
#[cfg(all(feature = "std", feature = "generators"))]
mod snowflake;
mod sync;
pub mod ulid;
pub mod uuid;
#[cfg(feature = "generators")]
pub mod wall;

#[cfg(feature = "durable")]
pub use crate::sequence::AutoIncrement;
#[cfg(all(feature = "std", feature = "generators"))]
pub use crate::snowflake::{Snowflake, SnowflakeId};
#[cfg(feature = "generators")]
pub use crate::{generator::Generator, layout::Id, node::NodeId};
pub use crate::{ksuid::Ksuid, ulid::Ulid, uuid::Uuid};
#[cfg(feature = "durable")]
pub use keeper::Durable;
