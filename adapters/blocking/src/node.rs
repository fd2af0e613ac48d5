//! Starts a node's thread, and passes calls to it.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bytes::Bytes;
use synod_transport::ids::{LogIndex, NodeId};
use synod_transport::machine::Machine;
use synod_transport::net::{Inbound, Transport};
use synod_transport::service::Service;
use synod_transport::store::{LogStore, SnapshotStore};

use crate::control::{Control, Mailbox};
use crate::driver::Driver;
use crate::error::{CallError, NodeError};
use crate::options::Options;
use crate::shared::{Deadline, Request, Shared, answer};
use crate::status::Status;
use crate::sync::{lock, wait_while};

/// A running node. Threads share it by reference. Dropping it stops the node, like [`Node::stop`].
///
/// - **Tell** [`propose`](Self::propose), [`snapshot`](Self::snapshot), [`stop`](Self::stop).
/// - **Ask** [`read`](Self::read), [`status`](Self::status), [`wait_for`](Self::wait_for), [`wait_for_leader`](Self::wait_for_leader).
pub struct Node<V> {
    shared: Arc<Shared<V>>,
    options: Options,
    thread: Option<JoinHandle<()>>,
}

/// The parts of a node that hasn't started yet, from [`Node::builder`].
#[must_use = "the node runs only after `start`"]
pub struct NodeBuilder<M, S, V> {
    machine: M,
    store: S,
    service: V,
    snapshots: Option<Box<dyn SnapshotStore + Send>>,
    options: Options,
    mailbox: Mailbox,
}

impl<V: Service + Send + 'static> Node<V> {
    /// Returns a builder for a node. It takes a protocol, the log store whose summary the protocol was created from, and a service.
    pub fn builder<M: Machine, S: LogStore>(machine: M, store: S, service: V) -> NodeBuilder<M, S, V> {
        NodeBuilder {
            machine,
            store,
            service,
            snapshots: None,
            options: Options::default(),
            mailbox: Mailbox::new(),
        }
    }

    /// Replicates a command, and returns the service's reply once a quorum has stored the command and this node has applied it.
    ///
    /// # Errors
    /// After [`CallError::Unknown`], which includes the timeout, the command may take effect. After any other error, it doesn't.
    pub fn propose(&self, command: impl Into<Bytes>, timeout: Duration) -> Result<Bytes, CallError> {
        let command = command.into();
        let (len, limit) = (command.len(), self.options.max_command_bytes());
        if len > limit {
            return Err(CallError::TooLarge { len, limit });
        }
        let (reply, replied) = sync_channel(1);
        self.submit(Request::Propose(command, reply), timeout)?;
        replied.recv_timeout(timeout).unwrap_or(Err(CallError::Unknown))
    }

    /// A linearizable read: runs `read` once the service contains every command that was acknowledged before this call. With Raft and
    /// Multi-Paxos, it also works on a follower.
    ///
    /// `read` runs on the node's thread, so it should be short, and must not wait for this node. If it panics, the node ends.
    ///
    /// # Errors
    /// A [`CallError`], such as `NotLeader` while there is no leader.
    pub fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&V) -> T + Send + 'static,
        timeout: Duration,
    ) -> Result<T, CallError> {
        let (reply, replied) = sync_channel(1);
        self.submit(Request::Read(Box::new(move |service| answer(&reply, service.map(read)))), timeout)?;
        let deadline = Deadline::after(timeout);
        match replied.recv_timeout(timeout) {
            Ok(outcome) => outcome,
            Err(RecvTimeoutError::Timeout) => Err(CallError::Timeout),
            // The node has dropped the read, because it has expired or the node is failing. A failure is published later, so wait for it.
            Err(RecvTimeoutError::Disconnected) => {
                self.wait_for(|_| false, deadline.left()).and(Err(CallError::Timeout))
            }
        }
    }

    /// Takes a snapshot unless the latest one has all applied entries, and returns the last entry in it. The call waits while a
    /// transfer to or from this node advances, because that transfer would begin again.
    ///
    /// # Errors
    /// [`CallError::Snapshot`] if that fails, and [`CallError::Unsupported`] without a snapshot store.
    pub fn snapshot(&self, timeout: Duration) -> Result<LogIndex, CallError> {
        let (reply, replied) = sync_channel(1);
        self.submit(Request::Snapshot(reply), timeout)?;
        replied.recv_timeout(timeout).unwrap_or(Err(CallError::Timeout))
    }

    /// The node's role, its leader and its progress. After a failure, this is the last status before it.
    pub fn status(&self) -> Status {
        lock(&self.shared.state).status.clone()
    }

    /// Waits until the status meets a condition, and returns it. A status that lasts only briefly can be missed.
    ///
    /// # Errors
    /// [`CallError::Timeout`], or [`CallError::Failed`] as soon as the node has failed.
    pub fn wait_for(
        &self,
        mut condition: impl FnMut(&Status) -> bool,
        timeout: Duration,
    ) -> Result<Status, CallError> {
        let (deadline, mut seen) = (Deadline::after(timeout), None);
        loop {
            let state = wait_while(&self.shared.state, &self.shared.changed, deadline.left(), |state| {
                state.failure.is_none() && seen.as_ref() == Some(&state.status)
            });
            if let Some(error) = &state.failure {
                return Err(CallError::Failed(error.clone()));
            }
            let status = state.status.clone();
            drop(state);
            if condition(&status) {
                return Ok(status);
            }
            if deadline.left().is_zero() {
                return Err(CallError::Timeout);
            }
            seen = Some(status);
        }
    }

    /// Waits until this node knows a leader, and returns its id.
    ///
    /// # Errors
    /// As [`Node::wait_for`].
    pub fn wait_for_leader(&self, timeout: Duration) -> Result<NodeId, CallError> {
        self.wait_for(|status| status.leader.is_some(), timeout)?.leader.ok_or(CallError::Timeout)
    }

    /// Ends the node's thread after its current round, and drops the network, the stores and the service.
    ///
    /// A `WalStore` has its own thread. To open its directory again in this process, join that thread too.
    ///
    /// # Errors
    /// If the node had failed.
    pub fn stop(mut self) -> Result<(), NodeError> {
        self.join();
        lock(&self.shared.state).failure.take().map_or(Ok(()), Err)
    }

    fn submit(&self, request: Request<V>, timeout: Duration) -> Result<(), CallError> {
        let mut state = lock(&self.shared.state);
        if let Some(error) = &state.failure {
            return Err(CallError::Failed(error.clone()));
        }
        if state.requests.len() >= self.options.max_requests {
            return Err(CallError::Busy);
        }
        state.requests.push_back((Deadline::after(timeout), request));
        drop(state);
        self.shared.signal.raise();
        Ok(())
    }
}

