//! Takes a backup: the default group first, and then the groups in its catalog.

use std::path::Path;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::error::BackupError;
use super::file::{BackupInfo, End, Unfinished};
use super::groups;
use super::transfer::{Failures, Transfer};
use crate::base::environment::Environment;
use crate::services::admin::Admin;

impl Admin {
    /// Writes the state of the running cluster to a new file, with its sessions, locks and registers. The backup contains every write that
    /// was acknowledged before this call. [`backup::restore`](crate::backup::restore) makes a new cluster from it.
    ///
    /// The file has mode 0600, and gets its name only after it was synced and read back. The leader freezes its state as for a snapshot, and
    /// streams it while commands continue. If the leader fails, the backup begins again, twice at most. The
    /// [timeout](Self::with_timeout) limits the wait for each attempt to start, and not the transfer.
    ///
    /// The file also has all [groups](crate::groups) that exist when the default group is frozen. Each is frozen later, on its own leader and
    /// with attempts of its own, so groups aren't consistent with each other. One that is deleted before its turn isn't restored.
    ///
    /// It fetches up to 1 MiB per round trip, which allows 10 MiB/s with a round trip of 100 ms.
    ///
    /// # Errors
    /// [`BackupError::Exists`], [`BackupError::Cluster`], [`BackupError::Group`] or [`BackupError::Io`]. The temporary file is removed then,
    /// and also if you drop the future.
    pub async fn backup(&self, path: impl AsRef<Path>) -> Result<BackupInfo, BackupError> {
        self.fetch_quietly(path.as_ref()).await
    }

    /// Like [`backup`](Self::backup), and reports the bytes that are done and their total. The total can grow, and both begin again with a new
    /// attempt. To learn the total, the leader reads a state in a database twice.
    ///
    /// # Errors
    /// Like [`backup`](Self::backup).
    pub async fn backup_with_progress(
        &self,
        path: impl AsRef<Path>,
        progress: impl FnMut(u64, u64),
    ) -> Result<BackupInfo, BackupError> {
        self.fetch(path.as_ref(), true, progress).await
    }

    fn fetch_quietly<'a>(&'a self, path: &'a Path) -> BoxFuture<'a, Result<BackupInfo, BackupError>> {
        Box::pin(self.fetch(path, false, |_, _| ()))
    }

    async fn fetch(
        &self,
        path: &Path,
        measure: bool,
        mut progress: impl FnMut(u64, u64),
    ) -> Result<BackupInfo, BackupError> {
        let (environment, mut failures) = (Environment::default(), Failures::default());
        let (random, path) = (environment.random().map_err(BackupError::io(path))?, path.to_owned());
        let file = Arc::new(environment.blocking(move || Unfinished::create(&path, random)).await?);
        let (state, ids, hosts) = loop {
            let mut transfer = Transfer::begin(Arc::clone(&self.cluster), measure, self.timeout).await?;
            match transfer.receive(&file, 0, &mut progress).await {
                Ok(state) => break (state, std::mem::take(&mut transfer.groups), transfer.hosts.take()),
                Err(error) => failures.tolerate(error)?,
            }
        };
        let mut end = End::after(&state);
        if !ids.is_empty() {
            end = groups::save(self, ids, (&file, end), &mut progress).await?;
        }
        environment.blocking(move || file.finish(&state, end, hosts.as_ref())).await
    }
}
