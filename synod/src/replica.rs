//! One instance of a protocol with its stores and its members. It doesn't know what a command means.

mod autopilot;
pub(crate) mod beacon;
pub(crate) mod changes;
mod checkpoint;
pub(crate) mod clock;
pub(crate) mod connected;
pub(crate) mod database;
pub(crate) mod erased;
pub(crate) mod group;
mod handover;
pub(crate) mod introduction;
pub(crate) mod launch;
pub(crate) mod lifecycle;
pub(crate) mod metrics;
mod names;
pub(crate) mod peers;
pub(crate) mod priorities;
pub(crate) mod probe;
pub(crate) mod queries;
pub(crate) mod requests;
pub(crate) mod settings;
pub(crate) mod space;
pub(crate) mod time_reset;
mod trace_file;
pub(crate) mod upkeep;
pub(crate) mod versions;
