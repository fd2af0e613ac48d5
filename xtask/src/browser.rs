//! `cargo xtask browser`: tests the pages of recorded runs in Chromium. The tests are in `xtask/picture/tests/browser`.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use xtask::Verdict;
use xtask::tools::installed;

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    /// Where to save screenshots [default: target/browser].
    #[arg(long, value_name = "DIR")]
    artefacts: Option<PathBuf>,
    /// Only run tests whose name contains this.
    #[arg(value_name = "CASE")]
    only: Option<String>,
}

pub(crate) fn run(args: &Args) -> Result<Verdict> {
    installed("chromium", "chromium")?;
    installed("chromedriver", "chromium-driver")?;
    let root = crate::workspace_root()?;
    let artefacts = args.artefacts.clone().unwrap_or_else(|| root.join("target/browser"));
    std::fs::create_dir_all(&artefacts).with_context(|| format!("cannot create {}", artefacts.display()))?;
    let mut cargo = xtask::cargo_for_checks("test");
    cargo.args(["--package=synod-picture", "--quiet", "--locked", "--test", "browser"]).args(&args.only);
    cargo.current_dir(root).env("SYNOD_ARTEFACTS", std::path::absolute(artefacts)?).stdin(Stdio::null());
    if cargo.status().context("cannot start cargo")?.success() {
        return Ok(Verdict::Holds);
    }
    let only = args.only.as_ref().map_or_default(|only| format!(" {only}"));
    println!("A test failed. To repeat it: cargo xtask browser{only}");
    Ok(Verdict::Broken)
}
