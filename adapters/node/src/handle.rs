//! The callers' side of a node, and the requests that reach the driver.

use core::panic::AssertUnwindSafe;
use core::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use synod_transport::ids::Term;
use synod_transport::service::Service;
use synod_transport::store::{SnapshotMeta, StoreError};
use tokio::sync::watch;

use crate::error::{ProposeError, ReadError, SnapshotError};
use crate::gate::Gated;
use crate::options::Options;
use crate::queue::{self, queue};
use crate::request::{self, Consistency, Read, SnapshotRequest, StoreCall};
use crate::status::Status;
use crate::sync::{mpsc, oneshot};

/// The driver's side of a handle's channels.
pub(crate) struct Requests<V> {
    pub(crate) proposals: queue::Receiver,
    pub(crate) reads: Gated<Read<V>>,
    pub(crate) snapshots: Gated<SnapshotRequest>,
    pub(crate) stop: Gated<()>,
    pub(crate) status: watch::Sender<Status>,
    /// Keeps the handles' shared receiver alive after the last handle is dropped, because `publish` assumes that it is always counted.
    _shared: Arc<watch::Receiver<Status>>,
}

/// Even if the driver was dropped or has panicked, everyone who follows the status learns of the end.
impl<V> Drop for Requests<V> {
    fn drop(&mut self) {
        self.status.send_modify(|status| status.stopped = true);
    }
}

impl<V> Requests<V> {
    /// Changes the status. Notifying takes several locks even if nobody waits, so that is done only if there are watchers.
    pub(crate) fn publish(&self, change: impl FnOnce(&mut Status)) {
        self.status.send_if_modified(|status| {
            change(status);
            // This runs under the write lock, so a watcher that isn't counted yet will read the new status.
            self.status.receiver_count() > 1
        });
    }

    /// Accepts no new requests, and rejects the queued proposals.
    pub(crate) fn close(&mut self) {
        self.reads.channel.close();
        self.snapshots.channel.close();
        self.proposals.close();
    }

    /// Rejects the reads that are left after [`Requests::close`]. A caller that had reserved a place in the channel can
    /// still use it, so this waits for them.
    pub(crate) async fn reject_remaining(&mut self) {
        while let Some(read) = self.reads.channel.recv().await {
            (read.run)(Err(ReadError::Stopped));
        }
    }
}

/// Sends commands and reads to a node. It's cheap to clone. The node stops when the last handle is dropped.
pub struct Handle<V> {
    proposals: queue::Sender,
    reads: ReadSender<V>,
    snapshots: mpsc::Sender<SnapshotRequest>,
    stop: mpsc::Sender<()>,
    /// All handles share one receiver, so that any further one is a watcher.
    status: Arc<watch::Receiver<Status>>,
    max_command: usize,
}

/// How reads reach the driver.
enum ReadSender<V> {
    Direct(mpsc::Sender<Read<V>>),
    /// The driver's service contains a `V`: see [`Handle::project`].
    /// The closure only holds another sender, so a panic can't leave it in an invalid state.
    Projected(AssertUnwindSafe<Arc<dyn Fn(Read<V>) -> Sent + Send + Sync>>),
}

/// A future that resolves to whether a read has entered the driver's channel.
type Sent = Pin<Box<dyn Future<Output = bool> + Send>>;

impl<V> ReadSender<V> {
    async fn send(&self, read: Read<V>) -> bool {
        match self {
            Self::Direct(channel) => channel.send(read).await.is_ok(),
            Self::Projected(send) => (send.0)(read).await,
        }
    }
}

impl<V> Clone for ReadSender<V> {
    fn clone(&self) -> Self {
        match self {
            Self::Direct(channel) => Self::Direct(channel.clone()),
            Self::Projected(send) => Self::Projected(AssertUnwindSafe(Arc::clone(send))),
        }
    }
}

impl<V> Clone for Handle<V> {
    fn clone(&self) -> Self {
        self.with_reads(self.reads.clone())
    }
}

impl<V> core::fmt::Debug for Handle<V> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Handle").field("status", &*self.status.borrow()).finish_non_exhaustive()
    }
}

