#![doc = include_str!("../README.md")]

pub mod client;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod compat;
#[cfg(feature = "server")]
pub mod config;
#[cfg(feature = "server")]
pub mod http;
#[cfg(feature = "server")]
mod migration;
#[cfg(feature = "server")]
pub mod server;
pub mod service;

#[cfg(feature = "server")]
#[doc(hidden)]
#[allow(deprecated, reason = "their old paths")]
pub use compat::{command, reply, sessions, status};
