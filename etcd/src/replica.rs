//! The node as the API uses it: without the application's type, with deadlines, and with etcd's errors.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use prost::Message as _;
use synod::membership::configuration::{Configuration, Member};
use synod::{Admin, CallError, Client, Consistency, Node, ReadError};
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use crate::app::{Embed, TimeToLive};
use crate::error::{
    NO_LEADER, NO_SPACE, STOPPED, TIMED_OUT, TOO_MANY_REQUESTS, UNEXPECTED_REPLY, USER_EMPTY,
};
use crate::options::Options;
use crate::store::{Command, Reply, Store};
use crate::wire::kv::Header;
use crate::wire::lease::LeaseResponse;
use crate::wire::log::{Accounts, Caller, Change, Outcome};

/// The writes in progress may have this many bytes, each with an overhead that allows 16,384 small ones.
const PENDING_BYTES: usize = 256 << 20;
const WRITE_OVERHEAD_BYTES: usize = 16 << 10;
/// How long a local read waits for a write that this node has acknowledged, but not applied.
const CATCH_UP: Duration = Duration::from_secs(1);
/// The pause before a question about a lease is repeated.
const LEASE_RETRY: Duration = Duration::from_millis(20);

type Reader = Box<dyn FnOnce(&Store) -> Box<dyn Any + Send> + Send>;

/// Everything that depends on the application's type.
trait AnyNode: Send + Sync {
    fn call(&self, command: Command) -> BoxFuture<'_, Result<Option<Reply>, CallError>>;
    fn read(
        &self,
        consistency: Consistency,
        reader: Reader,
    ) -> BoxFuture<'_, Result<Box<dyn Any + Send>, ReadError>>;
    fn ask_leader(&self, query: TimeToLive) -> BoxFuture<'_, Result<Option<Bytes>, CallError>>;
    fn members(&self) -> Configuration;
    fn advertised(&self, member: &Member) -> String;
    fn hosts(&self) -> std::io::Result<Vec<u8>>;
    fn lacks_space(&self) -> bool;
    fn stopped(&self) -> BoxFuture<'_, Option<String>>;
}

pub(crate) struct Backend {
    node: Box<dyn AnyNode>,
    pub(crate) options: Options,
    pub(crate) admin: Admin,
    pub(crate) status: watch::Receiver<synod::Status>,
    pub(crate) cluster_id: u64,
    pub(crate) node_id: u64,
    /// In microseconds since 1970, or zero.
    pub(crate) restored_at: u64,
    /// The id under which etcd's clients know this node.
    pub(crate) member_id: u64,
    /// A recent copy, to verify tokens without a read. The state decides what a caller may do.
    pub(crate) accounts: watch::Sender<Arc<Accounts>>,
    /// How many commands have got no outcome.
    pub(crate) failed_calls: AtomicU64,
    /// The last log index whose reply this node has sent to a client. A follower can get a reply before it applies the entry.
    acknowledged: AtomicU64,
    pending: Semaphore,
}

impl<A: Embed> AnyNode for (Node<synod::Replica<A>>, Client<A>) {
    fn call(&self, command: Command) -> BoxFuture<'_, Result<Option<Reply>, CallError>> {
        // Each call clones the client, so that it doesn't wait for calls that other requests have abandoned.
        Box::pin(async move { self.1.clone().call(&A::command(command)).await.map(A::reply) })
    }

    fn read(
        &self,
        consistency: Consistency,
        reader: Reader,
    ) -> BoxFuture<'_, Result<Box<dyn Any + Send>, ReadError>> {
        Box::pin(self.0.read(consistency, |app| reader(app.store())))
    }

    fn ask_leader(&self, query: TimeToLive) -> BoxFuture<'_, Result<Option<Bytes>, CallError>> {
        Box::pin(async move { self.1.ask_leader(&query).await })
    }

    fn members(&self) -> Configuration {
        self.0.members()
    }

    fn advertised(&self, member: &Member) -> String {
        synod::internal::advertised(&self.0, member)
    }

    fn hosts(&self) -> std::io::Result<Vec<u8>> {
        synod::internal::hosts(&self.0)
    }

    fn lacks_space(&self) -> bool {
        synod::internal::lacks_space(&self.0)
    }

    fn stopped(&self) -> BoxFuture<'_, Option<String>> {
        Box::pin(self.0.stopped())
    }
}

