//! Heavy tasks live in packages of their own, which are built when somebody asks for them. That keeps `cargo xtask`
//! itself quick to build.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use xtask::{Verdict, workspace_root};

/// A package with a program of the same name.
pub(crate) struct Tool {
    pub(crate) package: &'static str,
    /// How long the first build usually takes.
    pub(crate) first_build: &'static str,
}

/// Builds a program of the benchmarks with all optimisations, and replaces this process with it.
pub(crate) fn run_optimised(program: &str, feature: &str, args: &[OsString]) -> Result<Verdict> {
    let mut cargo = xtask::cargo();
    cargo.current_dir(workspace_root()?).args(["run", "--quiet", "--profile", "bench"]);
    cargo.args(["--package", "synod-benches", "--features", feature, "--bin", program, "--"]).args(args);
    Err(cargo.exec()).context("cannot start cargo")
}

impl Tool {
    /// Builds the program and replaces this process with it.
    pub(crate) fn run(&self, args: &[OsString]) -> Result<Verdict> {
        // Cargo puts all programs of a profile into the folder in which this one is.
        let program = std::env::current_exe()?.with_file_name(self.package);
        let mut cargo = xtask::cargo();
        cargo.current_dir(workspace_root()?).arg("build");
        cargo.args(["--bin", self.package]);
        if xtask::shares_features() {
            // Examples enable the dev-dependencies, so all libraries are those that `cargo test --workspace` builds.
            cargo.args(["--workspace", "--examples"]);
        } else {
            cargo.args(["--package", self.package]);
        }
        if program.exists() {
            cargo.arg("--quiet");
        } else {
            eprintln!("Building {}. The first build takes {}.", self.package, self.first_build);
        }
        let status = cargo.status().context("cannot start cargo")?;
        ensure!(status.success(), "{} does not build", self.package);
        let error = Command::new(&program).args(args).exec();
        Err(error).with_context(|| format!("cannot start {}", program.display()))
    }
}
