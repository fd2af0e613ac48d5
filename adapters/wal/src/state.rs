//! Small named values, each in its own file.
//!
//! ```text
//! NAME.state   0 8  magic "synodval"; in later versions, the last byte is the version (2 to 31)
//!              8 4  length of the value
//!             12 4  CRC-32C of the name, the length and the value
//!             16    value
//! ```

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use synod_transport::store::state::check_name;
use synod_transport::store::{StateStore, StoreError};

use crate::error::{Damage, WalError, is_full};
use crate::extents::unreadable;
use crate::files::read_only::ReadOnlyFiles;
use crate::files::{Files, RealFiles, absolute, lock_dir, open_if_exists, owned};
use crate::format::{later_version, u32_at};

const MAGIC: [u8; 8] = *b"synodval";
const HEAD: usize = 16;
/// Disks write this many bytes either completely or not at all.
const SECTOR: usize = 512;
/// The longest value, in bytes.
const LIMIT: usize = 16 << 20;
/// The name of the value for [`FileStateStore::check_version`].
const VERSION_NAME: &str = "format-version";

/// A [`StateStore`] in its own directory. A new value is written to a temporary file, synced, and renamed over the old
/// one. If the disk is full before that, the old value stays, and the error is [`StoreError::Full`]. After any other failure, the store
/// rejects all further calls.
///
/// Each name becomes a file name. Where the file system ignores case, as on macOS and Windows, names must differ in more than case. On Windows,
/// avoid the names of devices, such as `nul`.
///
/// On a full disk, the store returns `StoreError::Full` and stays usable.
pub struct FileStateStore {
    files: Arc<dyn Files>,
    dir: PathBuf,
    failed: Option<WalError>,
    _lock: Box<dyn Send + Sync>,
}

impl FileStateStore {
    /// Opens the directory, or creates it.
    ///
    /// # Errors
    /// [`WalError::Locked`] or [`WalError::Io`].
    pub fn open(dir: impl AsRef<Path>) -> Result<Self, WalError> {
        Self::open_on(Arc::new(RealFiles), &absolute(dir.as_ref())?)
    }

    /// Opens the directory without locking, creating or changing anything. Every write fails.
    ///
    /// # Errors
    /// [`WalError::Io`].
    pub fn open_read_only(dir: impl AsRef<Path>) -> Result<Self, WalError> {
        Ok(Self {
            files: Arc::new(ReadOnlyFiles),
            dir: absolute(dir.as_ref())?,
            failed: None,
            _lock: Box::new(()),
        })
    }

    pub(crate) fn open_on(files: Arc<dyn Files>, dir: &Path) -> Result<Self, WalError> {
        let lock = open_dir(&*files, dir, |name| name.ends_with(".state"))?;
        Ok(Self { files, dir: dir.into(), failed: None, _lock: lock })
    }

    /// Checks the version of the format that you use for your values, or for other files that belong to them. The version is the
    /// value `format-version` (4 bytes, little-endian). If there is none yet, it becomes `supported`. Returns the stored version.
    ///
    /// # Errors
    /// [`WalError::Newer`] if the stored version is above `supported`, [`WalError::Corrupt`] or [`WalError::Io`].
    pub fn check_version(&mut self, supported: u32) -> Result<u32, WalError> {
        let Some(stored) = self.read(VERSION_NAME)? else {
            return self.write(VERSION_NAME, &supported.to_le_bytes()).map(|()| supported);
        };
        match u32_at(&stored, 0) {
            Some(found) if found > supported => {
                Err(WalError::Newer { file: self.dir.clone(), found, supported })
            }
            Some(found) => Ok(found),
            None => Err(damaged(self.path(VERSION_NAME), (HEAD + stored.len()) as u64, "not a version")),
        }
    }

    /// Like [`StateStore::get`], with an error that tells damage from other failures.
    ///
    /// # Errors
    /// [`WalError::Corrupt`], [`WalError::Newer`], [`WalError::Io`], or [`WalError::Options`] for an invalid name.
    pub fn verify(&self, name: &str) -> Result<Option<Bytes>, WalError> {
        check_name(name).map_err(|_| WalError::Options("not a valid name of a value"))?;
        self.read(name)
    }