impl<V> Handle<V> {
    pub(crate) fn new(options: &Options, status: Status) -> (Self, Requests<V>) {
        let (proposals, proposal_requests) = queue();
        let (reads, read_requests) = mpsc::channel(options.queue);
        let (snapshots, snapshot_requests) = mpsc::channel(1);
        let (stop, stop_requests) = mpsc::channel(1);
        let (status_sender, status) = watch::channel(status);
        let status = Arc::new(status);
        let requests = Requests {
            proposals: proposal_requests,
            reads: Gated::new(read_requests),
            snapshots: Gated::new(snapshot_requests),
            stop: Gated::new(stop_requests),
            status: status_sender,
            _shared: Arc::clone(&status),
        };
        let (reads, max_command) = (ReadSender::Direct(reads), options.max_command());
        (Self { proposals, reads, snapshots, stop, status, max_command }, requests)
    }

    /// A handle of the same node whose reads see a part of the service. They fail if `part` finds none.
    ///
    /// With this, a library compiles the driver once for a service with an erased type, and still gives out typed handles.
    #[doc(hidden)]
    pub fn project<U: 'static>(&self, part: fn(&V) -> Option<&U>) -> Handle<U>
    where
        V: 'static,
    {
        const MISSING: ReadError = ReadError::Service(StoreError::Misuse("the service has another type"));
        let whole = self.reads.clone();
        let send = move |Read { consistency, run }: Read<U>| -> Sent {
            let run = Box::new(move |service: Result<&V, ReadError>| {
                run(service.and_then(|service| part(service).ok_or(MISSING)));
            });
            let whole = whole.clone();
            Box::pin(async move { whole.send(Read { consistency, run }).await })
        };
        self.with_reads(ReadSender::Projected(AssertUnwindSafe(Arc::new(send))))
    }

    fn with_reads<U>(&self, reads: ReadSender<U>) -> Handle<U> {
        Handle {
            proposals: self.proposals.clone(),
            reads,
            snapshots: self.snapshots.clone(),
            stop: self.stop.clone(),
            status: Arc::clone(&self.status),
            max_command: self.max_command,
        }
    }

    /// Proposes a command and returns the service's reply once the command is applied on this node. Waits while the window
    /// is full.
    ///
    /// If you drop the future before the driver has taken the command, the command is withdrawn. After that it may still
    /// take effect, and only the reply is lost.
    ///
    /// If this node loses its leadership, callers of uncommitted commands get [`ProposeError::Unknown`] at
    /// once. The others get their replies, unless the node stops, or applies none of their commands for 2 s.
    ///
    /// # Errors
    /// See [`ProposeError`]. Except for [`ProposeError::Unknown`], an error means that nothing happened.
    pub async fn propose(&self, command: Bytes) -> Result<Bytes, ProposeError> {
        let len = command.len();
        if len > self.max_command {
            return Err(ProposeError::TooLarge { len, limit: self.max_command });
        }
        let outcome = self.proposals.propose(command).await;
        if outcome.is_err() {
            // Yield now and then. A stopped node answers at once, so a caller that retries in a loop would starve other tasks.
            tokio::task::consume_budget().await;
        }
        outcome
    }

    pub(crate) fn propose_all(
        &self,
        commands: &[(usize, impl AsRef<[u8]>)],
        term: Option<Term>,
    ) -> queue::Calls {
        self.proposals.propose_all(commands, self.max_command, term)
    }

