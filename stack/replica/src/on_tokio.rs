//! The handle on tokio.

mod runtime;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::{fmt, io};

use bytes::Bytes;
use synod_node::{Consistency, Handle};
use synod_transport::ids::{LogIndex, NodeId};
use synod_transport::replication::{Config, ReplicatedLog, RestoreError};
use synod_transport::service::Service;
use synod_transport::store::{LogStore, LogSummary, SnapshotStore};

use crate::error::{CallError, OpenError};
use crate::fencing::FencingToken;
use crate::node::exchange::Exchange;
use crate::node::launch::{self, Owner};
use crate::node::majority;
use crate::node::roster::RosterHistory;
use crate::options::Options;
use crate::status::{Member, Status};
use runtime::{Tokio, drive, read};

/// A running replica. It's cheap to clone, and ends soon after the last clone is dropped.
///
/// - **Connect** it: your server passes each request to [`receive`](Self::receive).
/// - **Use** it with [`propose`](Self::propose) and [`read`](Self::read).
/// - **Follow the leadership** with [`while_leader`](Self::while_leader), or [`elected`](Self::elected) and
///   [`deposed`](Self::deposed).
/// - **Operate** it with [`add`](Self::add), [`promote`](Self::promote), [`demote`](Self::demote),
///   [`remove`](Self::remove), [`transfer`](Self::transfer), [`snapshot`](Self::snapshot),
///   [`members`](Self::members), [`status`](Self::status) and [`stop`](Self::stop).
///
/// Every call works on every member. It waits for a leader, and retries while that is safe, until
/// [`Options::timeout`]. A [`CallError`] says whether the call may have taken effect.
///
/// `transfer`, `demote`, `remove` and `stop` move the leadership without an election timeout, and every write
/// in flight gets its reply. A leader whose service is stalled hands over to a voter whose service isn't. If
/// the service hangs instead, the handover comes after 30 s, and needs a voter that has applied more.
pub struct Replica<V> {
    node: Arc<Owner>,
    /// Set once the node is a member.
    handle: Arc<OnceLock<Handle<V>>>,
}

