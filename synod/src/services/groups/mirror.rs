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
    /// Replaces the catalog, and wakes the reader. `changed` is as in [`Mirror::take`].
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

    /// A counter that grows with every change of the catalog that can affect placement.
    pub(crate) fn version(&self) -> u64 {
        self.lock().version
    }

    /// Returns the catalog, and the groups that have changed since the last call, where `None` stands for all. Only one task may call this.
    pub(crate) fn take(&self) -> (Catalog, Option<BTreeSet<u64>>) {
        let mut state = self.lock();
        (state.catalog.clone(), state.changed.replace(BTreeSet::new()))
    }

    /// Waits for a change. Only the task that calls `take` may call this.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
