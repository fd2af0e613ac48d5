//! What users call. It erases the type of the application for the layers below.

pub mod backup;
pub(crate) mod builder;
pub(crate) mod compat;
#[cfg(feature = "config")]
pub(crate) mod config;
pub(crate) mod data_directory;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub mod groups;
#[cfg(feature = "http")]
pub mod http;
pub(crate) mod node;
#[cfg(feature = "process")]
pub mod process;
pub(crate) mod remote;
#[cfg(feature = "sim")]
pub mod sim;
