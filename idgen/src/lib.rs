#![doc = include_str!("../README.md")]
//! ## Modules
//!
//! Each module starts with the problem it solves, followed by its algorithm and its sources.
//!
//! | 64-bit ids | |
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
//! | [`uuid`] | UUID versions 1 to 8 (RFC 9562) |
//! | [`ulid`] | ULID: 26 characters, sorted by millisecond |
//! | [`ksuid`] | KSUID: 27 characters, sorted by second |
//! | [`random`] | unpredictable random bits, which differ after a fork |
//! | [`codec`] | numbers as text that sorts |
#![cfg_attr(not(feature = "std"), no_std)]

extern crate alloc;

#[cfg(feature = "serde")]
mod binary;
mod bits;
pub mod codec;
pub mod generator;
#[cfg(feature = "std")]
pub mod keeper;
pub mod ksuid;
pub mod layout;
#[cfg(feature = "std")]
pub mod machine;
mod monotonic;
pub mod node;
mod process;
pub mod random;
pub mod sequence;
mod sync;
pub mod ulid;
pub mod uuid;
pub mod wall;
