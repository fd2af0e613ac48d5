//! The tests of Raft's checkers. They are one program, because each program takes a long time to link.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "tests")]

mod campaigns;
#[path = "../../../../raft/tests/common/mod.rs"]
mod common;
mod copy;
mod planted;
#[path = "../recorded/mod.rs"]
mod recorded;
mod scenarios;
mod script_traces;
mod traces;

/// The node that `common` creates.
use synod_verify::raft::planted::Raft;
