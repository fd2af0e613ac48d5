//! Bugs that real systems had, as short scripts for one node or a small cluster. `README.md` in the parent folder says
//! where each scenario comes from and explains those without a test. The number is in the name of the test.
//!
//! A script returns an error as soon as something unsafe happens. `xtask/verify` runs the same scripts with planted faults
//! and checks that they fail.

mod cluster;
mod disasters;
mod liveness;
mod log;
mod members;
mod reads;
mod snapshots;
mod votes;
