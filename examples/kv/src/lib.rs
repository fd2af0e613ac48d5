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

/// An error with its causes, for both programs. A cause is left out if the error already quotes it.
#[cfg(feature = "server")]
#[doc(hidden)]
pub fn describe(error: &anyhow::Error) -> String {
    let causes = error.chain().skip(1).map(ToString::to_string);
    causes.fold(
        error.to_string(),
        |text, cause| if text.contains(&cause) { text } else { format!("{text}: {cause}") },
    )
}
