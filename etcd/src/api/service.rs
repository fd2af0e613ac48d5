//! What the methods share.

use std::sync::Arc;

use futures_util::stream::BoxStream;
use synod::Consistency;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::lookups::Lookups;
use crate::error::{Refusal, STOPPED};
use crate::replica::Replica;
use crate::store::state::State;
use crate::watch::hub::Hub;
use crate::wire::kv::Done;
use crate::wire::watch::{WatchRequest, WatchResponse};

/// The release of etcd whose behaviour we have. Kubernetes chooses its features by it.
pub(crate) const ETCD_VERSION: &str = "3.5.16";

pub(crate) type Messages<T> = BoxStream<'static, Result<T, Status>>;

pub(crate) struct Api {
    pub(crate) replica: Arc<Replica>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) health: watch::Sender<Health>,
    pub(super) lookups: Arc<Lookups>,
    /// Limits how many long reads run at once, so that they leave tokio's blocking threads to the node.
    scans: Arc<Semaphore>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Health {
    Serving,
    /// The node hasn't reached a quorum for a while.
    CutOff,
    Stopped,
}

impl Api {
    pub(crate) fn new(replica: Replica) -> Self {
        let scans = Arc::new(Semaphore::new(std::thread::available_parallelism().map_or(1, usize::from)));
        Self {
            replica: Arc::new(replica),
            hub: Arc::default(),
            health: watch::Sender::new(Health::Serving),
            lookups: Lookups::new(),
            scans,
        }
    }

    pub(crate) fn watch(self: Arc<Self>, requests: Messages<WatchRequest>) -> Messages<WatchResponse> {
        crate::watch::serve(Arc::clone(&self.replica), Arc::clone(&self.hub), requests)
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
        let turn = Arc::clone(&self.scans).acquire_owned().await;
        let scanned = tokio::task::spawn_blocking(move || (scan(&state), drop(turn)).0).await;
        Ok(scanned.map_err(|error| Status::internal(format!("synod-etcd: {error}")))??)
    }

    pub(super) fn done(&self, revision: i64) -> Done {
        Done { header: self.replica.header(revision) }
    }
}