    /// Like [`StateStore::set`], but on a full disk it overwrites a different value of the same length in
    /// place, if that has at most 496 bytes. This takes no space, unless the file system copies on write.
    ///
    /// It relies on the disk to write a sector of 512 bytes atomically. If a power failure tears the sector,
    /// the value reads as damaged. Other hard links to the file see the new value too.
    ///
    /// # Errors
    /// Like `set`.
    pub fn set_or_overwrite(&mut self, name: &str, value: &[u8]) -> Result<(), StoreError> {
        let fits = |old: Bytes| old.len() == value.len() && old != value && HEAD + old.len() <= SECTOR;
        match self.set(name, value) {
            Err(StoreError::Full) if self.get(name)?.is_some_and(fits) => {}
            done => return done,
        }
        let path = self.path(name);
        let written = self.files.open(&path).and_then(|it| it.write_at(&encode(name, value), 0).map(|()| it));
        if written.as_ref().is_err_and(|error| is_full(error.kind())) {
            return Err(StoreError::Full);
        }
        let synced = written.and_then(|file| file.sync_data());
        self.failed = synced.map_err(WalError::io(format!("overwriting {}", path.display()))).err();
        self.check_alive().map_err(|error| StoreError::Fatal(error.to_string()))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}.state"))
    }

    fn check_alive(&self) -> Result<(), WalError> {
        self.failed.clone().map_or(Ok(()), Err)
    }

    fn read(&self, name: &str) -> Result<Option<Bytes>, WalError> {
        self.check_alive()?;
        let path = self.path(name);
        let failed = || unreadable(&path, 0);
        let Some(file) = open_if_exists(&*self.files, &path).map_err(failed())? else { return Ok(None) };
        let len = file.len().map_err(failed())?;
        let mut bytes = vec![0; usize::try_from(len).unwrap_or(usize::MAX).min(HEAD + LIMIT)];
        let got = file.read_at(&mut bytes, 0).map_err(failed())?;
        if let Some(found) = later_version(&bytes, MAGIC) {
            return Err(WalError::Newer { file: path, found, supported: 1 });
        }
        if got < HEAD || got as u64 != len {
            return Err(damaged(path, len, "not a value"));
        }
        let bytes = Bytes::from(bytes);
        let value = bytes.slice(HEAD..);
        let is_valid = bytes.starts_with(&MAGIC)
            && u32_at(&bytes, 8).is_some_and(|len| len as usize == value.len())
            && u32_at(&bytes, 12) == Some(crc(name, &value));
        if is_valid { Ok(Some(value)) } else { Err(damaged(path, len, "the value is damaged")) }
    }

    fn write(&mut self, name: &str, value: &[u8]) -> Result<(), WalError> {
        self.check_alive()?;
        let bytes = encode(name, value);
        let path = self.path(name);
        let failed = || WalError::io(format!("writing {}", path.display()));
        let done = match replace(&*self.files, &path, &bytes).map_err(failed()) {
            Err(error) if error.is_full() => return owned::discard(&*self.files, &path).and(Err(error)),
            done => done.and_then(|()| self.files.sync_dir(&self.dir).map_err(failed())),
        };
        self.failed = done.err();
        self.check_alive()
    }
}

/// Creates and locks a directory, removes unfinished files whose final names `is_ours` accepts, and makes the names in it durable.
pub(crate) fn open_dir(
    files: &dyn Files,
    dir: &Path,
    is_ours: fn(&str) -> bool,
) -> Result<Box<dyn Send + Sync>, WalError> {
    let lock = lock_dir(files, dir)?;
    owned::remove_unfinished(files, dir, is_ours)?;
    files.sync_dir(dir).map_err(WalError::io(format!("syncing {}", dir.display())))?;
    Ok(lock)
}

fn damaged(file: PathBuf, to: u64, reason: &'static str) -> WalError {
    WalError::Corrupt(Damage { file, from: 0, to, reason })
}

fn encode(name: &str, value: &[u8]) -> Vec<u8> {
    let len = u32::try_from(value.len()).unwrap_or(u32::MAX).to_le_bytes();
    [&MAGIC[..], &len, &crc(name, value).to_le_bytes(), value].concat()
}

fn crc(name: &str, value: &[u8]) -> u32 {
    let len = u32::try_from(value.len()).unwrap_or(u32::MAX).to_le_bytes();
    [name.as_bytes(), &len, value].iter().fold(0, |crc, part| crc32c::crc32c_append(crc, part))
}

pub(crate) fn fatal(path: &Path, what: impl std::fmt::Display) -> StoreError {
    StoreError::Fatal(format!("{}: {what}", path.display()))
}

impl StateStore for FileStateStore {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        check_name(name)?;
        self.read(name).map_err(|error| StoreError::Fatal(error.to_string()))
    }

    fn set(&mut self, name: &str, value: &[u8]) -> Result<(), StoreError> {
        check_name(name)?;
        if value.len() > LIMIT {
            return Err(StoreError::Misuse("a value of more than 16 MiB"));
        }
        self.write(name, value).map_err(|error| match self.failed {
            None if error.is_full() => StoreError::Full,
            _ => StoreError::Fatal(error.to_string()),
        })
    }

    fn is_exclusive(&self) -> bool {
        true
    }
}

/// Atomically replaces the content of `path`. It is durable once the directory is synced.
fn replace(files: &dyn Files, path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    owned::check(files, path, MAGIC)?;
    let temporary = owned::temporary(path);
    let file = files.create(&temporary, 0)?;
    file.write_at(bytes, 0)?;
    file.sync_data()?;
    files.rename(&temporary, path)
}

impl std::fmt::Debug for FileStateStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileStateStore").field("dir", &self.dir).finish_non_exhaustive()
    }
}
