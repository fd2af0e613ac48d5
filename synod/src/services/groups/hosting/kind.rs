//! The applications that groups can run.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use synod_service::internal::Feed;
use synod_service::{App, Replica, StoreError};
use synod_transport::log::Entry;
use synod_transport::service::Service;

use crate::replica::erased::{AnyService, AppType, migration};
use crate::services::builtin::Builtins;

/// How many bytes of commands and replies a group keeps while nobody watches it.
pub(super) const WATCH_BYTES: usize = 256 << 10;

pub(crate) type Kinds = BTreeMap<String, Arc<Kind>>;

/// Takes the indexes of the entries to skip.
type New = dyn Fn(Vec<u64>) -> Result<(AnyService, Feed), StoreError> + Send + Sync;

#[derive(Clone)]
pub(crate) struct Kind {
    new: Arc<New>,
    /// The entries whose commands aren't executed: a group's id, and an index.
    pub(crate) skipped: Vec<(u64, u64)>,
    pub(super) app: AppType,
}

impl Kind {
    pub(crate) fn of<A: App>(new: impl Fn() -> A + Send + Sync + 'static) -> Self {
        let new = move |skipped: Vec<u64>| {
            let app = new();
            if app.stored()?.is_some() {
                return Err(StoreError::Misuse("the state of a group must be in memory, not in a database"));
            }
            // A group has no locks, and these refuse every fenced command.
            let mut replica = Replica::new(app)?.with_any_extension(Builtins::empty(None))?;
            // No release that writes postcard has groups.
            replica.apply(&[Entry { payload: migration(), ..Entry::default() }], &mut Vec::new())?;
            let feed = replica.feed();
            feed.trim(WATCH_BYTES);
            Ok((AnyService::new(skipped.into_iter().fold(replica, Replica::skip)), feed))
        };
        Self { new: Arc::new(new), skipped: Vec::new(), app: AppType::of::<A>() }
    }

    /// The state of a new group, and where its watches get their changes.
    pub(super) fn create(&self, group: u64) -> Result<(AnyService, Feed), StoreError> {
        let skipped = self.skipped.iter().filter(|(id, _)| *id == group).map(|(_, index)| *index).collect();
        catch_unwind(AssertUnwindSafe(|| (self.new)(skipped)))
            .unwrap_or(Err(StoreError::Misuse("the function that creates the application has panicked")))
    }
}
