#![doc = include_str!("../README.md")]
//!
//! # Modules
//!
//! Start with [`ids`], [`time`] and [`log`]. A protocol implements [`machine`] and asks [`quorum`] who must agree; [`rng`]
//! gives it reproducible random numbers, and [`explorable`] lets a model checker visit all its states. [`net`] and [`store`]
//! are the traits for networks and disks, and [`wire`] encodes messages. [`host`] connects a protocol to them, and [`trace`]
//! records what happens. An application is a [`service`], and [`cow_map`] freezes its state quickly.
//! [`replication`] is for protocols that replicate a log.
//! [`ceiling`] keeps ids and timestamps from repeating after a restart.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(not(feature = "std"), no_std)]

extern crate alloc;

#[cfg(feature = "full")]
pub mod ceiling;
mod compat;
#[cfg(feature = "full")]
pub mod cow_map;
#[cfg(feature = "full")]
pub mod explorable;
#[cfg(feature = "full")]
pub mod host;
#[cfg(feature = "full")]
pub mod ids;
#[cfg(feature = "full")]
pub mod log;
#[cfg(feature = "full")]
pub mod machine;
#[cfg(feature = "full")]
pub mod net;
#[cfg(feature = "full")]
pub mod quorum;
#[cfg(feature = "full")]
pub mod replication;
#[cfg(feature = "full")]
pub mod rng;
#[cfg(feature = "full")]
pub mod service;
#[cfg(feature = "full")]
pub mod store;
#[cfg(feature = "testing")]
pub mod testing;
pub mod time;
#[cfg(feature = "full")]
pub mod trace;
#[cfg(feature = "full")]
pub mod wire;

#[cfg(feature = "full")]
#[doc(hidden)]
#[allow(deprecated, reason = "still exported")]
pub use compat::explore;
