#![doc = include_str!("../README.md")]

pub mod configuration;
pub mod detector;
pub mod gossip;
pub mod quorum;
