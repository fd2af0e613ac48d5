//! Finds other people's programs. Servers are only unpacked into `target/tools`, so no service is ever installed or started.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fmt, fs};

use anyhow::{Context as _, Result, ensure};

use crate::workspace_root;

/// Debian 13 has etcd 3.5.16. Its programs also run on Debian 12, whose etcd is too old for Kubernetes.
const DEBIAN_13: &str = "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian trixie main\n";

/// Versions of mdBook differ in their options and in the anchors that they give to headings.
const MDBOOK_VERSION: &str = "0.5.2";

/// This machine can't run a check. That is no verdict.
#[derive(Debug)]
pub struct Unavailable(pub String);

impl fmt::Display for Unavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A program that must be installed already, from this Debian package.
pub fn installed(program: &str, package: &str) -> Result<PathBuf> {
    on_path(program).with_context(|| Unavailable(format!("{program} is missing: apt-get install {package}")))
}

/// `prometheus` or `promtool`.
pub fn prometheus(program: &str) -> Result<PathBuf> {
    // Since Debian 13, promtool has a package of its own.
    debian(program, "prometheus", &["prometheus", program])
}

/// The server of etcd: version 3.5 where apt can download it, and otherwise the one on `PATH`.
pub fn etcd() -> Result<PathBuf> {
    let root = workspace_root()?.join("target/tools/etcd-3.5");
    // It is renamed once it is complete.
    let partial = root.with_extension("5.partial");
    if !root.exists() {
        eprintln!("Unpacking Debian's etcd in {}.", root.display());
        if let Err(error) = unpack_etcd(&partial) {
            eprintln!("That has failed: {error:#}");
            return on_path("etcd").context(Unavailable("cannot download etcd; put it on PATH".to_owned()));
        }
        fs::rename(partial, &root)?;
    }
    Ok(root.join("usr/bin/etcd"))
}

/// Unpacks the server and the command line of etcd 3.5. Apt gets sources and lists of its own, so the host's stay as they are.
pub fn unpack_etcd(root: &Path) -> Result<()> {
    let state = root.join("apt");
    fs::create_dir_all(state.join("lists/partial"))?;
    fs::write(state.join("sources.list"), DEBIAN_13)?;
    let paths = [
        ("Etc::SourceList", "sources.list"),
        ("Etc::SourceParts", "none"),
        ("State::Lists", "lists"),
        ("Cache", "."),
    ];
    let options = paths.map(|(key, path)| format!("-oDir::{key}={}", state.join(path).display()));
    for arguments in [&["update"][..], &["download", "etcd-server", "etcd-client"]] {
        output(
            Command::new(installed("apt-get", "apt")?).current_dir(&state).args(&options).args(arguments),
        )?;
    }
    extract(&state, root)
}

/// Extracts the Debian packages in a directory, and removes that directory.
pub fn extract(archives: &Path, root: &Path) -> Result<()> {
    for entry in fs::read_dir(archives)? {
        let path = entry?.path();
        if path.extension().is_some_and(|it| it == "deb") {
            output(Command::new("dpkg-deb").arg("--extract").arg(path).arg(root))?;
        }
    }
    Ok(fs::remove_dir_all(archives)?)
}

/// The compiler of Protocol Buffers, which the build of etcd's client needs.
pub fn protoc() -> Result<PathBuf> {
    let root = workspace_root()?.join("target/tools/protoc");
    let script = root.join("protoc");
    if let Some(path) = on_path("protoc") {
        return Ok(path);
    }
    if !script.exists() {
        let why = || Unavailable("cannot download protoc: run apt-get update, or put it on PATH".to_owned());
        // The names of its libraries contain their version. The second package has the standard imports.
        let tree = output(
            Command::new("apt-cache")
                .args(["depends", "--recurse", "--important"])
                .args(["protobuf-compiler", "libprotobuf-dev"]),
        );
        for package in tree.with_context(why)?.lines() {
            if package == "protobuf-compiler" || package.starts_with("libproto") {
                unpack(package, &root).with_context(why)?;
            }
        }
        ensure!(root.join("usr/bin/protoc").exists(), why());
        let run = r#"root=$(dirname "$0"); LD_LIBRARY_PATH=$(echo "$root"/usr/lib/*-linux-*) exec "$root/usr/bin/protoc" "$@""#;
        fs::write(&script, format!("#!/bin/sh\n{run}\n"))?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    }
    Ok(script)
}

