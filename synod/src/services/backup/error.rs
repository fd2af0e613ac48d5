use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod_transport::store::StoreError;
use synod_wal::WalError;

use crate::base::error::StartError;
use crate::base::error::groups::GroupError;
use crate::services::admin::AdminError;

/// Why a backup, a restore or an inspection has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The cluster has refused the backup, or hasn't delivered it. No file was left.
    #[error(transparent)]
    Cluster(#[from] AdminError),
    /// The group with this name has refused the backup, or hasn't delivered its state. No file was left.
    #[error("cannot back up the group {0:?}: {1}")]
    Group(String, #[source] AdminError),
    /// The application can't write the state for a new backup. No file was left.
    #[error("cannot write the state: {0}")]
    State(String),
    /// A file or a directory can't be read or written.
    #[error("{0}: {1}")]
    Io(PathBuf, #[source] io::Error),
    /// There is something at the path of a new backup. It is unchanged.
    #[error("{0} exists, and a backup never replaces anything; choose another name")]
    Exists(PathBuf),
    /// The file is empty or has another format. Nothing was changed.
    #[error("{0} is not a Synod backup")]
    NotABackup(PathBuf),
    /// The backup is truncated, or a checksum is wrong. Nothing was changed, unless the file changed during a restore.
    #[error("the backup {0} is damaged: {1}")]
    Damaged(PathBuf, String),
    /// A later release has written the backup, with this format version. Nothing was changed.
    #[error("the backup {0} has format version {1}, which this program can't read; use a newer one")]
    Newer(PathBuf, u32),
    /// The target of a restore contains something. It is unchanged.
    #[error(
        "{0} is not empty; restore into a new or empty data directory. If it is a node's, stop all old nodes and move their directories away"
    )]
    NotEmpty(PathBuf),
    /// The directory has no node's identity.
    #[error("{0} is not the data directory of a Synod node")]
    NotADataDirectory(PathBuf),
    /// A running node or a restore has locked the data directory. Nothing was changed.
    #[error("{0} is in use by a running node or a restore; stop it first")]
    InUse(PathBuf),
    /// The system's clock is behind the time or the indexes of the backup, so tokens and ids could repeat. Nothing was restored. If an earlier
    /// clock was ahead instead, see [`RecoveryOptions`](crate::RecoveryOptions).
    #[error(
        "this host's clock is behind the time of the backup, so tokens and ids could repeat; correct the clock. If it is right and the leader's was ahead, use `--ignore-backup-time`, or `--clock-offset` if that clock has made Snowflake ids or restored the cluster (in a program: `RecoveryOptions`)"
    )]
    Clock,
    /// Even with these [`RecoveryOptions`](crate::RecoveryOptions), tokens or ids could repeat. The backup shows that a clock was ahead by more
    /// than this. Nothing was restored.
    #[error(
        "the backup is more than {} s ahead of this host's clock, so tokens and ids could repeat; use a `--clock-offset` (in a program: `RecoveryOptions::clock_offset`) of at least the error of the wrong clock",
        .0.as_secs()
    )]
    ClockOffset(Duration),
    /// A store has failed. A restore can be repeated, and no node starts on what it has left.
    #[error(transparent)]
    Store(#[from] StartError),
    /// The backup has no state of a group with this name. Nothing was changed.
    #[error("the backup {0} has no group {1:?}")]
    NoSuchGroup(PathBuf, String),
    /// The restore of the group with this name was refused or interrupted. If only its last step timed out, it may still succeed.
    #[error("cannot restore the group {0:?}: {1}")]
    Restore(String, #[source] GroupError),
}

impl BackupError {
    pub(crate) fn io(path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| Self::Io(path.to_owned(), error)
    }
}

impl From<StoreError> for BackupError {
    fn from(error: StoreError) -> Self {
        Self::Store(error.into())
    }
}

impl From<WalError> for BackupError {
    fn from(error: WalError) -> Self {
        Self::Store(error.into())
    }
}
