//! The tests are one program, so that they share compiled code.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "tests")]

mod founders;
mod log;
#[path = "../../xtask/kit/nodes/machines.rs"]
mod machines;
mod node;
mod paper;
mod registers;
mod single;
mod stacks;
