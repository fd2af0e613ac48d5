//! Fetches a backup from the leader, one chunk after the other.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::error::BackupError;
use super::file::{BackupInfo, Unfinished};
use super::message::{BackupRequest, Chunk, Origin};
use crate::admin::{Admin, AdminError};
use crate::environment::Environment;
use crate::rpc::{Request, Response, Rpc};

/// How often a backup begins.
const MAX_ATTEMPTS: u32 = 3;
const CANCEL_TIMEOUT: Duration = Duration::from_secs(1);

impl Admin {
    /// Writes the state of the running cluster to a new file, with its sessions, locks and registers. The backup contains every write that
    /// was acknowledged before this call. [`backup::restore`](crate::backup::restore) makes a new cluster from it.
    ///
    /// The file has mode 0600, and gets its name only after it was synced and read back. The leader freezes its state as for a snapshot, and
    /// streams it while commands continue. If the leader fails, the backup begins again, twice at most. The
    /// [timeout](Self::with_timeout) limits the wait for each beginning, and not the transfer.
    ///
    /// # Errors
    /// [`BackupError::Exists`], [`BackupError::Cluster`] or [`BackupError::Io`]. The temporary file is removed then, and also if you drop
    /// the future.
    pub async fn backup(&self, path: impl AsRef<Path>) -> Result<BackupInfo, BackupError> {
        self.fetch(path.as_ref(), false, |_, _| ()).await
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

    async fn fetch(
        &self,
        path: &Path,
        measure: bool,
        mut progress: impl FnMut(u64, u64),
    ) -> Result<BackupInfo, BackupError> {
        let (environment, mut attempts) = (Environment::default(), 1);
        let (random, path) = (environment.random().map_err(BackupError::io(path))?, path.to_owned());
        let file = Arc::new(environment.blocking(move || Unfinished::create(&path, random)).await?);
        loop {
            let begun = self.until_done(&Request::Backup(BackupRequest::Begin { measure })).await?;
            let (id, origin): (u64, Origin) = reply(begun)?;
            let mut transfer = Transfer { cluster: Arc::clone(&self.cluster), id, is_complete: false };
            match transfer.receive(&file, &mut progress).await {
                Ok((len, checksum)) => {
                    return environment.blocking(move || file.finish(&origin, len, checksum)).await;
                }
                Err(BackupError::Cluster(AdminError::Unavailable(why))) if attempts < MAX_ATTEMPTS => {
                    tracing::warn!("a backup begins again: {why}");
                    attempts += 1;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// A frozen state on the leader. Dropping this releases it, if the leader is reachable. Otherwise it expires.
struct Transfer {
    cluster: Arc<dyn Rpc>,
    id: u64,
    is_complete: bool,
}

impl Transfer {
    /// Returns the length of the state, and the leader's checksum.
    async fn receive(
        &mut self,
        file: &Arc<Unfinished>,
        progress: &mut impl FnMut(u64, u64),
    ) -> Result<(u64, u32), BackupError> {
        let (mut done, mut known) = (0, 0);
        loop {
            let response = self.cluster.request(Request::Backup(BackupRequest::Read { id: self.id })).await;
            let Chunk { bytes, total, checksum } = reply(response)?;
            self.is_complete = checksum.is_some();
            let (file, offset) = (Arc::clone(file), done);
            done += bytes.len() as u64;
            Environment::default().blocking(move || file.write(offset, &bytes)).await?;
            known = if self.is_complete { done } else { total.max(known) };
            progress(done, known);
            if let Some(checksum) = checksum {
                return Ok((done, checksum));
            }
        }
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        let Some(runtime) = tokio::runtime::Handle::try_current().ok().filter(|_| !self.is_complete) else {
            return;
        };
        let (cluster, cancel) =
            (Arc::clone(&self.cluster), Request::Backup(BackupRequest::Cancel { id: self.id }));
        runtime.spawn(async move {
            let response = timeout(CANCEL_TIMEOUT, cluster.request(cancel)).await;
            tracing::debug!("cancelled a backup: {response:?}");
        });
    }
}

fn reply<T: DeserializeOwned>(response: Response) -> Result<T, AdminError> {
    match response {
        Response::Done(reply) => postcard::from_bytes(&reply)
            .map_err(|error| AdminError::Refused(format!("unexpected response: {error}"))),
        response if response.is_temporary() => {
            Err(AdminError::Unavailable(format!("the backup was interrupted: {response}")))
        }
        response => Err(AdminError::Refused(response.to_string())),
    }
}
