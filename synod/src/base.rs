//! What all layers share: errors, options, the messages on the wire, the names of metrics, clocks, retries and the operating system.
//!
//! Locks that are stored in a database, without the feature `raft`, use only the clocks and the retries.

pub(crate) mod clock;
pub(crate) mod environment;
#[cfg(feature = "raft")]
pub(crate) mod error;
#[cfg(feature = "raft")]
pub(crate) mod limits;
#[cfg(feature = "raft")]
pub(crate) mod message;
#[cfg(feature = "raft")]
pub(crate) mod metrics;
#[cfg(feature = "raft")]
pub(crate) mod options;
#[cfg(feature = "raft")]
pub(crate) mod os;
#[cfg(feature = "raft")]
pub(crate) mod protocol;
#[cfg(feature = "raft")]
pub(crate) mod quorum;
pub(crate) mod retry;
#[cfg(feature = "raft")]
pub(crate) mod ticks;