impl<V> Node<V> {
    fn join(&mut self) {
        lock(&self.shared.state).must_stop = true;
        self.shared.signal.raise();
        // A read may own the last reference to its node, and a thread can't join itself.
        let other = self.thread.take().filter(|it| it.thread().id() != thread::current().id());
        if let Some(Err(panic)) = other.map(JoinHandle::join) {
            self.shared.fail(&panicked(&*panic));
        }
    }
}

impl<V> Drop for Node<V> {
    fn drop(&mut self) {
        self.join();
    }
}

impl<M, S, V> NodeBuilder<M, S, V>
where
    M: Machine + Send + 'static,
    S: LogStore + Send + 'static,
    V: Service + Send + 'static,
{
    /// Keeps snapshots of the service in this store, so that the log can be purged. The node restores the latest one when it starts, and
    /// exchanges snapshots with its peers. Give a store to all nodes or to none. Without one, the log grows forever.
    ///
    /// If a snapshot can't be taken, the node keeps its log and sets `Status::snapshot_error`.
    pub fn snapshots(self, store: impl SnapshotStore + Send + 'static) -> Self {
        Self { snapshots: Some(Box::new(store)), ..self }
    }

    /// Replaces the default limits.
    pub fn options(self, options: Options) -> Self {
        Self { options: options.clamped(), ..self }
    }

    /// Returns a handle for the protocol's own commands, such as membership changes.
    pub fn control(&self) -> Control<M> {
        self.mailbox.control()
    }

    /// Restores the service from the latest snapshot, and runs the node on a new thread.
    ///
    /// # Errors
    /// A [`NodeError`] if the snapshot can't be restored, the stores don't fit together, or the service needs what this driver lacks.
    pub fn start(self, network: impl Transport + Inbound + Send + 'static) -> Result<Node<V>, NodeError> {
        let Self { machine, store, service, snapshots, options, mailbox } = self;
        let id = machine.id();
        let driver = Driver::new(machine, store, service, snapshots, network, options.clone(), mailbox)?;
        let shared = driver.shared();
        let own = Arc::clone(&shared);
        let run = move || {
            let outcome = catch_unwind(AssertUnwindSafe(|| driver.run()));
            if let Err(error) = outcome.unwrap_or_else(|panic| Err(panicked(&*panic))) {
                tracing::error!(node = %id, %error, "the node has failed");
                own.fail(&error);
            }
        };
        let thread = thread::Builder::new().name(format!("synod-node-{id}")).spawn(run);
        let thread = thread.map_err(|error| NodeError::NoThread(error.kind()))?;
        Ok(Node { shared, options, thread: Some(thread) })
    }
}

fn panicked(panic: &(dyn std::any::Any + Send)) -> NodeError {
    let text = panic.downcast_ref::<&str>().copied().or(panic.downcast_ref::<String>().map(String::as_str));
    NodeError::Panicked(text.unwrap_or("without a message").to_owned())
}

impl<V> fmt::Debug for Node<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let status = lock(&self.shared.state).status.clone();
        f.debug_struct("Node").field("status", &status).finish_non_exhaustive()
    }
}

impl<M, S, V> fmt::Debug for NodeBuilder<M, S, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeBuilder").field("options", &self.options).finish_non_exhaustive()
    }
}
