//! Locks in a database: PostgreSQL, Redis, or anything else with compare-and-swap.
//!
#![doc = include_str!("store/guarantees.md")]

mod conformance;
#[cfg(any(feature = "postgres", feature = "redis"))]
mod connection;
mod contents;
mod interface;
#[cfg(feature = "postgres")]
mod postgres;
mod queues;
#[cfg(feature = "redis")]
mod redis;
mod shards;

pub use conformance::conformance;
pub use interface::{LockStore, Stored};
#[cfg(feature = "postgres")]
pub use postgres::Postgres;
#[cfg(feature = "redis")]
pub use redis::Redis;
