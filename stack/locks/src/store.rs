//! Locks in a database: PostgreSQL, Redis, or anything else with compare-and-swap.
//!
#![doc = include_str!("store/guarantees.md")]

mod conformance;
#[cfg(any(feature = "postgres", feature = "redis", feature = "sqlx-postgres"))]
mod connection;
mod contents;
mod interface;
mod limits;
#[cfg(any(feature = "postgres", feature = "redis", feature = "sqlx-postgres"))]
mod max_ttl;
#[cfg(any(feature = "postgres", feature = "sqlx-postgres"))]
mod postgres;
mod queues;
#[cfg(feature = "redis")]
mod redis;
mod request;
mod routes;
mod shard;
mod shards;
mod split;

pub use conformance::conformance;
pub use interface::{LockStore, Stored, Subkeys};
#[cfg(any(feature = "postgres", feature = "sqlx-postgres"))]
pub use postgres::{Postgres, PostgresBuilder};
#[cfg(feature = "redis")]
pub use redis::{Redis, RedisBuilder};
