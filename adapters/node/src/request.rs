//! What callers send to the driver.

use core::time::Duration;

use bytes::Bytes;
use synod_transport::ids::LogIndex;
use synod_transport::store::SnapshotMeta;

use crate::error::{ReadError, SnapshotError};
use crate::sync::{mpsc, oneshot};

/// How fresh a read must be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Consistency {
    /// The read sees every write that was acknowledged before it started, on any node. It costs a round trip to a quorum,
    /// which all waiting reads share.
    Linearizable,
    /// The read sees every write that was acknowledged at least this long before it started. It costs nothing if another read was
    /// confirmed within that time, and otherwise as much as [`Linearizable`](Self::Linearizable). Time for which this host was
    /// suspended may not count.
    Recent(Duration),
    /// The read sees what this node has applied. That may be old, and very old if the node is cut off from the others.
    Stale,
}

/// Where to send the result of a request for a snapshot.
pub(crate) type SnapshotReply = oneshot::Sender<Result<SnapshotMeta, SnapshotError>>;

/// It is boxed, because even an empty channel has room for 32.
pub(crate) type SnapshotRequest = Box<(StoreCall, SnapshotReply)>;

pub(crate) enum StoreCall {
    /// Takes a snapshot once no transfer advances.
    Snapshot,
    /// Takes one even if a transfer must then begin again.
    UrgentSnapshot,
    /// Stores this part of one.
    Install(Part),
}

/// A part of another replica's state.
#[derive(Clone, Debug)]
pub struct Part {
    /// The last entry that the state includes.
    pub index: LogIndex,
    /// Where in the state these bytes begin.
    pub offset: u64,
    /// The bytes.
    pub bytes: Bytes,
    /// The state has at least this many bytes. A database that is its own snapshot refuses the first part if they don't fit.
    pub total: u64,
    /// In the last part: the CRC-32C of the whole state.
    pub checksum: Option<u32>,
}

/// Runs a read on the service, or tells its caller why that isn't possible.
pub(crate) type ReadFn<V> = Box<dyn FnOnce(Result<&V, ReadError>) + Send>;

/// A read on its way to the driver.
pub(crate) struct Read<V> {
    pub(crate) consistency: Consistency,
    pub(crate) run: ReadFn<V>,
}

/// Waits for a reply. Returns `None` if the driver has ended without one, which closes the channel `to_driver`.
///
/// Waiting for the reply alone is not enough. A request can reach its channel just after the driver was dropped, and
/// then the channel keeps it, along with the sender of the reply, as long as there are handles.
pub(crate) async fn receive<T, R>(mut reply: oneshot::Receiver<T>, to_driver: &mpsc::Sender<R>) -> Option<T> {
    tokio::select! {
        biased;
        reply = &mut reply => reply.ok(),
        () = to_driver.closed() => reply.try_recv().ok(),
    }
}
