//! Real nodes without sockets and files, for the unit tests of an application.
//!
//! ```
//! use synod::testing::Cluster;
//! # #[derive(Clone, Default, serde::Serialize, serde::Deserialize)] struct Counter(u64);
//! # impl synod::App for Counter { type Command = u64; type Reply = u64; fn apply(&mut self, add: u64, _: u64) -> u64 { self.0 += add; self.0 } }
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let mut cluster = Cluster::start(3, Counter::default).await?;
//! let client = cluster.remote().client::<Counter>();
//! client.call(&1).await?;
//!
//! let leader = cluster.leader().await;
//! cluster.crash(leader);
//! assert_eq!(client.call(&1).await?, 2);
//! cluster.restart(leader).await?;
//! # Ok(()) }
//! ```
//!
//! With `#[tokio::test(start_paused = true)]`, elections and leases take no real time.
//! The nodes' wall clock starts on 2025-01-01 and follows tokio's time.

mod cluster;

pub use crate::net::memory::MemoryNetwork;
pub use cluster::Cluster;
