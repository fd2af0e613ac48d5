//! Opens the database of a state, and lets a replica use it only if it belongs to that replica. All functions block.

use std::path::Path;

use synod_service::StoreError;
use synod_service::internal::Feed;
use synod_transport::ids::LogIndex;
use synod_transport::service::Service as _;

use super::erased::{AnyReplica, AnyService, AppType};
use crate::base::error::StartError;
use crate::storage::databases::Slot;
use crate::storage::directory::Directory;
use crate::storage::owner::{Content, Expected, Origin, Owner, Verdict, remedy};

/// A replica whose database, if it has one, hasn't been compared with the log yet.
pub(crate) struct Unchecked {
    service: AnyService,
    feed: Feed,
    app: AppType,
}

impl Unchecked {
    /// `open` creates the replica of an application with this type in a directory.
    pub(crate) fn open(
        app: AppType,
        slot: Slot,
        open: impl FnOnce(&Path) -> Result<(AnyService, Feed), StoreError>,
    ) -> Result<Self, StartError> {
        let unmarked = StartError::files("restrict access to the directory of the databases");
        let (mut service, feed) = match open(&slot.path) {
            Ok(opened) => opened,
            Err(error) => {
                slot.mark_used().map_err(unmarked)?;
                return Err(explain(error, &slot));
            }
        };
        if (app.replica)(&service).is_some_and(AnyReplica::has_database) {
            slot.mark_used().map_err(unmarked)?;
            service.slot = Some(slot);
        } else {
            slot.release();
        }
        Ok(Self { service, feed, app })
    }

    /// For a new node: where the data in the database comes from, if it has any.
    pub(crate) fn origin(&self) -> Result<Option<Origin>, StartError> {
        self.content().map_or(Ok(None), |content| content.origin())
    }

    /// For a throwaway state, whose database needs no owner. Fails unless the database is empty.
    pub(crate) fn into_empty(self) -> Result<(AnyService, Feed), StartError> {
        self.origin()?.map_or(Ok(()), |origin| origin.require(None))?;
        Ok((self.service, self.feed))
    }

    /// Whether the state has a database outside the directory that the node assigned to it.
    pub(crate) fn is_elsewhere(&self) -> bool {
        self.content().is_some_and(|content| !content.directory.exists())
    }

    /// Like [`claim`](Self::claim), for the default group of a node that starts or is recovered.
    pub(crate) fn claim_for(
        self,
        directory: &mut Directory,
        is_recovery: bool,
    ) -> Result<(AnyService, Feed), StartError> {
        let Some(content) = self.content() else { return Ok((self.service, self.feed)) };
        let (owner, expected) = directory.owner()?;
        // Require an owner at the next start only if that is safe: a database needn't sync, so it may lose a new owner but keep older commands.
        let stays_marked =
            content.applied == LogIndex::ZERO || (content.owner.is_some() && !expected.is_joining);
        let claimed = self.claim(if is_recovery { owner.recovering() } else { owner }, expected)?;
        if stays_marked {
            directory.record.set_database_marked()?;
        }
        Ok(claimed)
    }

    /// Checks the database against the replica's stores, and records `owner` in it. If the snapshot is ahead of the returned service, the caller
    /// must restore the snapshot before anything else, as a driver does.
    pub(crate) fn claim(
        mut self,
        owner: Owner,
        expected: Expected,
    ) -> Result<(AnyService, Feed), StartError> {
        if let Some(verdict) = self.content().map(|content| owner.judge(&content, expected)).transpose()? {
            (self.app.claim)(&mut self.service, &owner.encode(), verdict == Verdict::Rebuild)?;
        }
        Ok((self.service, self.feed))
    }

    fn content(&self) -> Option<Content<'_>> {
        let (slot, replica) = (self.service.slot.as_ref()?, (self.app.replica)(&self.service)?);
        Some(Content { applied: self.service.applied(), owner: replica.owner(), directory: &slot.path })
    }
}

/// Adds the remedy to an error from opening a database. A damaged database isn't reported as a damaged replica, because the log and snapshot are
/// intact.
fn explain(error: StoreError, slot: &Slot) -> StartError {
    match error {
        StoreError::Fatal(cause) | StoreError::Damaged(cause) if slot.path.exists() => StartError::Database(
            format!("cannot open the database: {cause}. If it is corrupt: {}", remedy(&slot.path)),
        ),
        StoreError::Damaged(cause) => StartError::Database(format!("cannot open the database: {cause}")),
        other => other.into(),
    }
}
