#![doc = include_str!("../README.md")]
#![cfg_attr(
    not(all(feature = "ceiling", feature = "cow-map", feature = "replication", feature = "system")),
    allow(rustdoc::broken_intra_doc_links, reason = "the docs describe all features")
)]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(not(feature = "std"), no_std)]

extern crate alloc;

// Only the types of other features use it.
#[cfg(feature = "serde")]
use serde as _;

#[cfg(feature = "ceiling")]
pub mod ceiling;
#[cfg(feature = "cow-map")]
pub mod cow_map;
#[cfg(feature = "traits")]
pub mod explorable;
pub mod format;
#[cfg(feature = "traits")]
pub mod identity;
#[cfg(feature = "traits")]
pub mod ids;
#[cfg(feature = "traits")]
pub mod log;
#[cfg(feature = "traits")]
pub mod machine;
#[cfg(feature = "traits")]
pub mod net;
#[cfg(feature = "traits")]
pub mod quorum;
#[cfg(feature = "replication")]
pub mod replication;
#[cfg(feature = "traits")]
pub mod rng;
#[cfg(feature = "traits")]
pub mod service;
#[cfg(feature = "traits")]
pub mod store;
pub mod time;
#[cfg(feature = "traits")]
pub mod trace;
#[cfg(feature = "traits")]
pub mod wire;
