//! One instance of a protocol with its stores and its members. It doesn't know what a command means.
//!
//! All groups share this implementation, so each rule is written once. The default group's files, connections
//! and address book are passed in as values.
//!
//! | Module | Job |
//! |---|---|
//! | [`assembly`] | puts the protocol, the stores, the service and the driver together |
//! | [`app`] | runs the application, and answers its calls and queries |
//! | [`group`] | starts, runs and stops the default group |
//! | [`members`] | changes the members and the leader |
//! | [`safeguards`] | detects lost and copied data |
//! | [`rivalry`] | decides which of two clusters may serve |
//! | [`upkeep`] | compacts and scrubs files, and watches the free space |
//! | [`health`], [`metrics`] | report the state of a node |
//! | [`clock`] | chooses the time that a leader writes to the log |

pub(crate) mod app;
pub(crate) mod assembly;
pub(crate) mod clock;
pub(crate) mod group;
pub(crate) mod health;
pub(crate) mod members;
pub(crate) mod metrics;
pub(crate) mod rivalry;
pub(crate) mod safeguards;
pub(crate) mod upkeep;
