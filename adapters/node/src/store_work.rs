//! What the snapshot store does on a thread of its own.

use bytes::Bytes;
use synod_transport::host::internal::{Admission, Done, Guard, Task};
use synod_transport::store::StoreError;
use synod_transport::store::snapshot::{Chunk, SnapshotMeta, SnapshotStore, receive};

use crate::background::Work;
use crate::error::{NodeError, SnapshotError};
use crate::request::{Part, SnapshotReply};

pub(crate) type Store = Box<dyn SnapshotStore + Send>;
/// How many bytes of the service's database a restore can reuse, if that is known.
pub(crate) type Reusable = Box<dyn Fn() -> Option<u64> + Send + Sync>;

/// The snapshot store and its next job.
pub(crate) struct StoreWork {
    /// Missing while the service is being restored from it.
    pub(crate) store: Option<Store>,
    pub(crate) job: Option<Job>,
    pub(crate) admission: Admission,
    pub(crate) reusable: Option<Reusable>,
    pub(crate) outcome: Option<Outcome>,
}

pub(crate) enum Job {
    /// Looks up the latest snapshot.
    Newest,
    /// Reads a part of the latest snapshot, with at most this many bytes.
    Read(Chunk, usize),
    /// Stores a part of a received snapshot.
    Receive(Chunk, Bytes),
    /// The same for a part that a caller has fetched. The protocol learns only of the whole snapshot.
    Install(Chunk, Part, SnapshotReply),
    /// Takes a step towards a snapshot, of which only the position and the configuration are known.
    Save(SnapshotMeta, Task, Guard),
    /// Measures the free space.
    FreeBytes,
}

pub(crate) enum Outcome {
    Newest(Option<SnapshotMeta>),
    /// The part, unless the latest snapshot is a different one.
    Read(Option<Bytes>),
    /// How many bytes of the snapshot are stored.
    Received(SnapshotMeta, u64),
    /// The snapshot doesn't fit.
    Refused(SnapshotMeta, StoreError),
    /// A part that a caller has fetched, but not the last one, is stored or doesn't fit.
    Fetched(Option<StoreError>),
    Done(Result<Done, StoreError>),
    FreeBytes(Option<u64>),
}

impl Work for StoreWork {
    fn run(&mut self) -> Result<(), NodeError> {
        let Some((store, job)) = self.store.as_mut().zip(self.job.take()) else { return Ok(()) };
        let reusable = || self.reusable.as_ref().and_then(|it| it());
        self.outcome = Some(match job {
            Job::Newest => Outcome::Newest(store.newest().map_err(NodeError::Snapshots)?),
            Job::Read(chunk, max_bytes) => {
                let is_newest = unless_fatal(store.newest())?.flatten().as_ref() == Some(&chunk.snapshot);
                let read = is_newest.then(|| unless_fatal(store.read_chunk(chunk.offset, max_bytes)));
                Outcome::Read(read.transpose()?.flatten())
            }
            Job::Receive(chunk, bytes) => {
                // After an error, the transfer begins again.
                let snapshot = chunk.snapshot.clone();
                match self
                    .admission
                    .check(store.as_mut(), &chunk, reusable)
                    .and_then(|()| receive(store.as_mut(), chunk, &bytes))
                {
                    Err(why @ StoreError::Stalled(_)) => Outcome::Refused(snapshot, why),
                    stored => Outcome::Received(snapshot, unless_fatal(stored)?.unwrap_or(0)),
                }
            }
            Job::Install(chunk, Part { bytes, total, offset, .. }, caller) => {
                let snapshot = chunk.snapshot.clone();
                let announced = Chunk { snapshot: SnapshotMeta { len: total, ..snapshot.clone() }, offset };
                let stored = self
                    .admission
                    .check(store.as_mut(), &announced, reusable)
                    .and_then(|()| receive(store.as_mut(), chunk, &bytes));
                // The caller may have gone.
                drop(caller.send(stored.clone().map(|_| snapshot.clone()).map_err(SnapshotError::Failed)));
                match stored {
                    Ok(stored) if stored == snapshot.len => Outcome::Received(snapshot, stored),
                    Ok(_) => Outcome::Fetched(None),
                    Err(why @ StoreError::Stalled(_)) => Outcome::Fetched(Some(why)),
                    Err(_) => return unless_fatal(stored).map(drop),
                }
            }
            Job::Save(snapshot, task, guard) => Outcome::Done(task(store.as_mut(), snapshot, guard)),
            Job::FreeBytes => Outcome::FreeBytes(store.free_bytes()),
        });
        Ok(())
    }
}

/// A store that has failed permanently stops the node. All other errors concern a single snapshot.
fn unless_fatal<T>(result: Result<T, StoreError>) -> Result<Option<T>, NodeError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error @ StoreError::Fatal(_)) => Err(NodeError::Snapshots(error)),
        Err(error) => {
            tracing::warn!(%error, "dropped a part of a snapshot");
            Ok(None)
        }
    }
}
