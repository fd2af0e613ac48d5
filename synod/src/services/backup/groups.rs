//! Adds the groups to a backup: all that have replicas in the catalog of the saved default state.
//!
//! Small groups are fetched into memory, several at a time. The others then stream into the file in turn, and so do those whose transfer
//! was interrupted. So each state is contiguous, and no frozen state waits for another one.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::stream::{self, StreamExt as _};

use super::error::BackupError;
use super::file::{End, Saved, Unfinished};
use super::transfer::{Failures, Transfer};
use crate::base::environment::Environment;
use crate::base::error::groups::GroupError;
use crate::services::admin::{Admin, AdminError};
use crate::services::groups::client::{Groups, unlisted};

/// How many small groups are fetched at a time.
const CONCURRENCY: usize = 4;
const MAX_SMALL_BYTES: u64 = 4 << 20;

/// Appends these groups to the file, and returns its new end.
pub(super) async fn save(
    admin: &Admin,
    ids: Vec<u64>,
    (file, mut end): (&Arc<Unfinished>, End),
    progress: &mut impl FnMut(u64, u64),
) -> Result<End, BackupError> {
    let (source, mut large) = (Source::list(admin).await?, Vec::new());
    let mut small = stream::iter(ids).map(|id| source.fetch_small(id)).buffer_unordered(CONCURRENCY);
    while let Some(fetched) = small.next().await {
        match fetched? {
            (id, Some((saved, state))) => {
                end = add(file, end, id, saved, state).await?;
                progress(end.state_bytes, end.state_bytes);
            }
            (id, None) => large.push(id),
        }
    }
    for id in large {
        let progress = &mut |done, total: u64| {
            progress(end.state_bytes + done, end.state_bytes.saturating_add(total));
        };
        let saved = source.stream(id, file, end.next_state(), progress).await?;
        end = add(file, end, id, saved, Vec::new()).await?;
    }
    Ok(end)
}

/// Adds a group to the file. `unwritten` is the group's state, or empty if the state was already streamed to the file.
async fn add(
    file: &Arc<Unfinished>,
    end: End,
    id: u64,
    saved: Saved,
    unwritten: Vec<u8>,
) -> Result<End, BackupError> {
    let file = Arc::clone(file);
    let write =
        move || file.write(end.next_state(), &unwritten).and_then(|()| file.add_group(end, id, &saved));
    Environment::default().blocking(write).await
}

struct Source<'a> {
    admin: &'a Admin,
    groups: Groups,
    /// The group names by id, listed after the default state was frozen. So a group in that state is missing here only if it was deleted.
    names: BTreeMap<u64, String>,
}

impl<'a> Source<'a> {
    async fn list(admin: &'a Admin) -> Result<Self, AdminError> {
        let groups = admin.groups();
        let listed = groups.list().await.map_err(unlisted)?;
        Ok(Self { admin, groups, names: listed.into_iter().map(|it| (it.id, it.name)).collect() })
    }

    /// Returns the id, and the state unless that has to be [streamed](Self::stream).
    async fn fetch_small(&self, id: u64) -> Result<(u64, Option<(Saved, Vec<u8>)>), BackupError> {
        let Some(transfer) = self.begin(id).await? else {
            return Ok((id, Some((Saved::DELETED, Vec::new()))));
        };
        match transfer.collect(MAX_SMALL_BYTES).await {
            Ok(state) => Ok((id, state)),
            Err(error) => {
                // Leave the group to the streaming pass, which reports the error if it persists.
                tracing::debug!(group = id, %error, "the backup of a group is put off");
                Ok((id, None))
            }
        }
    }

    async fn stream(
        &self,
        id: u64,
        file: &Arc<Unfinished>,
        start: u64,
        progress: &mut impl FnMut(u64, u64),
    ) -> Result<Saved, BackupError> {
        let mut failures = Failures::default();
        while let Some(mut transfer) = self.begin(id).await? {
            let received = transfer.receive(file, start, progress).await;
            match received.map(Some).or_else(|error| failures.tolerate(error).map(|()| None)) {
                Ok(Some(saved)) => return Ok(saved),
                Ok(None) => {}
                Err(BackupError::Cluster(error)) => {
                    return self.fail_unless_deleted(id, error).await.map(|()| Saved::DELETED);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Saved::DELETED)
    }

    /// `None` if the group was deleted.
    async fn begin(&self, id: u64) -> Result<Option<Transfer>, BackupError> {
        if !self.names.contains_key(&id) {
            return Ok(None);
        }
        match Transfer::begin(self.groups.route(id), false, self.admin.timeout).await {
            Ok(transfer) => Ok(Some(transfer)),
            Err(error) => self.fail_unless_deleted(id, error).await.map(|()| None),
        }
    }

    /// Fails with `error` unless a linearizable read of the catalog shows that the group was deleted.
    async fn fail_unless_deleted(&self, id: u64, error: AdminError) -> Result<(), BackupError> {
        let Some(name) = self.names.get(&id) else { return Ok(()) };
        match self.groups.get(name).await {
            Err(GroupError::NotFound(_)) => Ok(()),
            Ok(successor) if successor.id != id => Ok(()),
            _ => Err(BackupError::Group(name.clone(), error)),
        }
    }
}
