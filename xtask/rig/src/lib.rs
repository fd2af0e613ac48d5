//! The tasks that run real processes, and what they share.

#[cfg(feature = "hosts")]
mod credentials;
pub mod demo;
#[cfg(feature = "hosts")]
pub mod deploy;
mod history;
#[cfg(feature = "hosts")]
mod network;
#[cfg(feature = "hosts")]
pub mod ntp;
#[cfg(feature = "hosts")]
mod process;
mod stage;
#[cfg(feature = "hosts")]
pub mod torture;
