//! `cargo xtask ci`: runs the same checks as continuous integration.

use std::process::Command;

use anyhow::Context as _;

use crate::Verdict;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run all TLA+ models, platforms and pages, of which CI runs a sample.
    #[arg(long)]
    long: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<Verdict> {
    let root = crate::workspace_root()?;
    let script = root.join(".ci/run");
    let status = Command::new(&script)
        .args(args.long.then_some("--long"))
        .current_dir(&root)
        .status()
        .with_context(|| format!("cannot start {}", script.display()))?;
    Ok(if status.success() { Verdict::Holds } else { Verdict::Broken })
}