impl<V: Service + Send + 'static> Replica<V> {
    /// Checks the stores, and starts the replica. Only a [recovery](crate::Start::Recover) waits for other nodes.
    ///
    /// `protocol` is `Raft::new` or `MultiPaxos::new`. `send` takes an address and a request, passes the
    /// request to [`receive`](Self::receive) there, and returns the response. The replica applies timeouts.
    /// Return [`io::ErrorKind::ConnectionRefused`] only if the request has certainly not arrived: a forwarded
    /// command is then sent again.
    ///
    /// A request may take two election timeouts, plus the time for the bytes in flight at 0.5 Mbit/s. For
    /// each peer and traffic class, one request with frames is in flight, or up to 16 if they take 4 ms or
    /// more.
    ///
    /// A protocol of your own must be generic over its `ConfigurationHistory`, with a hard state of up to 27
    /// bytes.
    ///
    /// A missing or old state is rebuilt from the snapshot and the log, unless it is its own snapshot. The
    /// stored members override an edited list of founders. A node whose stores are all empty never votes as the member that it was. A node with
    /// the stores of another cluster, of a removed member or of a member at another address runs, but the
    /// members refuse its messages. A node that lacks entries which the leader knows it to have acknowledged
    /// fails, and refuses to open from then on.
    ///
    /// # Errors
    /// An [`OpenError`], above all if the stores don't belong together.
    pub async fn open<L, F>(
        protocol: fn(Config, RosterHistory, &LogSummary) -> Result<L, RestoreError>,
        log: impl LogStore + Send + 'static,
        snapshots: impl SnapshotStore + Send + 'static,
        service: V,
        send: impl Fn(String, Bytes) -> F + Send + Sync + 'static,
        options: Options,
    ) -> Result<Self, OpenError>
    where
        L: ReplicatedLog<RosterHistory> + Send + 'static,
        F: Future<Output = io::Result<Bytes>> + Send + 'static,
    {
        let is_simulated = options.simulation_seed.is_some();
        let runtime = Arc::new(Tokio::new(send, is_simulated)?);
        let (tasks, exchange) = (runtime.tasks.clone(), Exchange::new(runtime, &options)?);
        let read = move || (majority::to_ask(&log, &snapshots, &options), log, snapshots, options);
        let (roster, log, snapshots, options) = unblock(is_simulated, read).await?;
        majority::check_lost(roster?, &exchange, &options).await?;
        let handle = Arc::new(OnceLock::new());
        let slot = Arc::clone(&handle);
        let open = move || {
            let stores = (Box::new(log) as _, snapshots, service);
            launch::open(protocol, stores, options, exchange, move |parts| Ok(drive(parts, &tasks, &slot)))
        };
        Ok(Self { node: Arc::new(unblock(is_simulated, open).await??), handle })
    }

    /// Handles a request from another node's `send`, and returns the response. Call it concurrently: a
    /// forwarded command is answered only after further requests have replicated it.
    ///
    /// A request that fails the [`Authentication`](crate::Authentication) gets a refusal, and has no effect.
    ///
    /// On a short link, a response waits up to 4 ms for the protocol's acknowledgement, and then carries it. The
    /// concurrent writes of a follower share one request.
    ///
    /// A request has at most 1 MiB. A leader recognises a repeated call, and refuses
    /// calls from before its restart. Up to 16 MiB of frames are queued for each incoming traffic
    /// class, and as much for each peer and outgoing class. The protocol repeats what is dropped.
    pub async fn receive(&self, request: Bytes) -> Bytes {
        self.node.receive(request).await
    }

    /// Replicates a command of up to 1023 KiB, and returns the reply of the leader's service.
    pub async fn propose(&self, command: impl Into<Bytes>) -> Result<Bytes, CallError> {
        self.node.propose(command.into()).await
    }

    /// A linearizable read: runs `look` on this node's service, once that has every acknowledged write.
    /// Commands wait meanwhile. If `look` panics, the node ends.
    pub async fn read<R: Send + 'static>(
        &self,
        look: impl FnOnce(&V) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        let attempt =
            |look, left| async move { read(self.handle()?, Consistency::Linearizable, look, left).await };
        self.node.read(look, attempt).await
    }

    /// Like [`read`](Self::read), but asks no other node, so the state may be arbitrarily old.
    pub async fn read_stale<R: Send + 'static>(
        &self,
        look: impl FnOnce(&V) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        let outcome = read(self.handle()?, Consistency::Stale, look, self.node.options.timeout).await;
        outcome.map_err(|error| self.node.explain(error))
    }

    /// Adds the node at this address as a learner, and returns its id. The node must be running, with empty
    /// stores. If it has the stores of a member instead, this changes that member's address.
    pub async fn add(&self, address: &str) -> Result<NodeId, CallError> {
        self.node.add(address.to_owned()).await
    }

    /// Waits until a learner has caught up, and makes it a voter.
    pub async fn promote(&self, id: NodeId) -> Result<(), CallError> {
        self.node.promote(id).await
    }

    /// Makes a voter a learner, unless that would cost the quorum. A leader hands over first.
    pub async fn demote(&self, id: NodeId) -> Result<(), CallError> {
        self.node.demote(id).await
    }

    /// Removes a voter or a learner, unless that would cost the quorum. A leader hands over first.
    pub async fn remove(&self, id: NodeId) -> Result<(), CallError> {
        self.node.remove(id).await
    }

    /// Makes the voter `to` the leader, once it has caught up. With `None`, the leader chooses the voter that is
    /// best prepared. New writes wait while those in flight finish, so none gets an unknown outcome.
    ///
    /// Transferring to the current leader does nothing.
    pub async fn transfer(&self, to: Option<NodeId>) -> Result<(), CallError> {
        self.node.transfer(to).await
    }

    /// Takes a snapshot of this node's service, so that its log can be purged, and returns the last entry in it.
    /// This needs no leader, and has no timeout. It waits while a snapshot transfer to or from this node advances.
    pub async fn snapshot(&self) -> Result<LogIndex, CallError> {
        self.node.snapshot().await
    }

    /// Waits until this node leads and its service has every acknowledged write, however long that takes.
    /// Fails only once the node has ended.
    ///
    /// A leader that is cut off takes up to two election timeouts to notice, and a paused one longer. So two nodes
    /// may both believe that they lead. The returned token lets other systems refuse the earlier one.
    pub async fn elected(&self) -> Result<FencingToken, CallError> {
        self.node.elected().await
    }

    /// Waits until the leadership with this token is over, or the node has ended. A later election doesn't hide that.
    pub async fn deposed(&self, token: FencingToken) {
        poll_fn(|cx| self.node.poll_deposed(token, cx)).await;
    }

    /// Runs `work` with the fencing token whenever this node is [elected](Self::elected), and drops it when the node is
    /// [deposed](Self::deposed). Returns the output once the work has ended by itself, or `None` if the node has ended.
    pub async fn while_leader<F: Future>(
        &self,
        mut work: impl FnMut(FencingToken) -> F,
    ) -> Option<F::Output> {
        loop {
            let token = self.elected().await.ok()?;
            let mut running = pin!(work(token));
            let output = poll_fn(|cx| match self.node.poll_deposed(token, cx) {
                Poll::Ready(()) => Poll::Ready(None),
                Poll::Pending => running.as_mut().poll(cx).map(Some),
            });
            if let Some(output) = output.await {
                return Some(output);
            }
        }
    }

    /// Asks the leader for the members and their progress.
    pub async fn members(&self) -> Result<Vec<Member>, CallError> {
        self.node.members().await
    }

    /// What this node knows about itself. It needs no leader.
    pub fn status(&self) -> Status {
        self.node.status()
    }

    /// Waits until the node has failed or was stopped, and returns which.
    pub async fn failed(&self) -> CallError {
        self.node.ended().await
    }

    /// Hands over the leadership, gives the writes in flight up to three election timeouts, and waits until the
    /// stores and the service are dropped. Keep your server running until then.
    pub async fn stop(&self) {
        self.node.stop().await;
    }

    fn handle(&self) -> Result<&Handle<V>, CallError> {
        self.handle.get().ok_or_else(|| self.node.leaderless())
    }
}

impl<V> Clone for Replica<V> {
    fn clone(&self) -> Self {
        Self { node: Arc::clone(&self.node), handle: Arc::clone(&self.handle) }
    }
}

impl<V> fmt::Debug for Replica<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Replica").field(&self.node.status()).finish()
    }
}

async fn unblock<T: Send + 'static>(
    is_simulated: bool,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, OpenError> {
    match is_simulated {
        true => Ok(job()),
        false => tokio::task::spawn_blocking(job).await.map_err(|error| OpenError::Runtime(error.into())),
    }
}
