//! Sends one group of a backup to a running cluster.

use std::path::Path;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::error::BackupError;
use super::file::{BackupFile, Section};
use super::states::is_first_state;
use crate::base::error::groups::GroupError;
use crate::base::message::catalog::{CatalogRequest, GroupSpec, RestoreRequest};
use crate::services::groups::client::Groups;
use crate::services::groups::info::GroupInfo;

impl Groups {
    /// Restores one group from a [backup](crate::Admin::backup) of this or another cluster, while the others serve. The group must not exist,
    /// or have no copy left. It returns once the group serves from one replica, and placement then adds the others.
    ///
    /// The result is a new group with the same name, kind, protocol and number of replicas. **Writes from after the backup are gone**, and
    /// clients of the old group are refused: [`open`](Self::open) it again.
    ///
    /// `progress` gets the bytes that were sent and their total. The [timeout](Self::with_timeout) applies to each step, and the last one
    /// includes reading and saving the whole state.
    ///
    /// # Errors
    /// [`BackupError::NoSuchGroup`], [`BackupError::Damaged`] and the like before anything has changed. After [`BackupError::Restore`], or if
    /// you drop the future, the group may exist without a replica. It then serves no requests until you repeat this or delete it.
    pub async fn restore(
        &self,
        name: &str,
        backup: impl AsRef<Path>,
        mut progress: impl FnMut(u64, u64) + Send,
    ) -> Result<GroupInfo, BackupError> {
        self.upload((name, None), backup.as_ref(), &mut progress).await
    }

    /// Like [`restore`](Self::restore), for a new group whose first state is in a file from [`backup::create`](crate::backup::create).
    ///
    /// # Errors
    /// Like [`restore`](Self::restore). It is refused if the group exists and has data, or if the file is the backup of a cluster.
    pub async fn import(
        &self,
        name: &str,
        spec: impl Into<GroupSpec>,
        backup: impl AsRef<Path>,
        mut progress: impl FnMut(u64, u64) + Send,
    ) -> Result<GroupInfo, BackupError> {
        self.upload((name, Some(spec.into())), backup.as_ref(), &mut progress).await
    }

    /// Only a first state comes with a `spec`.
    fn upload<'a>(
        &'a self,
        (name, spec): (&'a str, Option<GroupSpec>),
        path: &'a Path,
        progress: &'a mut (dyn FnMut(u64, u64) + Send),
    ) -> BoxFuture<'a, Result<GroupInfo, BackupError>> {
        Box::pin(async move {
            let (environment, path, wanted) = (&self.link.environment, path.to_owned(), name.to_owned());
            let open =
                move || BackupFile::open(&path).and_then(|it| Ok((find(&it, &wanted, spec)?, Arc::new(it))));
            let ((spec, section), file) = environment.blocking(open).await?;
            let failed = |error: GroupError| BackupError::Restore(name.to_owned(), error);

            let begin = announce(name, spec, &section);
            let (id, max_bytes): (u64, usize) =
                self.ask(CatalogRequest::Restore(begin)).await.map_err(failed)?;
            let mut offset = 0;
            while offset < section.len {
                let file = Arc::clone(&file);
                let chunk =
                    environment.blocking(move || file.chunk(&section, offset, max_bytes.max(1))).await?;
                let (len, write) =
                    (chunk.len() as u64, RestoreRequest::Write { id, offset, chunk: chunk.into() });
                self.ask::<()>(CatalogRequest::Restore(write)).await.map_err(failed)?;
                offset += len;
                progress(offset, section.len);
            }
            let finished = self.ask::<()>(CatalogRequest::Restore(RestoreRequest::Finish { id })).await;
            finished.map_err(|error| failed(may_continue(error)))?;
            self.leader(name).await.map_err(failed)?;
            self.get(name).await.map_err(failed)
        })
    }
}

/// Finds and verifies the state of a group.
fn find(file: &BackupFile, name: &str, spec: Option<GroupSpec>) -> Result<(GroupSpec, Section), BackupError> {
    match spec {
        None => file.find_group(name).map(|(definition, section)| (GroupSpec::like(definition), section)),
        Some(spec) if is_first_state(file.info.cluster) => {
            file.read(&file.state, |_, _| Ok(())).map(|()| (spec, file.state))
        }
        Some(_) => {
            let why = "only a file from `backup::create` can be imported; restore the groups of a cluster's backup instead";
            Err(BackupError::Restore(name.to_owned(), GroupError::Refused(why.to_owned())))
        }
    }
}

/// Adds to a timeout error that the restore may still succeed. The leader finishes the last step even if its caller has given up.
fn may_continue(error: GroupError) -> GroupError {
    let GroupError::Unavailable(why) = error else { return error };
    GroupError::Unavailable(format!(
        "{why}. A large state needs a longer timeout, but the restore may still succeed: it has once the group has a replica"
    ))
}

fn announce(name: &str, spec: GroupSpec, &Section { last, len, checksum, .. }: &Section) -> RestoreRequest {
    let (term, index) = (last.term.get(), last.index.get());
    RestoreRequest::Begin { name: name.to_owned(), spec, term, index, len, checksum }
}
