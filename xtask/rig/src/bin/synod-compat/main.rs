//! `cargo xtask compat`: checks that data and clusters of the releases keep working.

#[path = "../../../../../examples/booking/src/main.rs"]
#[allow(dead_code, reason = "only its application is needed")]
mod booking;
mod cargo;
mod cluster;
mod load;
mod markers;
mod release;
mod replicas;
mod rivalry;
mod upgrade;

use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand, ValueEnum};
use xtask::Verdict;

/// Checks that data and clusters of the releases keep working.
#[derive(Parser)]
#[command(name = "cargo xtask compat", bin_name = "cargo xtask compat", disable_help_subcommand = true)]
struct Args {
    /// What to check.
    #[arg(default_values = ["fixtures", "upgrade"])]
    parts: Vec<Part>,
    #[command(subcommand)]
    role: Option<Role>,
}

#[derive(Subcommand)]
enum Role {
    #[command(hide = true)]
    Venues(markers::Args),
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Part {
    /// Run the test modules `compat`, which open the releases' data.
    Fixtures,
    /// Upgrade three processes of a release one by one under load, and roll one back on the way.
    Upgrade,
}

fn main() -> ExitCode {
    let args = Args::parse();
    xtask::finish(match args.role {
        Some(Role::Venues(node)) => markers::serve(node).map(|()| Verdict::Holds),
        None => run(&args),
    })
}

fn run(args: &Args) -> Result<Verdict> {
    let root = xtask::workspace_root()?;
    let mut verdict = Verdict::Holds;
    for part in &args.parts {
        let holds = match part {
            Part::Fixtures => {
                let mut test = xtask::cargo_for_checks("test");
                test.current_dir(&root).args(["--workspace", "--features=synod-slow/run"]);
                test.args(["--no-fail-fast", "--tests", "--", "compat::"]);
                test.status().context("cannot start cargo")?.success()
            }
            Part::Upgrade => upgrade::check(&root)?,
        };
        println!("{part:?}: {}", if holds { "compatible" } else { "BROKEN" });
        if !holds {
            verdict = Verdict::Broken;
        }
    }
    Ok(verdict)
}
