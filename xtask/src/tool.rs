//! Heavy tasks live in packages of their own, which are built when somebody asks for them. That keeps `cargo xtask`
//! itself quick to build.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use xtask::{Verdict, workspace_root};

/// A program of another package.
#[derive(Clone, Copy)]
pub(crate) struct Tool {
    package: &'static str,
    program: &'static str,
    /// Packages whose program of the same name it runs.
    companions: &'static [&'static str],
    /// Options of cargo that leave out what the task doesn't need.
    options: &'static [&'static str],
    /// How long the first build usually takes.
    first_build: &'static str,
}

/// Builds a program of the benchmarks with all optimisations, and replaces this process with it.
pub(crate) fn run_optimised(program: &str, feature: &str, args: &[OsString]) -> Result<Verdict> {
    let mut cargo = xtask::cargo();
    cargo.current_dir(workspace_root()?).args(["run", "--quiet", "--profile", "bench"]);
    cargo.args(["--package", "synod-benches", "--features", feature, "--bin", program, "--"]).args(args);
    Err(cargo.exec()).context("cannot start cargo")
}

/// Replaces this process with a script of `.ci`.
pub(crate) fn run_script(name: &str, args: &[OsString]) -> Result<Verdict> {
    let path = workspace_root()?.join(".ci").join(name);
    let mut script = Command::new(&path);
    // The script starts cargo, which must not see the variables of this package either.
    for (variable, _) in xtask::cargo().get_envs() {
        script.env_remove(variable);
    }
    Err(script.args(args).exec()).with_context(|| format!("cannot start {}", path.display()))
}

impl Tool {
    /// The program with the name of its package.
    pub(crate) const fn of(package: &'static str, first_build: &'static str) -> Self {
        Self { package, program: package, companions: &[], options: &[], first_build }
    }

    pub(crate) const fn program(self, program: &'static str) -> Self {
        Self { program, ..self }
    }

    pub(crate) const fn companions(self, companions: &'static [&'static str]) -> Self {
        Self { companions, ..self }
    }

    pub(crate) const fn options(self, options: &'static [&'static str]) -> Self {
        Self { options, ..self }
    }

    /// Builds the program and replaces this process with it.
    pub(crate) fn run(&self, args: &[OsString]) -> Result<Verdict> {
        // Cargo puts all programs of a profile into the folder in which this one is.
        let program = std::env::current_exe()?.with_file_name(self.program);
        let mut cargo = xtask::cargo();
        cargo.current_dir(workspace_root()?).arg("build");
        cargo.args(["--bin", self.program]).args(self.companions.iter().flat_map(|it| ["--bin", it]));
        if xtask::shares_features() && !self.package.starts_with("synod-etcd") {
            // Any example enables the dev-dependencies, so all libraries are those that the workspace's tests build.
            cargo.args(xtask::WORKSPACE).args(["--example", "replace_voter"]);
        } else {
            cargo.args(["--package", self.package]).args(self.options);
            cargo.args(self.companions.iter().flat_map(|it| ["--package", it]));
        }
        if program.exists() {
            cargo.arg("--quiet");
        } else {
            eprintln!("Building {}. The first build takes about {}.", self.program, self.first_build);
        }
        let status = cargo.status().context("cannot start cargo")?;
        ensure!(status.success(), "{} does not build", self.program);
        let error = Command::new(&program).args(args).exec();
        Err(error).with_context(|| format!("cannot start {}", program.display()))
    }
}
