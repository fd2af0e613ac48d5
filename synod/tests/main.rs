//! The tests are one program, so that they share compiled code.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "tests")]

mod backup;
mod compat;
mod compose;
mod data;
mod data_directory;
mod databases;
mod defaults;
mod deploy;
mod lock_example;
mod locks;
mod members;
mod node;
mod observe;
mod open;
mod registers;
mod support;
mod upgrade;
