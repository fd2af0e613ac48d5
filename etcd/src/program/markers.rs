//! Two files in the data directory that tell a node how to join, because etcd's flags don't. All functions block.

use std::fs::{self, DirBuilder, File};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;

/// The node was added as a learner, so it must not ask for a vote.
pub(crate) const LEARNER: &str = "etcd-learner";
/// A snapshot was restored on another member. The file has the id of the snapshot's cluster, a space, and the addresses of the peers with commas.
/// It is empty after a failed restore.
pub(crate) const RESTORED: &str = "etcd-restored-elsewhere";

pub(crate) struct Marker(PathBuf);

impl Marker {
    pub(crate) fn new(directory: &Path, name: &str) -> Self {
        Self(directory.join(name))
    }

    pub(crate) fn read(&self) -> anyhow::Result<Option<String>> {
        match fs::read_to_string(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            text => text.map(Some).with_context(|| format!("cannot read {}", self.0.display())),
        }
    }

    pub(crate) fn write(&self, text: &str) -> anyhow::Result<()> {
        let write = || {
            let (directory, mut builder) = (self.0.with_file_name("."), DirBuilder::new());
            #[cfg(unix)]
            std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
            builder.recursive(true).create(directory.components().as_path())?;
            let mut file = File::create(&self.0)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            if cfg!(unix) { File::open(directory)?.sync_all() } else { Ok(()) }
        };
        write().with_context(|| format!("cannot write {}", self.0.display()))
    }

    pub(crate) fn remove(&self) -> anyhow::Result<()> {
        match fs::remove_file(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.with_context(|| format!("cannot remove {}", self.0.display())),
        }
    }
}