impl Backend {
    pub(crate) fn new<A: Embed>(node: &Node<synod::Replica<A>>, options: Options) -> Self {
        Self {
            node: Box::new((node.clone(), node.client().with_timeout(options.request_timeout))),
            options,
            admin: node.admin(),
            status: node.handle().watch(),
            cluster_id: short_cluster_id(node.identity().cluster.0),
            member_id: node.identity().id.get(),
            node_id: node.identity().id.get(),
            restored_at: synod::internal::restored_at(node),
            accounts: watch::Sender::default(),
            failed_calls: AtomicU64::new(0),
            acknowledged: AtomicU64::new(0),
            pending: Semaphore::new(PENDING_BYTES),
        }
    }

    /// What a snapshot says about its cluster.
    pub(crate) fn hosts(&self) -> Result<Vec<u8>, Status> {
        self.node.hosts().map_err(|error| Status::internal(error.to_string()))
    }

    pub(crate) fn header(&self, revision: i64) -> Option<Header> {
        let raft_term = self.status.borrow().term.get();
        Some(Header { cluster_id: self.cluster_id, member_id: self.member_id, revision, raft_term })
    }

    /// A URL for a member that hasn't announced one.
    pub(crate) fn peer_url(&self, member: &Member) -> String {
        let scheme =
            self.options.peer_urls.first().and_then(|it| it.split_once("://")).map_or("http", |it| it.0);
        format!("{scheme}://{}", self.node.advertised(member))
    }

    pub(crate) fn members(&self) -> Configuration {
        self.node.members()
    }

    /// Whether writes fail because no quorum has room on its disks.
    pub(crate) fn lacks_space(&self) -> bool {
        self.node.lacks_space()
    }

    /// How many commands are in progress. Large ones count several times.
    pub(crate) fn pending_calls(&self) -> usize {
        (PENDING_BYTES - self.pending.available_permits()) / WRITE_OVERHEAD_BYTES
    }

    /// Reads the accounts, and keeps them as the recent copy.
    pub(crate) async fn read_accounts(&self, consistency: Consistency) -> Result<Arc<Accounts>, Status> {
        let recent = self.accounts.clone();
        self.read(consistency, move |it| {
            recent.send_replace(Arc::clone(&it.state.accounts));
            Arc::clone(&it.state.accounts)
        })
        .await
    }

    /// Like [`call`](Self::call), for a command that needs a permission. It names its caller only once authentication is on, so that the log
    /// of any other cluster stays readable for release 2078c7b4.
    pub(crate) fn call_as(
        &self,
        caller: &Caller,
        change: impl Into<Change>,
    ) -> impl Future<Output = Result<Outcome, Status>> {
        let (change, is_anonymous) = (change.into(), *caller == Caller::default());
        let is_named = !is_anonymous && self.accounts.borrow().is_enabled;
        let spare = (!is_anonymous && !is_named).then(|| Box::new(change.clone()));
        let call = self.propose(change, is_named.then(|| caller.clone()));
        async move {
            match (call.await, spare) {
                (Err(error), Some(change)) if USER_EMPTY.is(&error) => {
                    self.propose(*change, Some(caller.clone())).await
                }
                (outcome, _) => outcome,
            }
        }
    }

    pub(crate) async fn stopped(&self) {
        self.node.stopped().await;
    }

    /// Executes a command exactly once, also if the leader changes meanwhile.
    pub(crate) fn call(&self, change: impl Into<Change>) -> impl Future<Output = Result<Outcome, Status>> {
        self.propose(change.into(), None)
    }

    fn propose(
        &self,
        change: Change,
        caller: Option<Caller>,
    ) -> impl Future<Output = Result<Outcome, Status>> {
        let bytes = u32::try_from(change.encoded_len() + WRITE_OVERHEAD_BYTES).unwrap_or(u32::MAX);
        // The future holds only this box, and no further copies of the command.
        let call = self.node.call(Command::new(change, self.options.quota_bytes, caller));
        async move {
            let _room = self.pending.try_acquire_many(bytes).map_err(|_| TOO_MANY_REQUESTS)?;
            let Reply(outcome) =
                call.await.map_err(|error| self.call_failed(error))?.ok_or(UNEXPECTED_REPLY)?;
            self.acknowledged.fetch_max(outcome.index, Ordering::Relaxed);
            match i32::try_from(outcome.code).map_or(Code::Unknown, Code::from) {
                Code::Ok => Ok(outcome),
                code => Err(Status::new(code, outcome.message)),
            }
        }
    }

