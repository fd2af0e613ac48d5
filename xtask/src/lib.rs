//! What all project tasks share.

pub mod tools;

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::Context as _;

/// The result of a task. A task that cannot do its work returns an error instead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// Every check passed.
    Holds,
    /// A check failed, and the task has printed why.
    Broken,
}

/// Ends a task: status 0 if every check passed, 1 if one failed, and 2 if the task could not do its work.
pub fn finish(result: anyhow::Result<Verdict>) -> ExitCode {
    match result {
        Ok(Verdict::Holds) => ExitCode::SUCCESS,
        Ok(Verdict::Broken) => ExitCode::from(1),
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// The root folder of the workspace.
///
/// # Errors
/// If this package isn't in a workspace.
pub fn workspace_root() -> anyhow::Result<PathBuf> {
    let package = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    let is_root = |folder: &&Path| folder.join("Cargo.lock").is_file();
    Path::new(&package).ancestors().find(is_root).map(PathBuf::from).context("there is no workspace here")
}

/// The cargo that has started this program, without the variables that describe this package. Some build scripts watch those, so their
/// crates and all dependents would be built again whenever a task and a shell take turns.
pub fn cargo() -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    for (name, _) in std::env::vars_os() {
        if name
            .to_str()
            .is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_"))
        {
            cargo.env_remove(name);
        }
    }
    cargo
}

/// The profile of the second tier and of most tasks, and its folder in the target directory.
pub const CHECKS: &str = "checks";

/// A command of [`cargo`] in the profile [`CHECKS`]. Libraries get the features of the whole workspace, whichever packages are selected,
/// so all checks share one build of each.
pub fn cargo_for_checks(command: &str) -> Command {
    let mut cargo = cargo();
    cargo.args([command, "--profile", CHECKS]);
    // The setting isn't stable yet. A Cargo that ignores it only compiles more.
    cargo.env("RUSTC_BOOTSTRAP", "1").env("CARGO_UNSTABLE_FEATURE_UNIFICATION", "true");
    cargo.env("CARGO_RESOLVER_FEATURE_UNIFICATION", "workspace");
    cargo
}

/// Where the page of a run goes by default.
///
/// # Errors
/// If this package isn't in a workspace.
pub fn page_path(name: &str) -> anyhow::Result<PathBuf> {
    Ok(workspace_root()?.join("target/pages").join(name).with_extension("html"))
}

/// Writes a file and says so. Creates its folder if necessary.
///
/// # Errors
/// If the file or the folder cannot be written.
pub fn write_file(path: &Path, text: &str) -> anyhow::Result<()> {
    if let Some(folder) = path.parent().filter(|folder| *folder != Path::new("")) {
        std::fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    }
    std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))?;
    println!("wrote {}", path.display());
    Ok(())
}
