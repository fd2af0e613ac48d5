#![doc = include_str!("../README.md")]

pub mod cas;
mod clock;
pub mod fence;
pub mod grantor;
pub mod holder;
pub mod local;
pub mod table;
pub mod wheel;

pub use local::{Lease, Local, LocalError};
pub use table::Refused;
