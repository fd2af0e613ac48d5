//! Runs one step of a snapshot on a thread of its own, which has the store meanwhile.

use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::{io, panic};

use synod_transport::host::internal::{Done, Guard, Task};
use synod_transport::store::{SnapshotMeta, SnapshotStore, StoreError};

type Store = Box<dyn SnapshotStore + Send>;
type Ended = (Option<Store>, Result<Done, StoreError>);

/// Dropping it waits for the thread, so that a node that has stopped no longer uses its store.
pub(super) struct Errand(Option<JoinHandle<Ended>>);

impl Errand {
    /// Takes the store, unless the thread can't start.
    pub(super) fn start(
        store: &mut Option<Store>,
        task: Task,
        snapshot: SnapshotMeta,
        guard: Guard,
    ) -> io::Result<Self> {
        let (lend, lent) = mpsc::sync_channel::<Store>(1);
        let thread = thread::Builder::new().name("synod-snapshot".to_owned()).spawn(move || {
            let mut store = lent.recv().ok();
            let result =
                store.as_deref_mut().map_or(Ok(Done::Unmarked), |store| task(store, snapshot, guard));
            (store, result)
        })?;
        *store = store.take().and_then(|store| lend.send(store).err()).map(|unsent| unsent.0);
        Ok(Self(Some(thread)))
    }

    pub(super) fn is_finished(&self) -> bool {
        self.0.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Returns the store and the result. A panic of the service or the store continues on the node's thread.
    pub(super) fn finish(mut self) -> Ended {
        let ended = self.0.take().map(|thread| thread.join().unwrap_or_else(|it| panic::resume_unwind(it)));
        ended.unwrap_or((None, Ok(Done::Unmarked)))
    }
}

impl Drop for Errand {
    fn drop(&mut self) {
        if self.0.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the service or the snapshot store has panicked while the node stopped");
        }
    }
}
