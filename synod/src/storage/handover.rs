//! Keeps a data directory usable for its owner after root has worked in it, as in a restore or a recovery under `sudo`.

use std::path::{Path, PathBuf};

/// When this is dropped in a process of root, the node's files go to the owner of the data directory. A data directory that didn't exist goes to the
/// owner of the directory in which it was created.
pub(crate) struct Handover {
    /// The data directory, or else the closest directory above it that existed.
    existing: PathBuf,
    /// From there to the data directory.
    created: PathBuf,
    names: &'static [&'static str],
}

impl Handover {
    /// Call it before anything is created. `names` are the node's entries in the directory, whose path must be absolute.
    pub(crate) fn new(directory: &Path, names: &'static [&'static str]) -> Self {
        let existing = directory.ancestors().find(|path| path.exists()).unwrap_or(directory);
        let created = directory.strip_prefix(existing).unwrap_or(Path::new(""));
        Self { existing: existing.to_owned(), created: created.to_owned(), names }
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        if let Err(error) = os::hand_over(&self.existing, &self.created, self.names) {
            let directory = self.existing.join(&self.created);
            tracing::warn!("some files in {} still belong to root: {error}", directory.display());
        }
    }
}

/// New files inherit the access control list of their directory.
#[cfg(not(unix))]
mod os {
    use std::path::Path;

    #[allow(clippy::unnecessary_wraps, reason = "it can fail on Unix")]
    pub(super) fn hand_over(_: &Path, _: &Path, _: &[&str]) -> std::io::Result<()> {
        Ok(())
    }
}

/// The owner can change the directory at any moment. So every step is relative to an open directory, and no link leads to files of others.
#[cfg(unix)]
mod os {
    use std::ffi::OsStr;
    use std::fs::{File, Metadata};
    use std::io;
    use std::os::unix::ffi::OsStrExt as _;
    use std::os::unix::fs::{MetadataExt as _, fchown};
    use std::path::Path;

    use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, openat, statat};
    use rustix::io::Errno;

    const MAX_DEPTH: usize = 16;
    const STICKY: u32 = 0o1000;
    const READ: OFlags = OFlags::RDONLY.union(OFlags::NONBLOCK).union(OFlags::NOCTTY).union(OFlags::CLOEXEC);

    pub(super) fn hand_over(existing: &Path, created: &Path, names: &[&str]) -> io::Result<()> {
        if !rustix::process::geteuid().is_root() {
            return Ok(());
        }
        let mut directory = match File::open(existing) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened?,
        };
        let owner = directory.metadata()?;
        // A sticky directory is shared, so its owner has no claim to what others create in it.
        if owner.uid() == 0 || owner.mode() & STICKY != 0 {
            return Ok(());
        }
        for name in created {
            let Some(next) = open(&directory, name)? else { return Ok(()) };
            give(&next, &owner)?;
            directory = next;
        }
        for name in names.iter().map(OsStr::new) {
            if let Some(entry) = open(&directory, name)?.or_else(|| linked(&directory, name, &owner)) {
                give_all(&entry, &owner, MAX_DEPTH)?;
            }
        }
        Ok(())
    }

    /// A store may be a link to another disk, if that directory has the same owner.
    fn linked(directory: &File, name: &OsStr, owner: &Metadata) -> Option<File> {
        let target = File::from(openat(directory, name, READ | OFlags::DIRECTORY, Mode::empty()).ok()?);
        target.metadata().is_ok_and(|it| it.uid() == owner.uid()).then_some(target)
    }

    /// `None` unless it is a regular file or a directory.
    fn open(directory: &File, name: &OsStr) -> io::Result<Option<File>> {
        let opened = statat(directory, name, AtFlags::SYMLINK_NOFOLLOW).and_then(|found| {
            let kind = FileType::from_raw_mode(found.st_mode);
            let is_plain = matches!(kind, FileType::RegularFile | FileType::Directory);
            is_plain.then(|| openat(directory, name, READ | OFlags::NOFOLLOW, Mode::empty())).transpose()
        });
        match opened {
            Err(Errno::NOENT) => Ok(None),
            opened => Ok(opened?.map(File::from)),
        }
    }

    fn give_all(entry: &File, owner: &Metadata, depth: usize) -> io::Result<()> {
        if entry.metadata()?.is_dir() {
            let depth =
                depth.checked_sub(1).ok_or_else(|| io::Error::other("its directories nest too deeply"))?;
            for found in Dir::read_from(entry)? {
                let found = found?;
                let name = OsStr::from_bytes(found.file_name().to_bytes());
                if [".", "..", "lost+found"].map(OsStr::new).contains(&name) {
                    continue;
                }
                open(entry, name)?.map_or(Ok(()), |child| give_all(&child, owner, depth))?;
            }
        }
        give(entry, owner)
    }

    /// A file with a second name may be anybody's.
    fn give(entry: &File, owner: &Metadata) -> io::Result<()> {
        let found = entry.metadata()?;
        if found.uid() == 0 && (found.is_dir() || found.nlink() == 1) {
            fchown(entry, Some(owner.uid()), Some(owner.gid()))?;
        }
        Ok(())
    }
}
