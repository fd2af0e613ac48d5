#![doc = include_str!("groups/README.md")]

pub(crate) mod catalog;
mod client;
pub(crate) mod error;
pub(crate) mod info;
pub(crate) mod message;
pub(crate) mod mirror;
mod options;
mod routing;
pub(crate) mod steps;

pub use client::Groups;
pub use error::GroupError;
pub use info::{GroupInfo, NodeInfo, ReplicaInfo, ReplicaState};
pub use message::GroupSpec;
pub use options::GroupOptions;
