//! The tests are one program, so that they share compiled code.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "tests")]

mod backup;
mod batches;
mod compat;
mod compose;
#[cfg(all(target_os = "linux", feature = "registers"))]
#[path = "../../xtask/kit/nodes/container.rs"]
mod container;
mod data;
mod data_directory;
mod databases;
mod defaults;
mod deploy;
#[path = "../../xtask/kit/nodes/files.rs"]
mod files;
#[path = "../../xtask/kit/nodes/journal.rs"]
mod journal;
mod lock_example;
mod lock_runtimes;
mod locks;
#[path = "../../xtask/kit/nodes/log.rs"]
mod log;
mod members;
mod membership;
mod node;
#[path = "../../xtask/kit/nodes/mod.rs"]
mod nodes;
mod observe;
mod open;
mod registers;
#[path = "../../xtask/kit/nodes/sum.rs"]
mod sum;
mod support;
mod upgrade;
