//! Generates load and measures it. Concurrent callers need the feature `tokio`.

#[cfg(feature = "tokio")]
mod round;
mod sample;

#[cfg(feature = "tokio")]
pub use round::{Caller, Round};
pub use sample::{Sample, percentile};
