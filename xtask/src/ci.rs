//! `cargo xtask ci`: runs the same checks as continuous integration.

use std::process::Command;

use anyhow::Context as _;

use crate::Verdict;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run every campaign in full, instead of a sample.
    #[arg(long)]
    long: bool,
    /// Go on after a step has failed.
    #[arg(long)]
    keep_going: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<Verdict> {
    let root = crate::workspace_root()?;
    let script = root.join(".ci/run");
    let status = Command::new(&script)
        .args(args.long.then_some("--long"))
        .args(args.keep_going.then_some("--keep-going"))
        .current_dir(&root)
        .status()
        .with_context(|| format!("cannot start {}", script.display()))?;
    Ok(if status.success() { Verdict::Holds } else { Verdict::Broken })
}
