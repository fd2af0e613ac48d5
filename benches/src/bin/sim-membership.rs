//! Compares groups that watch each other with our targets, in virtual time.

use std::process::ExitCode;

use clap::Parser as _;
use synod_benches::membership::report;

/// Status 0 if all targets are met, 1 if one is missed, and 2 if something else went wrong.
fn main() -> ExitCode {
    xtask::finish(report::run(&report::Options::parse()))
}
