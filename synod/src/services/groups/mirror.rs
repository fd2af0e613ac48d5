//! The catalog as this node has applied it, for tasks that must not wait for the default group's thread.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use super::catalog::{Catalog, NO_GROUP};

#[derive(Default, Debug)]
pub(crate) struct Mirror {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default, Debug)]
struct State {
    catalog: Catalog,
    version: u64,
    /// The groups that have changed since the last [`Mirror::take`]. `None` stands for all.
    changed: Option<BTreeSet<u64>>,
}

impl Mirror {
    /// `changed` is as in [`Mirror::take`].
    pub(crate) fn publish(&self, catalog: Catalog, changed: Option<BTreeSet<u64>>) {
        let mut state = self.lock();
        state.version +=
            u64::from(changed.as_ref().is_none_or(|it| it.iter().any(|group| *group != NO_GROUP)));
        state.changed = state.changed.take().zip(changed).map(|(mut all, more)| {
            all.extend(more);
            all
        });
        state.catalog = catalog;
        self.changed.notify_one();
    }

    pub(crate) fn read<R>(&self, read: impl FnOnce(&Catalog) -> R) -> R {
        read(&self.lock().catalog)
    }

    /// Changes whenever something does that a placement depends on.
    pub(crate) fn version(&self) -> u64 {
        self.lock().version
    }

    /// For one reader: the catalog, and the groups that have changed since the last call. `None` stands for all.
    pub(crate) fn take(&self) -> (Catalog, Option<BTreeSet<u64>>) {
        let mut state = self.lock();
        (state.catalog.clone(), state.changed.replace(BTreeSet::new()))
    }

    /// For the same reader: waits for a change.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
