//! What all layers share: errors, options, the messages on the wire, the names of metrics, clocks, retries and the operating system.

pub(crate) mod environment;
pub(crate) mod error;
pub(crate) mod limits;
pub(crate) mod message;
pub(crate) mod metrics;
pub(crate) mod options;
pub(crate) mod os;
pub(crate) mod protocol;
pub(crate) mod quorum;
pub(crate) mod retry;
pub(crate) mod ticks;
