//! What the methods share.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::BoxStream;
use synod::Consistency;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::lookups::Lookups;
use super::outbox::Outbox;
use super::tokens::Tokens;
use crate::error::{Refusal, STOPPED};
use crate::replica::Backend;
use crate::store::Store;
use crate::store::state::State;
use crate::watch::batch::Update;
use crate::watch::hub::Hub;
use crate::wire::kv::Done;
use crate::wire::log::{Caller, Change, Outcome};
use crate::wire::watch::WatchRequest;

/// The release of etcd whose behaviour we have. Kubernetes chooses its features by it.
pub(crate) const ETCD_VERSION: &str = "3.5.16";

pub(crate) type Messages<T> = BoxStream<'static, Result<T, Status>>;

/// How many snapshots a member sends at once. Each takes a thread, and keeps its state alive.
const MAX_SNAPSHOTS: usize = 4;
const TIDY_INTERVAL: Duration = Duration::from_millis(500);

/// The methods, for one caller.
pub(crate) struct Api {
    shared: Arc<Shared>,
    pub(super) caller: Arc<Caller>,
}

pub(crate) struct Shared {
    pub(crate) outbox: Outbox,
    pub(super) tokens: Tokens,
    pub(crate) replica: Arc<Backend>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) health: watch::Sender<Health>,
    pub(super) lookups: Arc<Lookups>,
    /// Limits how many long reads run at once, so that they leave tokio's blocking threads to the node.
    scans: Arc<Semaphore>,
    /// The same for the hashes of passwords, which must not hold up reads.
    pub(super) hashing: Arc<Semaphore>,
    pub(super) snapshots: Arc<Semaphore>,
}

impl Deref for Api {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Health {
    Serving,
    /// The node hasn't reached a quorum for a while.
    CutOff,
    Stopped,
}

impl Api {
    pub(crate) fn new(replica: Backend) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let shared = Shared {
            outbox: Outbox::default(),
            tokens: Tokens::default(),
            replica: Arc::new(replica),
            hub: Arc::default(),
            health: watch::Sender::new(Health::Serving),
            lookups: Lookups::new(),
            scans: Arc::new(Semaphore::new(cores)),
            hashing: Arc::new(Semaphore::new(cores)),
            snapshots: Arc::new(Semaphore::new(MAX_SNAPSHOTS)),
        };
        Self { shared: Arc::new(shared), caller: Arc::default() }
    }

    pub(crate) fn for_caller(&self, caller: Caller) -> Arc<Self> {
        Arc::new(Self { shared: Arc::clone(&self.shared), caller: Arc::new(caller) })
    }

    /// Executes a command with the caller's rights.
    pub(super) fn call(&self, change: impl Into<Change>) -> impl Future<Output = Result<Outcome, Status>> {
        self.replica.call_as(&self.caller, change)
    }

    /// Keeps the copy of the accounts current, and frees what this member holds beside the state.
    pub(crate) async fn tidy(&self) {
        let (subscription, mut freed) = (&self.hub.subscription, 0);
        loop {
            let (weak, accounts) = (Arc::downgrade(subscription), self.replica.accounts.clone());
            let look = move |store: &Store| {
                store.subscribe(weak);
                accounts.send_replace(Arc::clone(&store.state.accounts));
                store.state.keys.freed
            };
            let round = async {
                // A read fails only while the replica is stalled or busy, and the next round repeats it.
                if let Ok(now) = self.replica.read(Consistency::Stale, look).await {
                    self.outbox.note_freed(now.saturating_sub(std::mem::replace(&mut freed, now)));
                }
                self.tokens.forget_expired(self.replica.options.token_ttl);
                sleep(TIDY_INTERVAL).await;
            };
            tokio::select! {
                () = round => continue,
                () = subscription.cleared.notified() => self.outbox.note_freed(u64::MAX),
            }
            self.hub.release();
        }
    }

    pub(crate) fn watch(self: Arc<Self>, requests: Messages<WatchRequest>) -> Messages<Update> {
        crate::watch::serve(
            Arc::clone(&self.replica),
            Arc::clone(&self.hub),
            Arc::clone(&self.caller),
            requests,
        )
    }

    /// Keeps `health` current until the node stops. Only a linearizable read proves that there is a quorum: a learner never suspects its leader.
    pub(crate) async fn monitor(&self) {
        let (replica, limit) = (&self.replica, self.replica.options.no_leader_timeout);
        let probe = async {
            let mut was_full = false;
            loop {
                let read =
                    timeout(limit, replica.read(Consistency::Recent(limit / 6), |it| it.state.bytes())).await;
                // A stopping node refuses reads. Don't report that as "no leader", which would make clients give up their watches.
                if matches!(&read, Ok(Err(error)) if error.message() == STOPPED.1) {
                    return;
                }
                let health = read.ok().and_then(Result::ok).map_or(Health::CutOff, |bytes| {
                    metrics::gauge!("synod_etcd_state_bytes").set(bytes as f64);
                    metrics::gauge!("synod_etcd_quota_bytes").set(replica.options.quota_bytes as f64);
                    match (std::mem::replace(&mut was_full, bytes >= replica.options.quota_bytes), was_full) {
                        (false, true) => {
                            tracing::warn!(bytes, "the quota is exhausted: delete keys, and compact");
                        }
                        (true, false) => tracing::info!(bytes, "the state is below its quota again"),
                        _ => {}
                    }
                    Health::Serving
                });
                self.health.send_if_modified(|it| std::mem::replace(it, health) != health);
                sleep(limit / 6).await;
            }
        };
        tokio::select! {
            () = probe => replica.stopped().await,
            () = replica.stopped() => {}
        }
        self.health.send_replace(Health::Stopped);
    }

    /// Runs a long read on a clone of the state, on another thread, so that it holds up neither commands nor other clients.
    pub(super) async fn scan<R: Send + 'static>(
        &self,
        consistency: Consistency,
        scan: impl FnOnce(&State) -> Result<R, Refusal> + Send + 'static,
    ) -> Result<R, Status> {
        let state = self.replica.read(consistency, |it| it.state.clone()).await?;
        in_turn(&self.scans, move || scan(&state)).await
    }

    pub(super) fn done(&self, revision: i64) -> Done {
        Done { header: self.replica.header(revision) }
    }
}

/// Runs `work` on a blocking thread, once one of the turns is free.
pub(super) async fn in_turn<R: Send + 'static>(
    turns: &Arc<Semaphore>,
    work: impl FnOnce() -> Result<R, Refusal> + Send + 'static,
) -> Result<R, Status> {
    let turn = Arc::clone(turns).acquire_owned().await;
    let done = tokio::task::spawn_blocking(move || (work(), drop(turn)).0).await;
    Ok(done.map_err(|error| Status::internal(format!("synod-etcd: {error}")))??)
}