    /// Runs `reader` on the store. No command is applied meanwhile, so it must be quick. For longer work, return a clone of the state.
    pub(crate) async fn read<R: Send + 'static>(
        &self,
        consistency: Consistency,
        reader: impl FnOnce(&Store) -> R + Send + 'static,
    ) -> Result<R, Status> {
        let read = self.node.read(consistency, Box::new(|store| Box::new(reader(store))));
        match timeout(self.options.request_timeout, read).await {
            Ok(Ok(result)) => Ok(*result.downcast().map_err(|_| UNEXPECTED_REPLY)?),
            Ok(Err(ReadError::Stopped)) => Err(STOPPED.into()),
            Ok(Err(ReadError::Busy)) => Err(TOO_MANY_REQUESTS.into()),
            Ok(Err(error @ ReadError::Stalled(_))) => {
                Err(Status::unavailable(format!("synod-etcd: {error}")))
            }
            Ok(Err(_)) | Err(_) => Err(self.unavailable()),
        }
    }

    /// Prepares a read that etcd serves locally, and returns its consistency. Clients expect to see their own writes through the same member,
    /// so this first waits briefly until those are applied.
    pub(crate) async fn local(&self) -> Consistency {
        let acknowledged = self.acknowledged.load(Ordering::Relaxed);
        if self.status.borrow().applied_index.get() < acknowledged {
            return self.freshest().await;
        }
        Consistency::Stale
    }

    /// Prepares a read that should be current, but must also work without a quorum.
    pub(crate) async fn freshest(&self) -> Consistency {
        // Without a quorum, the read is served all the same, as a stale one.
        drop(timeout(CATCH_UP, self.read(Consistency::Linearizable, |_| ())).await);
        Consistency::Stale
    }

    /// Asks the node that measures the leases.
    pub(crate) async fn time_to_live(&self, query: TimeToLive) -> Result<LeaseResponse, Status> {
        let ask = async {
            loop {
                match self.node.ask_leader(query).await.map_err(|error| self.call_failed(error))? {
                    Some(reply) => return LeaseResponse::decode(reply).map_err(|_| UNEXPECTED_REPLY.into()),
                    None => sleep(LEASE_RETRY).await,
                }
            }
        };
        timeout(self.options.request_timeout, ask).await.unwrap_or_else(|_| Err(self.unavailable()))
    }

    /// Fails unless the application has registered our query.
    pub(crate) async fn probe_queries(&self) -> Result<(), Status> {
        let asked = self.node.ask_leader(TimeToLive { id: 0, renew: false, with_keys: false }).await;
        asked.map(drop).map_err(|error| self.call_failed(error))
    }

    fn call_failed(&self, error: CallError) -> Status {
        tracing::debug!(%error, "a request has failed");
        self.failed_calls.fetch_add(1, Ordering::Relaxed);
        match error {
            CallError::Unknown(_) => TIMED_OUT.into(),
            CallError::Unavailable(_) => self.unavailable(),
            CallError::DiskFull(_) => NO_SPACE.into(),
            CallError::Refused(why) => Status::failed_precondition(format!("synod-etcd: {why}")),
            error => Status::internal(format!("synod-etcd: {error}")),
        }
    }

    fn unavailable(&self) -> Status {
        // While a node finishes its open requests, its status doesn't show that it stops, but it refuses reads at once.
        let probe = self.node.read(Consistency::Stale, Box::new(|_| Box::new(()))).now_or_never();
        match &*self.status.borrow() {
            status if status.stopped || matches!(probe, Some(Err(ReadError::Stopped))) => STOPPED.into(),
            synod::Status { leader: None, .. } => NO_LEADER.into(),
            _ => TIMED_OUT.into(),
        }
    }
}

/// The id under which etcd's clients know a cluster.
pub fn short_cluster_id(id: u128) -> u64 {
    u64::try_from((id >> 64) ^ (id & u128::from(u64::MAX))).unwrap_or_default().max(1)
}
