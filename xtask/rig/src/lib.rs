//! The tasks that run real processes, and what they share. Without features, only the shared modules are compiled.

#[cfg(feature = "hosts")]
mod app;
#[cfg(feature = "hosts")]
mod credentials;
#[cfg(feature = "demo")]
pub mod demo;
#[cfg(feature = "hosts")]
pub mod deploy;
#[cfg(feature = "demo")]
mod history;
#[cfg(feature = "demo")]
mod load;
pub mod network;
#[cfg(feature = "hosts")]
pub mod ntp;
pub mod process;
pub mod sandbox;
pub mod servers;
#[cfg(feature = "demo")]
mod stage;
#[cfg(feature = "hosts")]
pub mod torture;
