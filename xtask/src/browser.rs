//! `cargo xtask browser`: tests the pages of recorded runs in Chromium. The tests are in `xtask/picture/tests/browser`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};

use crate::Verdict;

/// The required programs, and their Debian packages.
const PROGRAMS: [(&str, &str); 2] = [("chromium", "chromium"), ("chromedriver", "chromium-driver")];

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
    let missing = missing(has);
    ensure!(
        missing.is_empty(),
        "{} missing; install with: apt-get install {}",
        missing.iter().map(|(program, _)| *program).collect::<Vec<_>>().join(" and "),
        missing.iter().map(|(_, package)| *package).collect::<Vec<_>>().join(" ")
    );
    let root = crate::workspace_root()?;
    let artefacts = args.artefacts.clone().unwrap_or_else(|| root.join("target/browser"));
    std::fs::create_dir_all(&artefacts).with_context(|| format!("cannot create {}", artefacts.display()))?;
    let artefacts = std::path::absolute(&artefacts).context("cannot find the folder")?;
    let status = command(&root, &artefacts, args.only.as_deref()).status().context("cannot start cargo")?;
    if status.success() {
        return Ok(Verdict::Holds);
    }
    let only = args.only.as_ref().map(|only| format!(" {only}")).unwrap_or_default();
    println!("A test failed. To repeat it: cargo xtask browser{only}");
    Ok(Verdict::Broken)
}

fn command(root: &Path, artefacts: &Path, only: Option<&str>) -> Command {
    let mut command = xtask::cargo_for_checks("test");
    command
        .current_dir(root)
        .args(["--package=synod-picture", "--quiet", "--locked", "--test", "browser"])
        .args(only)
        .env("SYNOD_ARTEFACTS", artefacts)
        .stdin(Stdio::null());
    command
}

/// The programs that are missing.
fn missing(is_there: impl Fn(&str) -> bool) -> Vec<(&'static str, &'static str)> {
    PROGRAMS.into_iter().filter(|(program, _)| !is_there(program)).collect()
}

fn has(program: &str) -> bool {
    Command::new(program).arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_programs_are_listed_with_their_packages() {
        assert_eq!(missing(|_| true), []);
        assert_eq!(missing(|program| program == "chromium"), [("chromedriver", "chromium-driver")]);
        assert_eq!(missing(|_| false), PROGRAMS);
        assert!(!has("no-such-program-of-any-kind"));
    }
}