    /// Runs a closure on the service, on the service's thread. Commands wait meanwhile, but heartbeats do not. If the closure panics, the node stops.
    ///
    /// # Errors
    /// See [`ReadError`]. A stale read fails only if too many reads wait, the service is stalled, or the node has stopped.
    pub async fn read<R: Send + 'static>(
        &self,
        consistency: Consistency,
        f: impl FnOnce(&V) -> R + Send + 'static,
    ) -> Result<R, ReadError> {
        let (to, reply) = oneshot::channel();
        let run = Box::new(move |service: Result<&V, ReadError>| {
            // The caller may have gone.
            if !to.is_closed() {
                let _ = to.send(service.map(f));
            }
        });
        if !self.reads.send(Read { consistency, run }).await {
            return Err(ReadError::Stopped);
        }
        self.receive(reply).await.unwrap_or(Err(ReadError::Stopped))
    }

    /// Asks the service a question; see [`Service::query`].
    ///
    /// # Errors
    /// Like [`Handle::read`], and [`ReadError::Service`] if the service has no answer.
    pub async fn query(&self, consistency: Consistency, question: Bytes) -> Result<Bytes, ReadError>
    where
        V: Service,
    {
        let answer = self.read(consistency, move |service| service.query(&question)).await?;
        answer.map_err(ReadError::Service)
    }

    /// Takes a snapshot and returns its description once it is durable. Commands wait only while the service freezes its state,
    /// and not while the state is written. The protocol may then remove old entries from the log. See
    /// [`Driver::with_snapshots`](crate::Driver::with_snapshots).
    ///
    /// While this node sends or receives a snapshot and that transfer advances, the call waits, because the transfer would begin again.
    ///
    /// # Errors
    /// See [`SnapshotError`].
    pub async fn snapshot(&self) -> Result<SnapshotMeta, SnapshotError> {
        self.ask_store(StoreCall::Snapshot).await
    }

    pub(crate) async fn ask_store(&self, call: StoreCall) -> Result<SnapshotMeta, SnapshotError> {
        let (to, reply) = oneshot::channel();
        let sent = self.snapshots.send(Box::new((call, to))).await;
        if sent.is_err() {
            return Err(SnapshotError::Stopped);
        }
        self.receive(reply).await.unwrap_or(Err(SnapshotError::Stopped))
    }

    async fn receive<T>(&self, reply: oneshot::Receiver<T>) -> Option<T> {
        request::receive(reply, &self.stop).await
    }

    /// The node's current status.
    pub fn status(&self) -> Status {
        self.status.borrow().clone()
    }

    /// Follows the status. You may miss intermediate values, but never the newest.
    pub fn watch(&self) -> watch::Receiver<Status> {
        let mut status = watch::Receiver::clone(&self.status);
        // Make the watcher read the current status first, because changes aren't announced while nobody watches.
        status.mark_changed();
        status
    }

    /// Stops the node and waits until it has ended and every caller has an answer. This hangs if the driver exists but
    /// doesn't run.
    pub async fn stop(&self) {
        // An error means that someone else has asked already, or that the node has ended.
        let _ = self.stop.try_send(());
        self.stop.closed().await;
    }
}

#[cfg(test)]
mod threads;

#[cfg(all(test, not(synod_loom)))]
mod tests {
    use core::future::Future;
    use core::pin::{Pin, pin};
    use core::task::{Context, Poll, Waker};

    use synod_transport::ids::{LogIndex, NodeId};

    use super::*;

    fn poll<T>(future: Pin<&mut impl Future<Output = T>>) -> Poll<T> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn a_new_watcher_learns_of_earlier_changes_and_of_later_ones() {
        let status = Status::new(NodeId::default(), LogIndex::default());
        let (handle, requests) = Handle::<()>::new(&Options::default(), status);
        requests.publish(|status| status.sealed = 1);
        let mut watcher = handle.clone().watch();
        assert!(watcher.has_changed().unwrap());
        assert_eq!((watcher.borrow_and_update().sealed, handle.status().sealed), (1, 1));
        assert!(!watcher.has_changed().unwrap());
        requests.publish(|status| status.sealed = 2);
        assert!(watcher.has_changed().unwrap());
    }

    #[test]
    fn a_watcher_that_outlives_all_handles_learns_of_changes() {
        let status = Status::new(NodeId::default(), LogIndex::default());
        let (handle, requests) = Handle::<()>::new(&Options::default(), status);
        let mut watcher = handle.watch();
        watcher.mark_unchanged();
        drop(handle);
        requests.publish(|status| status.sealed = 1);
        assert!(watcher.has_changed().unwrap());
    }

    /// The caller had reserved a place, so the channel keeps the request even though its receiver is gone.
    #[test]
    fn a_request_to_a_dropped_driver_ends() {
        let status = Status::new(NodeId::default(), LogIndex::default());
        let (handle, requests) = Handle::<()>::new(&Options::default(), status);
        let (to, reply) = oneshot::channel();
        let Poll::Ready(Ok(place)) = poll(pin!(handle.snapshots.reserve())) else {
            panic!("an empty channel has room");
        };
        let mut reply = pin!(handle.receive(reply));
        assert!(poll(reply.as_mut()).is_pending(), "nobody has replied");
        drop(requests);
        place.send(Box::new((StoreCall::Snapshot, to)));
        assert_eq!(poll(reply), Poll::Ready(None));
    }
}
