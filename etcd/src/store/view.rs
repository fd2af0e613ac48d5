//! How the history reaches the watches.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, oneshot};

use super::history::History;
use crate::wire::log::Accounts;

/// The history after the command with this log index.
pub(crate) struct View {
    pub(crate) index: u64,
    pub(crate) history: History,
    pub(crate) accounts: Arc<Accounts>,
}

/// Gets a view right from the command that changes the history, which saves a read of the node, with two hand-overs between threads.
///
/// It is only a shortcut. A view makes the next command copy its path in the history's tree, so the subscriber must ask for each view.
/// Changes are not reported while no request is pending.
#[derive(Default)]
pub(crate) struct Subscription {
    next: Mutex<Option<oneshot::Sender<View>>>,
    /// Notified when a snapshot begins to replace the state.
    pub(crate) cleared: Notify,
}

impl Subscription {
    pub(crate) fn next_change(&self) -> oneshot::Receiver<View> {
        let (sender, view) = oneshot::channel();
        *self.lock() = Some(sender);
        view
    }

    pub(super) fn offer(&self, view: impl FnOnce() -> View) {
        let Some(sender) = self.lock().take() else { return };
        // The subscriber may have stopped waiting.
        drop(sender.send(view()));
    }

    fn lock(&self) -> MutexGuard<'_, Option<oneshot::Sender<View>>> {
        self.next.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
