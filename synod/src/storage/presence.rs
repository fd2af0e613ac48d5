//! Notices that the files of a custom store are gone. All functions block.
//!
//! A store may delete any one of its files, so only the loss of all of them counts as damage.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use synod_wal::{Damage, WalError};

use super::own_files::LIST;
use super::scrub::Scrub;

/// How many levels of directories are searched. The limit also ends a cycle of symbolic links.
const MAX_DEPTH: u32 = 4;
/// A scan can miss a file that the store renames meanwhile, so one that finds no data is repeated.
const SCANS: u32 = 3;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Content {
    Nothing,
    /// Only directories and empty files, such as a lock file.
    Empty,
    Data,
}

/// Watches the paths that one store has asked for, until it is dropped with that store.
pub(super) struct Presence {
    files: Arc<Files>,
    is_recorded: bool,
}

impl Presence {
    pub(super) fn new(paths: Vec<PathBuf>) -> Self {
        Self { files: Arc::new(Files { paths, expected: Mutex::new(Content::Nothing) }), is_recorded: false }
    }

    pub(super) fn scrubber(&self) -> Arc<dyn Scrub> {
        Arc::<Files>::clone(&self.files)
    }

    /// Notes that the store has durable data. The first call records what the paths contain: before that, they may have only a temporary file.
    pub(super) fn record(&mut self) {
        if std::mem::replace(&mut self.is_recorded, true) {
            return;
        }
        match self.files.content() {
            Ok(found) => *self.files.expected() = found,
            Err(error) => tracing::warn!(%error, "cannot watch the files in {:?}", self.files.paths),
        }
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        // A scrub may outlast a replica, whose files are then removed.
        *self.files.expected() = Content::Nothing;
    }
}

struct Files {
    paths: Vec<PathBuf>,
    expected: Mutex<Content>,
}

impl Files {
    fn expected(&self) -> MutexGuard<'_, Content> {
        self.expected.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn content(&self) -> io::Result<Content> {
        fullest((0..SCANS).flat_map(|_| &self.paths).map(|path| content(path, MAX_DEPTH)))
    }

    fn check(&self) -> io::Result<()> {
        if *self.expected() == Content::Nothing {
            return Ok(());
        }
        if self.content()? < *self.expected() {
            return Err(io::Error::new(io::ErrorKind::NotFound, "its files are gone; replace this node"));
        }
        Ok(())
    }
}

impl Scrub for Files {
    fn step(&self, _: usize) -> Result<Option<u64>, WalError> {
        self.check().map(|()| None).map_err(|error| WalError::Io {
            what: format!("the custom store in {:?}", self.paths),
            message: error.to_string(),
            kind: error.kind(),
        })
    }

    /// Always empty, because a new snapshot wouldn't make a custom log create its files again.
    fn damage(&self) -> Vec<Damage> {
        Vec::new()
    }
}

fn content(path: &Path, depth: u32) -> io::Result<Content> {
    let metadata = path.metadata()?;
    if !metadata.is_dir() {
        return Ok(if metadata.len() > 0 && !path.ends_with(LIST) { Content::Data } else { Content::Empty });
    }
    let Some(depth) = depth.checked_sub(1) else { return Ok(Content::Data) };
    let inside = fullest(path.read_dir()?.map(|entry| content(&entry?.path(), depth)))?;
    Ok(inside.max(Content::Empty))
}

/// Stops at the first data, because a store may have many files. An unreadable path, such as `lost+found`, matters only without any data.
fn fullest(contents: impl Iterator<Item = io::Result<Content>>) -> io::Result<Content> {
    let mut fullest = Ok(Content::Nothing);
    for content in contents {
        match content {
            Ok(Content::Data) => return content,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            content => fullest = fullest.and_then(|it| Ok(it.max(content?))),
        }
    }
    fullest
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_store_may_replace_its_files_but_not_lose_all_their_data() {
        let root = tempfile::tempdir().unwrap();
        let [file, folder] = ["file", "folder"].map(|it| root.path().join(it));
        let mut presence = Presence::new(vec![file.clone(), folder.clone()]);
        let files = presence.scrubber();
        files.probe().unwrap();

        fs::write(&file, "data").unwrap();
        presence.record();
        fs::create_dir(&folder).unwrap();
        fs::rename(&file, folder.join("segment")).unwrap();
        files.probe().unwrap();

        fs::write(folder.join("segment"), "").unwrap();
        fs::write(folder.join(LIST), "names").unwrap();
        presence.record();
        assert!(files.probe().unwrap_err().to_string().contains("folder"));

        drop(presence);
        files.probe().unwrap();
    }
}
