use std::fmt;
use std::io;
use std::ops::Range;
use std::path::PathBuf;

/// Why a directory could not be opened, why a write-ahead log has stopped, or why a call of a [`PlainLog`](crate::PlainLog) has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WalError {
    /// Another log has this directory open, in this process or another one. Nothing was changed.
    #[error("{0} is in use by another store; stop the program that uses it first")]
    Locked(PathBuf),
    /// Durable data is damaged or missing. Nothing was changed. Restore the directory, or let the node join the cluster
    /// again as a new member. Never just delete the damaged part.
    #[error(transparent)]
    Corrupt(Damage),
    /// The operating system reported an error. If it was writing, an open log has stopped for good.
    #[error("{what}: {message}")]
    Io {
        /// What we were doing.
        what: String,
        /// The operating system's message.
        message: String,
        /// The kind of error.
        kind: io::ErrorKind,
    },
    /// An option is out of range; the text says which. Nothing was changed.
    #[error("{0}")]
    Options(&'static str),
    /// A later release has written this file. Nothing was changed. Use that release.
    #[error(
        "{file} has format version {found}, but this program reads only up to version {supported}; use a newer program"
    )]
    Newer {
        /// The file, or the directory.
        file: PathBuf,
        /// Its version.
        found: u32,
        /// The highest version that this program reads.
        supported: u32,
    },
    /// The directory belongs to another kind of log (plain, single or shared), or to a node. Nothing that was durable has changed.
    #[error("{dir} contains {found}")]
    #[non_exhaustive]
    WrongKind {
        /// The directory.
        dir: PathBuf,
        /// What it contains.
        found: &'static str,
    },
    /// The caller has passed a record or a batch that is too large. Nothing was changed.
    #[error("the records need at least {bytes} bytes, but one append takes at most {limit}; split them")]
    #[non_exhaustive]
    TooLarge {
        /// The size up to the first record that doesn't fit, with 24 bytes for each record's header.
        bytes: usize,
        /// The limit, which is 512 MiB.
        limit: usize,
    },
    /// The caller has named a record that was removed, or an index beyond the next one. Nothing was changed.
    #[error("index {index} is outside the log, whose indexes are {indexes:?}")]
    #[non_exhaustive]
    OutOfRange {
        /// The caller's index.
        index: u64,
        /// The indexes of the log's records.
        indexes: Range<u64>,
    },
    /// A truncation has removed records that an iterator had yet to read. The log still works.
    #[error("the log was truncated during a read, which has stopped before index {index}")]
    #[non_exhaustive]
    Truncated {
        /// The first index that the iterator has not returned.
        index: u64,
    },
    /// The disk of an open plain log is full or has failed. All further writes fail too, and only opening the log again shows whether the
    /// failed one took effect.
    #[error("{0}; remove the cause, then drop the log and open it again")]
    Failed(String),
}

impl WalError {
    pub(crate) fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io { what: what.into(), message: error.to_string(), kind: error.kind() }
    }

    pub(crate) fn is_full(&self) -> bool {
        matches!(self, Self::Io { kind, .. } if is_full(*kind))
    }
}

/// Whether an operation has failed for lack of disk space.
pub(crate) fn is_full(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// A range of bytes that differs from what was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// The file.
    pub file: PathBuf,
    /// Offset of the first byte.
    pub from: u64,
    /// Offset after the last byte.
    pub to: u64,
    /// What is wrong.
    pub reason: &'static str,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: bytes {} to {}: {}", self.file.display(), self.from, self.to, self.reason)
    }
}

impl std::error::Error for Damage {}
