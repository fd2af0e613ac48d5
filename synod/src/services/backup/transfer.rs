//! Fetches one frozen state from a leader, with several chunks in flight.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::error::BackupError;
use super::file::{Saved, Unfinished};
use crate::base::environment::Environment;
use crate::base::message::backup::{BackupRequest, Chunk, Origin};
use crate::base::message::rivalry::Hosts;
use crate::net::rpc::{Request, Response, Rpc, until_final};
use crate::services::admin::AdminError;

/// How often the transfer of a state begins.
const MAX_ATTEMPTS: u32 = 3;
/// The most chunks that are requested or wait for their turn.
const MAX_WINDOW: usize = 4;
/// A slower read halves the window. A leader with many unsent chunks reads no requests, and would take the client for gone.
const SLOW_READ: Duration = Duration::from_secs(2);
const CANCEL_TIMEOUT: Duration = Duration::from_secs(1);

/// A frozen state on the leader. Dropping this releases it, if the leader is reachable. Otherwise it expires.
pub(crate) struct Transfer {
    cluster: Arc<dyn Rpc>,
    id: u64,
    pub(crate) origin: Origin,
    /// The groups that have replicas in this state's catalog.
    pub(super) groups: Vec<u64>,
    /// Only for the default group, and not from release 7.
    pub(super) hosts: Option<Hosts>,
    is_complete: bool,
    reads: JoinSet<(Response, Duration)>,
    /// It grows with each numbered chunk, so that a small state costs few surplus requests.
    window: usize,
    received: BTreeMap<u64, Chunk>,
    next_number: u64,
    /// Why a read has failed. That is no error if it was beyond the end.
    failure: Option<Response>,
}

impl Transfer {
    pub(crate) async fn begin(
        cluster: Arc<dyn Rpc>,
        measure: bool,
        timeout: Duration,
    ) -> Result<Self, AdminError> {
        let request = Request::Backup(BackupRequest::BeginWithGroups { measure });
        let response = until_final(&*cluster, &request, timeout).await;
        let Response::Done(reply) = response else { return Err(failure(&response, "")) };
        let ((id, origin), rest) = postcard::take_from_bytes(&reply).map_err(unexpected)?;
        let (groups, rest) = if rest.is_empty() {
            (Vec::new(), rest)
        } else {
            postcard::take_from_bytes(rest).map_err(unexpected)?
        };
        let hosts = if rest.is_empty() { None } else { postcard::from_bytes(rest).map_err(unexpected)? };
        let (reads, received, next_number, failure) = Default::default();
        Ok(Self {
            cluster,
            id,
            origin,
            groups,
            hosts,
            is_complete: false,
            reads,
            window: 1,
            received,
            next_number,
            failure,
        })
    }

    /// Writes the state to the file, from this offset on.
    pub(super) async fn receive(
        &mut self,
        file: &Arc<Unfinished>,
        start: u64,
        progress: &mut impl FnMut(u64, u64),
    ) -> Result<Saved, BackupError> {
        let (mut done, mut known) = (0, 0);
        loop {
            let Chunk { bytes, total, checksum } = self.next().await?;
            let (file, offset) = (Arc::clone(file), start + done);
            done += bytes.len() as u64;
            Environment::default().blocking(move || file.write(offset, &bytes)).await?;
            known = if self.is_complete { done } else { total.max(known) };
            progress(done, known);
            if let Some(checksum) = checksum {
                return Ok(Saved { origin: self.origin, len: done, checksum });
            }
        }
    }

    /// Returns the state, or `None` as soon as it turns out to be longer than `max_bytes`.
    pub(super) async fn collect(mut self, max_bytes: u64) -> Result<Option<(Saved, Vec<u8>)>, AdminError> {
        let mut state = Vec::new();
        loop {
            let Chunk { bytes, total, checksum } = self.next().await?;
            state.extend_from_slice(&bytes);
            let len = state.len() as u64;
            match checksum {
                Some(checksum) => return Ok(Some((Saved { origin: self.origin, len, checksum }, state))),
                None if total.max(len) > max_bytes => return Ok(None),
                None => {}
            }
        }
    }

    pub(crate) async fn next(&mut self) -> Result<Chunk, AdminError> {
        loop {
            if let Some(chunk) = self.received.remove(&self.next_number) {
                (self.next_number, self.is_complete) = (self.next_number + 1, chunk.checksum.is_some());
                return Ok(chunk);
            }
            while self.failure.is_none() && self.reads.len() + self.received.len() < self.window {
                let (cluster, read) = (Arc::clone(&self.cluster), BackupRequest::Read { id: self.id });
                let begun = Instant::now();
                self.reads
                    .spawn(async move { (cluster.request(Request::Backup(read)).await, begun.elapsed()) });
            }
            let Some(Ok((response, time))) = self.reads.join_next().await else {
                let lost = Response::NotDone("a chunk was lost".to_owned());
                return Err(failure(self.failure.as_ref().unwrap_or(&lost), "the backup was interrupted: "));
            };
            self.note(response)?;
            if time > SLOW_READ {
                self.window = (self.window / 2).max(1);
            }
        }
    }

    fn note(&mut self, response: Response) -> Result<(), AdminError> {
        let Response::Done(reply) = response else {
            // Only one read learns why the leader can't write its state. The others find that the backup has ended.
            if self.failure.is_none() || !response.is_temporary() {
                self.failure = Some(response);
            }
            return Ok(());
        };
        let (chunk, number): (Chunk, _) = postcard::from_bytes(&reply).map_err(unexpected)?;
        self.window = MAX_WINDOW.min(self.window + usize::from(!chunk.bytes.is_empty()));
        self.received.insert(number, chunk);
        Ok(())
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

/// Counts the transfers of one state that have failed.
#[derive(Default)]
pub(super) struct Failures(u32);

impl Failures {
    /// Returns the error unless the transfer may begin again.
    pub(super) fn tolerate(&mut self, error: BackupError) -> Result<(), BackupError> {
        self.0 += 1;
        match error {
            BackupError::Cluster(AdminError::Unavailable(why)) if self.0 < MAX_ATTEMPTS => {
                tracing::warn!("a backup begins again: {why}");
                Ok(())
            }
            error => Err(error),
        }
    }
}

/// Converts a failed response to an error. Only the message of a temporary failure gets `prefix`.
fn failure(response: &Response, prefix: &str) -> AdminError {
    match response.is_temporary() {
        true => AdminError::Unavailable(format!("{prefix}{response}")),
        false => AdminError::Refused(response.to_string()),
    }
}

fn unexpected(error: impl std::fmt::Display) -> AdminError {
    AdminError::Refused(format!("unexpected response: {error}"))
}
