//! A program may turn off the default features of `synod-transport`, and rely on those that another of our crates enables.
//!
//! Features only add things. So instead of one program for each crate, one is compiled with the features that all of them enable.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use crate::cargo::{Workspace, command, output};

/// The crates that enabled `synod-transport/full` in 9fda05c, by default or with the given feature.
const ENABLED_FULL: [&str; 15] = [
    "synod",
    "synod-clock --features=durable",
    "synod-clock --features=testing",
    "synod-idgen --features=durable",
    "synod-lease",
    "synod-membership",
    "synod-node",
    "synod-paxos",
    "synod-raft",
    "synod-redb",
    "synod-service",
    "synod-sim",
    "synod-tcp",
    "synod-udp",
    "synod-wal",
];

/// What `full` contained in 9fda05c.
const PROGRAM: &str = "
pub use synod_transport::{ceiling, explorable, host, ids, log, machine, quorum, replication, rng, service, time, wire};
pub use synod_transport::net::{MAX_FRAME_BYTES, MemEndpoint, MemNetwork};
pub use synod_transport::store::{MemLogStore, MemSnapshotStore, MemStateStore};
pub use synod_transport::trace::{Recorder, TraceEvent};
";

/// The other features that a crate's defaults enabled in 9fda05c.
const ENABLED_OTHERS: [(&str, &str); 4] =
    [("synod", "trace"), ("synod-clock", "system"), ("synod-node", "trace"), ("synod-sim", "trace")];

pub(crate) fn check(root: &Path) -> Result<bool> {
    let mut holds = true;
    for (package, feature) in ENABLED_OTHERS {
        if !enabled_by(root, package)?.contains(feature) {
            println!("{package} no longer enables synod-transport/{feature}");
            holds = false;
        }
    }
    let enabled = ENABLED_FULL.iter().map(|package| enabled_by(root, package)).collect::<Result<Vec<_>>>()?;
    let mut common: Vec<_> = enabled.first().into_iter().flatten().collect();
    common.retain(|feature| enabled.iter().all(|features| features.contains(*feature)));
    if !compiles(root, &common)? {
        println!("A program of 9fda05c no longer finds these items of synod-transport. Its features are:");
        ENABLED_FULL.iter().zip(&enabled).for_each(|(package, it)| println!("  with {package}: {it:?}"));
        holds = false;
    }
    Ok(holds)
}

/// The features of `synod-transport` in a program that depends only on this package.
fn enabled_by(root: &Path, package: &str) -> Result<BTreeSet<String>> {
    let mut tree = command(root);
    tree.args(["tree", "--edges=normal", "--prefix=none", "--format={lib} {f}", "--package"]);
    let tree = output(tree.args(package.split(' ')))?;
    let features = tree.lines().find_map(|line| line.strip_prefix("synod_transport ")).unwrap_or_default();
    Ok(features.split_terminator(',').map(str::to_owned).collect())
}

fn compiles(root: &Path, features: &[&String]) -> Result<bool> {
    let folder = root.join("target/compat/features");
    fs::create_dir_all(folder.join("src")).with_context(|| format!("cannot create {}", folder.display()))?;
    let manifest = format!(
        "[workspace]\n[package]\nname = 'program'\nedition = '2024'\n[dependencies]\n\
         synod-transport = {{ path = '../../../transport', default-features = false, features = {features:?} }}\n"
    );
    fs::write(folder.join("Cargo.toml"), manifest)?;
    fs::write(folder.join("src/lib.rs"), PROGRAM)?;
    fs::copy(root.join("Cargo.lock"), folder.join("Cargo.lock"))?;
    let mut check = command(&folder);
    check.args(["check", "--quiet", "--target-dir"]).arg(Workspace::open(root)?.target);
    Ok(check.status().context("cannot start cargo")?.success())
}
