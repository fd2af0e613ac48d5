//! Backups of real nodes, restores, and offline checks.

mod clocks;
mod files;
mod leases;
#[cfg(unix)]
mod owners;
mod restores;
mod transfers;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use synod::backup::{BackupError, DirectoryInfo, Inspection, inspect};
use synod::testing::MemoryNetwork;
use synod::{App, Consistency, MemoryStorage, Node, NodeBuilder, Protocol, Recovered, Start, Storage};

use crate::support::{TextNode, Texts, join, set_timeouts, soon, voters};

fn builder<A: App>(storage: impl Into<Storage>, app: A) -> NodeBuilder<A> {
    Node::builder(storage, app).listen("127.0.0.1:0").options(|it| set_timeouts(it, 500, 50))
}

/// A node on a seeded network of its own, for paused time.
fn in_memory(storage: &MemoryStorage, protocol: Protocol) -> NodeBuilder<Texts> {
    let builder = Node::builder(storage.clone(), Texts::default()).options(|it| it.protocol = protocol);
    builder.network(MemoryNetwork::seeded(next_seed()))
}

/// Equal seeds would give two clusters the same id.
fn next_seed() -> u64 {
    thread_local!(static SEED: std::cell::Cell<u64> = const { std::cell::Cell::new(0) });
    SEED.replace(SEED.get() + 1)
}

async fn start(storage: impl Into<Storage>, start: Start) -> TextNode {
    soon(builder(storage, Texts::default()).start(start)).await.unwrap()
}

async fn texts(node: &TextNode) -> Vec<String> {
    node.read(Consistency::Linearizable, |list| list.0.clone()).await.unwrap()
}

fn restore(backup: &Path, directory: &Path) -> Result<Recovered, BackupError> {
    synod::backup::restore(backup, directory, |_, _| ())
}

fn inspect_directory(path: &Path) -> DirectoryInfo {
    match inspect(path, |_, _| ()).unwrap() {
        Inspection::Directory(info) => *info,
        other => panic!("{other:?}"),
    }
}

/// Everything below a directory, with each file's time of change and size.
fn tree(directory: &Path) -> BTreeMap<PathBuf, (std::time::SystemTime, u64)> {
    let mut found = BTreeMap::new();
    for entry in directory.read_dir().unwrap().map(Result::unwrap) {
        let metadata = entry.metadata().unwrap();
        found.insert(entry.path(), (metadata.modified().unwrap(), metadata.len()));
        if metadata.is_dir() {
            found.extend(tree(&entry.path()));
        }
    }
    found
}
