//! What tests, checks and benchmarks share. It doesn't depend on `synod`, so the tests of every crate can use it.

#[cfg(feature = "browser")]
pub mod browser;
pub mod cluster;
pub mod http;
pub mod interleave;
pub mod load;
pub mod ports;
pub mod proc;
pub mod process;
#[cfg(test)]
#[cfg(all(target_os = "linux", feature = "tempfile"))]
mod tests;
pub mod wait;

pub use cluster::Cluster;
#[cfg(unix)]
pub use process::Signal;
pub use process::{Piped, Process, output};
pub use wait::{TIMEOUT, Wait, eventually, until};
#[cfg(feature = "tokio")]
pub use wait::{eventually_async, until_async};