/// `kube-apiserver`, `kubectl` or `etcd`.
pub fn kubernetes(program: &str) -> Result<PathBuf> {
    let root = workspace_root()?.join("target/tools/kubernetes");
    let unpacked = root.join("bin").join(program);
    if let Some(path) = on_path(program) {
        return Ok(path);
    }
    if !unpacked.exists() {
        println!("Installing Kubernetes and etcd in {}.", root.display());
        conda_forge(&root, &["kubernetes-server", "kubernetes-client", "etcd"])
            .with_context(|| Unavailable(format!("{program} is not on PATH, and can't be installed")))?;
    }
    Ok(unpacked)
}

/// `mdbook`: from `PATH` if that has the right version, otherwise from conda-forge, and otherwise built from its source.
pub fn mdbook() -> Result<PathBuf> {
    let root = workspace_root()?.join(format!("target/tools/mdbook-{MDBOOK_VERSION}"));
    let installed = root.join("bin/mdbook");
    let has_version = |path: &PathBuf| {
        output(Command::new(path).arg("--version"))
            .is_ok_and(|it| it.trim() == format!("mdbook v{MDBOOK_VERSION}"))
    };
    if let Some(path) = on_path("mdbook").into_iter().chain([installed.clone()]).find(has_version) {
        return Ok(path);
    }
    eprintln!("Installing mdBook in {}.", root.display());
    if let Err(error) = conda_forge(&root, &[&format!("mdbook={MDBOOK_VERSION}")]) {
        eprintln!("Building it from its source, which takes several minutes, because {error:#}");
        let mut install = crate::cargo();
        install.args(["install", "mdbook", "--locked", "--force", "--version", MDBOOK_VERSION, "--root"]);
        output(install.arg(&root)).with_context(|| {
            Unavailable(format!("cannot install mdbook {MDBOOK_VERSION}; put it on PATH"))
        })?;
    }
    Ok(installed)
}

/// Creates an environment with these packages of conda-forge.
pub fn conda_forge(root: &Path, packages: &[&str]) -> Result<()> {
    let mut create = Command::new(on_path("micromamba").context("micromamba is missing")?);
    create.args(["create", "--yes", "--override-channels", "--channel", "conda-forge", "--prefix"]);
    output(create.arg(root).args(packages)).map(drop)
}

/// Runs a program that must succeed, and returns its standard output.
pub fn output(command: &mut Command) -> Result<String> {
    let output =
        command.stdin(Stdio::null()).output().with_context(|| format!("cannot start {command:?}"))?;
    let [out, error] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(output.status.success(), "{command:?} has failed: {}", [out.trim(), error.trim()].join(" "));
    Ok(out.into_owned())
}

/// Unpacks packages in `target/tools/NAME` until the program is there.
fn debian(program: &str, name: &str, packages: &[&str]) -> Result<PathBuf> {
    let root = workspace_root()?.join("target/tools").join(name);
    let unpacked = root.join("usr/bin").join(program);
    if let Some(path) = on_path(program) {
        return Ok(path);
    }
    for package in packages {
        if !unpacked.exists() {
            let why =
                || Unavailable(format!("cannot download {program}: run apt-get update, or put it on PATH"));
            unpack(package, &root).with_context(why)?;
        }
    }
    Ok(unpacked)
}

fn unpack(package: &str, root: &Path) -> Result<()> {
    eprintln!("Unpacking Debian's {package} in {}.", root.display());
    let downloads = root.join("downloads");
    fs::create_dir_all(&downloads)?;
    output(Command::new("apt-get").args(["download", package]).current_dir(&downloads))?;
    extract(&downloads, root)
}

fn on_path(program: &str) -> Option<PathBuf> {
    env::split_paths(&env::var_os("PATH")?)
        .map(|directory| directory.join(program))
        .find(|path| path.is_file())
}
