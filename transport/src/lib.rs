#![doc = include_str!("../README.md")]
//!
//! # Modules
//!
//! The central traits are [`machine::Machine`] for protocols, [`net::Transport`] for networks, [`store::LogStore`] for disks,
//! [`service::Service`] for applications and [`time::TimeSource`] for clocks. They share [`ids`], [`log`] and [`wire`]. A protocol asks
//! [`quorum`] who must agree, takes random numbers from [`rng`], shows its state to a [`trace`], and may be [`explorable`] by a model checker.
//!
//! [`host`], [`replication`], [`ceiling`] and [`cow_map`] each have a feature of their own.
#![cfg_attr(
    not(feature = "full"),
    allow(rustdoc::broken_intra_doc_links, reason = "the docs describe all features")
)]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(not(feature = "std"), no_std)]

#[cfg(feature = "host")]
pub mod host;
#[cfg(feature = "traits")]
pub mod net;
#[cfg(all(feature = "host", feature = "replication"))]
mod raw;
#[cfg(feature = "traits")]
pub mod store;
#[cfg(feature = "testing")]
pub mod testing;
#[cfg(feature = "traits")]
pub mod trace;

#[cfg(all(feature = "host", feature = "replication"))]
pub use raw::{OpenError, Output, RawNode};
#[cfg(feature = "ceiling")]
pub use synod_traits::ceiling;
#[cfg(feature = "cow-map")]
pub use synod_traits::cow_map;
#[cfg(feature = "replication")]
pub use synod_traits::replication;
pub use synod_traits::time;
#[cfg(feature = "traits")]
pub use synod_traits::{explorable, identity, ids, log, machine, quorum, rng, service, wire};
