//! The stores of all groups but the default one, by key. All methods may block.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use synod_transport::store::StoreError;
use synod_wal::{SharedLog, SharedSnapshots};

use super::location::Location;
use super::log::Log;
use super::memory::GroupDisks;
use super::monitor::Monitor;
use super::scrub::Scrub;
use super::snapshots::Snapshots;
use super::{Storage, StoreContext, Threads, quarantine};
use crate::base::error::StartError;

pub(crate) const LOG: &str = "groups-log";
pub(crate) const SNAPSHOTS: &str = "groups-snapshots";

#[derive(Clone)]
pub(crate) enum GroupStores {
    Files(SharedLog, SharedSnapshots),
    Memory(GroupDisks),
}

impl Monitor {
    /// The threads end once the stores are dropped.
    pub(crate) fn open_groups(
        &self,
        max_snapshot_bytes: u64,
        threads: &mut Threads,
    ) -> Result<GroupStores, StartError> {
        let directory = match &self.location {
            Location::Directory(directory) => directory,
            Location::Memory(memory) => return Ok(GroupStores::Memory(memory.groups(self.owner.clone()))),
        };
        let snapshots = SharedSnapshots::open(directory.join(SNAPSHOTS), max_snapshot_bytes)?;
        let mut context = StoreContext { directory: None, threads: Threads::default() };
        let opened =
            SharedLog::open(directory.join(LOG), &synod_wal::Options::default(), |work| context.spawn(work));
        threads.0.append(&mut context.threads.0);
        let (log, recovery) = opened?;
        tracing::info!(?recovery, "opened the shared log of the groups");
        log.wait_for_space();
        Ok(GroupStores::Files(log, snapshots))
    }

    /// Creates no file.
    pub(crate) fn has_hosted_groups(&self) -> bool {
        match &self.location {
            Location::Directory(directory) => directory.join(LOG).exists(),
            Location::Memory(memory) => !memory.groups(self.owner.clone()).sizes().is_empty(),
        }
    }

    /// The stores must not be open. Key zero names no replica.
    pub(crate) fn has_replicas(&self) -> Result<bool, StartError> {
        let mut threads = Threads::default();
        let stores = self.open_groups(u64::MAX, &mut threads)?;
        Ok(stores.keys().iter().any(|key| *key != 0))
    }

    /// Gives the files of all groups a second name in the quarantine, and says where.
    pub(crate) fn keep_groups(&self) -> io::Result<PathBuf> {
        match &self.location {
            Location::Directory(directory) => quarantine::link(directory, &files(directory)?),
            Location::Memory(_) => Ok("memory".into()),
        }
    }

    /// Also removes them. If that is interrupted, the rest is a log without its beginning, or snapshots without a log.
    pub(crate) fn set_groups_aside(&self) -> io::Result<PathBuf> {
        let kept = self.keep_groups()?;
        match &self.location {
            Location::Directory(directory) => quarantine::remove(&files(directory)?)?,
            Location::Memory(memory) => {
                memory.groups(self.owner.clone()).clear().map_err(io::Error::other)?;
            }
        }
        Ok(kept)
    }
}

fn files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let files = |folder: &str| quarantine::files(&directory.join(folder), |name| name != "LOCK");
    Ok([files(LOG)?, files(SNAPSHOTS)?].concat())
}

impl GroupStores {
    /// The keys that have a log or a snapshot, in order.
    pub(crate) fn keys(&self) -> Vec<u64> {
        let mut keys = match self {
            Self::Files(log, snapshots) => [log.ids(), snapshots.ids()].concat(),
            Self::Memory(disks) => disks.sizes().into_iter().map(|(key, _)| key).collect(),
        };
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// Both are empty for a new key.
    pub(crate) fn open(&self, key: u64) -> Result<(Log, Snapshots), StartError> {
        match self {
            Self::Files(log, snapshots) => Ok((
                Log::new(Box::new(log.log(key)?), 0, Threads::default()),
                Snapshots::of_group(snapshots.store(key)?),
            )),
            Self::Memory(disks) => {
                let (_, mut stores) = Storage::from(disks.get(key)?).open()?;
                Ok((stores.take_log()?, stores.take_snapshots()?))
            }
        }
    }

    /// Returns false while the stores are open.
    pub(crate) fn remove(&self, key: u64) -> Result<bool, StartError> {
        match self {
            Self::Files(log, snapshots) => match log.remove(key) {
                Ok(()) => Ok(snapshots.remove(key).map(|()| true)?),
                Err(StoreError::Misuse(_)) => Ok(false),
                Err(error) => Err(error.into()),
            },
            Self::Memory(disks) => Ok(disks.remove(key)?),
        }
    }

    /// The bytes in each log.
    pub(crate) fn sizes(&self) -> Vec<(u64, u64)> {
        match self {
            Self::Files(log, _) => log.sizes(),
            Self::Memory(disks) => disks.sizes(),
        }
    }

    /// For the shared log. In memory, each log has its own.
    pub(crate) fn scrubber(&self) -> Option<Arc<dyn Scrub>> {
        if let Self::Files(log, _) = self { Some(Arc::new(log.scrubber())) } else { None }
    }

    /// Why no log can be written any more.
    pub(crate) fn failure(&self) -> Option<StoreError> {
        match self {
            Self::Files(log, _) => log.failure(),
            Self::Memory(disks) => disks.failure(),
        }
    }
}
