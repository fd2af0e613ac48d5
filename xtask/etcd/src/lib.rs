//! What the scenarios of `cargo xtask etcd` share. The scenarios themselves are modules of `main.rs`.

pub mod cluster;
pub mod load;
mod scenario;
pub mod tools;

pub use scenario::{Options, Run, Scenario, execute};
pub use synod_rig::process;
