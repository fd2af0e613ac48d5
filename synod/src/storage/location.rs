//! A data directory as a whole: its free space, and how its files are set aside. All methods block.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use synod_service::internal::WrongState;
use synod_transport::store::StateStore;
use synod_wal::Damage;

use super::databases::Databases;
use super::memory::MemoryStorage;
use super::quarantine;
use super::state::StateFiles;
use super::volume::Volume;
use crate::base::error::StartError;
use crate::base::message::catalog_change::Key;
use crate::base::os;

/// Where a node's data is. A directory's path is absolute once its stores are open.
#[derive(Clone, Debug)]
pub(crate) enum Location {
    Directory(PathBuf),
    Memory(MemoryStorage),
}

impl Location {
    /// Takes the lock of a damaged directory. Records that can't be read count as missing.
    pub(crate) fn salvage(&self) -> Result<Box<dyn StateStore + Send>, StartError> {
        Ok(match self {
            Self::Directory(directory) => Box::new(StateFiles::salvage(directory)?),
            Self::Memory(memory) => Box::new(memory.open()?),
        })
    }

    /// The last segment of the default log, or what stands for it. `None` if there is none.
    pub(crate) fn last_segment(&self) -> io::Result<Option<PathBuf>> {
        match self {
            Self::Directory(directory) => Ok(quarantine::segments(directory)?.pop()),
            Self::Memory(_) => Ok(Some("log".into())),
        }
    }

    /// For how many incidents there are files in the quarantine.
    pub(crate) fn incidents(&self) -> io::Result<usize> {
        match self {
            Self::Directory(directory) => Ok(quarantine::incidents(directory)?.len()),
            Self::Memory(_) => Ok(0),
        }
    }

    /// Saves a damaged file in the quarantine, before a running node replaces or purges it.
    pub(crate) fn keep(&self, damage: &Damage) {
        if let Self::Directory(directory) = self {
            quarantine::keep(directory, damage);
        }
    }

    /// The databases of the states at this location. Creates no file.
    pub(super) fn databases(&self) -> io::Result<Arc<Databases>> {
        match self {
            Self::Directory(directory) => Ok(Databases::in_directory(directory)),
            Self::Memory(memory) => memory.databases(),
        }
    }

    /// Saves all files of the default stores in the quarantine, and returns where. The default group's database is moved there, so it never
    /// outlasts its log.
    pub(crate) fn keep_all(&self) -> io::Result<PathBuf> {
        let incident = match self {
            Self::Directory(directory) => quarantine::link(directory, &self.files(&[])?)?,
            Self::Memory(_) => "memory".into(),
        };
        self.databases()?.set_one_aside(None, &incident).map(|()| incident)
    }

    /// Keeps the wrong state of a replica in the quarantine. `key` is `None` for the default group.
    pub(crate) fn keep_state(&self, key: Option<Key>, state: WrongState) -> io::Result<()> {
        let (databases, is_copy) = (self.databases()?, matches!(state, WrongState::Frozen(_)));
        let Self::Directory(directory) = self else {
            return if is_copy { Ok(()) } else { databases.set_one_aside(key, "memory".as_ref()) };
        };
        match databases.keep_wrong(directory, key, state) {
            Ok(Some(incident)) => tracing::warn!("the wrong state is kept in {}", incident.display()),
            Ok(None) => {
                tracing::warn!("the wrong state isn't kept: `damaged` is full, and has an earlier one");
            }
            Err(error) if is_copy => tracing::error!(%error, "cannot keep a copy of the wrong state"),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Removes the files of the default stores, except for `records`. If that is interrupted, the rest never looks like an intact node that has
    /// lost data: the log goes first, from its oldest segment on, and the identity last.
    pub(crate) fn clear(&self, records: &[&str]) -> io::Result<()> {
        match self {
            Self::Directory(_) => quarantine::remove(&self.files(records)?),
            Self::Memory(memory) => memory.clear(records).map_err(io::Error::other),
        }
    }

    /// The available bytes and the size of the file system that holds the log, and the same for the snapshots.
    pub(crate) fn space(&self) -> io::Result<[(u64, u64); 2]> {
        let directory = match self {
            Self::Directory(directory) => directory,
            Self::Memory(memory) => return Ok([(if memory.is_full() { 0 } else { u64::MAX }, u64::MAX); 2]),
        };
        let measure = |path: &PathBuf| os::space(if path.exists() { path } else { directory });
        Ok([measure(&directory.join("log"))?, measure(&directory.join("snapshot"))?])
    }

    /// The smaller of the file systems of the log and the snapshots. If they can't be measured, the volume counts as large, and the upkeep task warns.
    pub(super) fn volume(&self) -> Volume {
        Volume::new(self.space().map_or(0, |[(_, log), (_, snapshots)]| log.min(snapshots)))
    }

    /// Whether a log can start a small segment and copy so many bytes to it, without having to wait for space.
    pub(super) fn has_room_to_shrink(&self, copied_bytes: u64) -> bool {
        const TWO_SMALL_SEGMENTS: u64 = 2 << 20;
        let needed = copied_bytes.saturating_add(TWO_SMALL_SEGMENTS);
        self.space().is_ok_and(|[(available, size), _]| available >= needed || size == 0)
    }

    fn files(&self, except: &[&str]) -> io::Result<Vec<PathBuf>> {
        let Self::Directory(directory) = self else { return Ok(Vec::new()) };
        let is_record = |name: &str| name.strip_suffix(".state").is_some_and(|name| !except.contains(&name));
        let mut records = quarantine::files(&directory.join("identity"), is_record)?;
        records.sort_by_key(|path| path.ends_with("node.state"));
        let snapshot = quarantine::files(&directory.join("snapshot"), |name| name == "snapshot")?;
        Ok([quarantine::segments(directory)?, snapshot, records].concat())
    }
}
