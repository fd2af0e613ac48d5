//! Builds a server that has all faults, and compiles nothing else again.
//!
//! The edited copy is an additional member of a workspace whose other entries are links to the real one. Cargo names its artifacts by paths
//! relative to the workspace, so it finds those of all dependencies in the usual target directory.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, ensure};
use synod_rig::process::in_target;
use xtask::workspace_root;

use super::fault::Fault;

const PACKAGE: &str = "synod-etcd-planted";

pub(super) fn program() -> Result<PathBuf> {
    Ok(std::env::current_exe()?.with_file_name(PACKAGE))
}

/// Fails if an edit no longer matches.
pub(super) fn write_workspace(workspace: &Path) -> Result<()> {
    let (root, package) = (workspace_root()?, workspace.join("planted"));
    let edits = Fault::all_edits();
    synod_plant::copy_program(&root.join("etcd/src"), &package.join("src"), &edits)
        .map_err(|it| anyhow!("{it}"))?;
    let manifest = fs::read_to_string(root.join("etcd/Cargo.toml"))?;
    let manifest = manifest.replace("name = \"synod-etcd\"", &format!("name = \"{PACKAGE}\""));
    fs::write(package.join("Cargo.toml"), manifest + "\n[lib]\nname = \"synod_etcd\"\n")?;
    let manifest = fs::read_to_string(root.join("Cargo.toml"))?;
    fs::write(workspace.join("Cargo.toml"), manifest.replacen("members = [", "members = [\"planted\",", 1))?;
    fs::copy(root.join("Cargo.lock"), workspace.join("Cargo.lock"))?;
    link_missing(&root.join("etcd"), &package, &[])?;
    // Cargo finds the configuration in a parent directory. Twice the same flags would be other flags.
    link_missing(&root, workspace, &[".cargo", "target"])
}

pub(super) fn build(workspace: &Path) -> Result<()> {
    let mut cargo = xtask::cargo_for_checks("build");
    cargo.current_dir(workspace).args(["--offline", "--package", PACKAGE, "--bin", PACKAGE]);
    // Any example enables the dev-dependencies, so the libraries are those that `cargo xtask etcd` has built.
    cargo.args(["--package", "synod-membership", "--example", "replace_voter"]);
    cargo.arg("--target-dir").arg(in_target("")?.components().as_path());
    ensure!(cargo.status().context("cannot start cargo")?.success(), "the edited server does not build");
    Ok(())
}

fn link_missing(from: &Path, to: &Path, except: &[&str]) -> Result<()> {
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        if !to.join(&name).exists() && !except.iter().any(|it| name == *it) {
            symlink(from.join(&name), to.join(&name))?;
        }
    }
    Ok(())
}
