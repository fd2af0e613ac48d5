#![doc = include_str!("../README.md")]

pub mod autopilot;
pub mod configuration;
pub mod detector;
pub mod gossip;
pub mod placement;
pub mod preference;
pub mod quorum;
pub mod redundancy;
