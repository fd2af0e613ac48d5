//! How a node starts and stops, and how it bootstraps a cluster, joins one, or is repaired from its peers.

pub(crate) mod app;
pub(crate) mod bootstrap;
pub(crate) mod entry;
#[cfg(feature = "membership")]
mod gossip;
mod hairpin;
mod inheritance;
mod joining;
pub(crate) mod progress;
pub(crate) mod readiness;
pub(crate) mod repair;
#[cfg(feature = "http")]
pub(crate) mod report;
mod responder;
pub(crate) mod running;
mod serve;
mod shared_names;
pub(crate) mod spec;
pub(crate) mod startup;
mod without_kinds;
