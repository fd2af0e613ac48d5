//! The small files in `identity`. Their values stay in memory, so a running node can write a damaged one again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;
use synod_transport::store::{StateStore, StoreError};
use synod_wal::{Damage, FileStateStore, WalError};

use super::chown::Chown;
use super::quarantine;
use super::scrub::Scrub;
use crate::storage::identity::VERSION;

/// Records that count as missing if they are damaged. A node learns most of them again from its peers. Without `replaced-logs` and
/// `rivalry`, it only loses a safeguard against an operator's mistake. Only earlier releases write `rivals`, `self-listed`, `superseded` and `takeover`.
const HINTS: [&str; 12] = [
    "address",
    "names",
    "peers",
    "rebuilt",
    "replaced-logs",
    "restoration",
    "rivalry",
    "rivals",
    "self-listed",
    "superseded",
    "takeover",
    "versions",
];

/// What a node creates in its data directory: see [`directory`](super::directory).
pub(super) const ENTRIES: [&str; 7] =
    ["identity", "log", "snapshot", "groups-log", "groups-snapshots", "replica-state", "damaged"];

/// Holds the lock of the data directory.
pub(super) struct StateFiles(Arc<Mutex<Files>>);

struct Files {
    directory: PathBuf,
    /// Declared before `store`, so that ownership is restored while the directory is still locked.
    _chown: Chown,
    store: FileStateStore,
    /// A cache of all values that were read or written.
    values: BTreeMap<String, Option<Bytes>>,
    /// Whether every damaged value counts as missing.
    is_salvage: bool,
}

impl StateFiles {
    pub(crate) fn open(directory: &Path) -> Result<Self, WalError> {
        let mut files = Files::open(directory, false)?;
        let version = files.store.check_version(VERSION)?;
        files.values.insert("format-version".to_owned(), Some(version.to_le_bytes().to_vec().into()));
        Ok(Self(Arc::new(Mutex::new(files))))
    }

    /// Opens a directory that is known to be damaged. Damaged records count as missing.
    pub(super) fn salvage(directory: &Path) -> Result<Self, WalError> {
        Ok(Self(Arc::new(Mutex::new(Files::open(directory, true)?))))
    }

    /// A scrubber that rewrites damaged or missing files from the cached values.
    pub(super) fn scrubber(&self) -> Arc<dyn Scrub> {
        Arc::new(StateScrubber(Arc::downgrade(&self.0)))
    }
}

impl Files {
    fn open(directory: &Path, is_salvage: bool) -> Result<Self, WalError> {
        let chown = Chown::new(directory, &ENTRIES);
        let store = FileStateStore::open(directory.join("identity"))?;
        Ok(Self {
            directory: directory.to_owned(),
            _chown: chown,
            store,
            values: BTreeMap::new(),
            is_salvage,
        })
    }

    fn write(&mut self, name: &str, value: Bytes) -> Result<(), StoreError> {
        if let Err(WalError::Corrupt(damage)) = self.store.verify(name) {
            if !self.is_salvage {
                tracing::error!("{damage}; writing it again");
                quarantine::keep(&self.directory, &damage);
            }
            quarantine::remove(&[damage.file])?;
        }
        // Each start stores its incarnation, also on a disk without a free byte.
        self.store.set_or_overwrite(name, &value)?;
        self.values.insert(name.to_owned(), Some(value));
        Ok(())
    }
}

impl StateStore for StateFiles {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        let mut files = lock(&self.0);
        if let Some(value) = files.values.get(name) {
            return Ok(value.clone());
        }
        let value = match files.store.verify(name) {
            Ok(value) => value,
            Err(WalError::Corrupt(_)) if files.is_salvage || HINTS.contains(&name) => None,
            Err(WalError::Corrupt(damage)) => return Err(StoreError::Damaged(damage.to_string())),
            Err(error) => return Err(StoreError::Fatal(error.to_string())),
        };
        files.values.insert(name.to_owned(), value.clone());
        Ok(value)
    }

    fn set(&mut self, name: &str, value: &[u8]) -> Result<(), StoreError> {
        lock(&self.0).write(name, Bytes::copy_from_slice(value))
    }
}

struct StateScrubber(Weak<Mutex<Files>>);

impl Scrub for StateScrubber {
    /// Checks all files in one step, because they are small.
    fn step(&self, _: usize) -> Result<Option<u64>, WalError> {
        let Some(files) = self.0.upgrade() else { return Ok(None) };
        let mut files = lock(&files);
        for (name, value) in files.values.clone() {
            match files.store.verify(&name) {
                Ok(None) if value.is_some() => {
                    tracing::error!("identity/{name}.state is missing; writing it again");
                }
                Err(WalError::Corrupt(_)) => {}
                Ok(_) => continue,
                Err(error) => return Err(error),
            }
            if let Err(error) = files.write(&name, value.unwrap_or_default()) {
                tracing::error!(%error, "cannot write identity/{name}.state");
            }
        }
        Ok(None)
    }

    fn damage(&self) -> Vec<Damage> {
        Vec::new()
    }
}

fn lock(files: &Mutex<Files>) -> MutexGuard<'_, Files> {
    files.lock().unwrap_or_else(PoisonError::into_inner)
}
