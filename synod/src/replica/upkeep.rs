//! Looks after the disk of a running node, for all groups: it scrubs the files, replaces damaged ones, and watches the free space.

pub(crate) mod claims;
pub(crate) mod compaction;
mod damage;
mod full;
pub(crate) mod garbage;
mod handover;
pub(crate) mod shrinking;
pub(crate) mod space;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use synod_transport::store::StoreError;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;

use super::group::DefaultReplica;
use super::group::lifecycle::Lifecycle;
use super::members::steering::Topology;
use crate::base::environment::Environment;
use crate::base::message::health::Cause;
use crate::base::options::DiskOptions;
use crate::storage::record::{NodeRecord, SharedRecord};
use crate::storage::scrub::Scrub;
use crate::storage::{Location, Monitor};
use compaction::LocalReplica;
use shrinking::{Find, Rounds, Shrinker};

/// How often a node looks at its free space.
const TICK: Duration = Duration::from_millis(250);
/// How often it looks at its TLS credentials.
const TLS_INTERVAL: Duration = Duration::from_secs(5);

/// What the tasks that maintain the disk share.
pub(crate) struct DiskUpkeep {
    group: Arc<DefaultReplica>,
    pub(crate) monitor: Monitor,
    options: DiskOptions,
    environment: Environment,
    /// Changes whenever a full disk has room again.
    freed: watch::Sender<()>,
    /// The replicas whose files a checkup probes.
    protected: Mutex<Vec<Weak<ReplicaSet>>>,
    /// A probe uses the stores, so a node that stops must wait for it.
    graceful: TaskTracker,
}

/// A log, and the replicas that write to it: the default group alone, or all other groups.
pub(crate) struct ReplicaSet {
    /// The files that belong to no single replica. Damage in them affects all replicas of the set.
    pub(crate) shared: Option<Arc<dyn Scrub>>,
    /// Returns the replicas that are running at the moment.
    pub(crate) replicas: Box<dyn Fn() -> Vec<LocalReplica> + Send + Sync>,
    /// Returns the topology of a group.
    pub(crate) topology: Box<dyn Fn(u64) -> Topology + Send + Sync>,
    /// Raised by whoever finds damage.
    pub(crate) alarm: Arc<Notify>,
    /// Notified by a leader that wants a successor.
    pub(crate) resigned: Arc<Notify>,
}

impl DiskUpkeep {
    pub(super) fn new(
        group: Arc<DefaultReplica>,
        monitor: Monitor,
        options: DiskOptions,
        environment: Environment,
        lifecycle: &Lifecycle,
    ) -> Arc<Self> {
        let (freed, graceful) = (watch::Sender::new(()), lifecycle.graceful.clone());
        Arc::new(Self { group, monitor, options, environment, freed, protected: Mutex::default(), graceful })
    }

    /// Starts the tasks for the default group and the free space.
    pub(super) fn spawn(self: &Arc<Self>, lifecycle: &Lifecycle, record: SharedRecord) {
        let (upkeep, replica) = (Arc::clone(self), self.group.changes.replica.clone());
        let alarm = Arc::clone(&replica.stored.reports.alarm);
        let (shared, only) = (self.monitor.identity.clone(), replica.clone());
        let replicas = Box::new(move || vec![only.clone()]);
        let (group, resigned) = (Arc::clone(&self.group), Arc::clone(&replica.stored.resigned));
        let topology = Box::new(move |_| group.changes.topology());
        self.protect(lifecycle, ReplicaSet { shared, replicas, topology, alarm, resigned });
        lifecycle.spawn(async move {
            let find = |_| Some(replica.clone());
            tokio::join!(
                biased;
                full::measure(&upkeep, &record),
                full::ask_peers(&upkeep),
                upkeep.watch_tls(),
                full::reclaim(&upkeep, &replica),
                upkeep.collect_garbage(&upkeep.group.shrinker, Duration::ZERO, &find, &|| true),
            );
        });
    }

    /// Scrubs the files of these replicas, replaces damaged ones, repeats their snapshots after a full disk, and hands over their
    /// leaderships when necessary, until the node stops.
    pub(crate) fn protect(self: &Arc<Self>, lifecycle: &Lifecycle, set: ReplicaSet) {
        let set = Arc::new(set);
        self.protected().push(Arc::downgrade(&set));
        // A scrub step uses the stores, so the node must wait for it before releasing the data directory.
        lifecycle.spawn_graceful(damage::scrub(
            Arc::clone(self),
            Arc::clone(&set),
            lifecycle.shutdown.clone(),
        ));
        let (upkeep, leaving) = (Arc::clone(self), Arc::clone(&set));
        lifecycle.spawn_handover(async move { handover::before_stop(&upkeep, &leaving).await });
        let (upkeep, freed) = (Arc::clone(self), self.freed.subscribe());
        lifecycle.spawn(async move {
            tokio::join!(
                biased;
                damage::repair(Arc::clone(&upkeep), Arc::clone(&set)),
                full::repeat_snapshots(&upkeep, &set, freed),
                handover::while_unable(&upkeep, &set),
            );
        });
    }

    /// Frees the garbage in one log. A round takes time for each replica, so it needs a `pause`, and a replica that `has_worked` since the last one.
    pub(crate) async fn collect_garbage(
        &self,
        shrinker: &Shrinker,
        pause: Duration,
        find: Find<'_>,
        has_worked: &(dyn Fn() -> bool + Sync),
    ) {
        let (mut rounds, mut is_unsettled, mut was_upgrading) = (Rounds::default(), true, true);
        loop {
            match pause.is_zero() {
                true => self.tick().await,
                false => sleep(pause).await,
            }
            let is_upgrading = !self.group.versions.are_equal(&self.group.changes);
            if has_worked() || is_unsettled || is_upgrading != was_upgrading {
                is_unsettled = shrinker.round(&mut rounds, find, is_upgrading).await;
            }
            was_upgrading = is_upgrading;
        }
    }

    async fn watch_tls(&self) {
        loop {
            self.group.changes.health.set_tls(self.group.security.health(false).await);
            self.group.ticks.next(TLS_INTERVAL).await;
        }
    }

    /// Reads the TLS files, probes the stores and makes a durable write, for the checkup with this number.
    async fn check_up(&self, number: u64, record: &SharedRecord) {
        let health = &self.group.changes.health;
        health.set_tls(self.group.security.health(true).await);
        let damage = self.probe().await;
        if let Location::Memory(memory) = &self.monitor.location {
            memory.sync().await;
        }
        let failure = record.with(NodeRecord::save).await.err();
        if let Some(error) = &failure {
            tracing::warn!(%error, "cannot write to the data directory");
        }
        let mut failure =
            failure.map(|it| if it == StoreError::Full { Cause::DiskFull } else { Cause::WriteFailed });
        // A custom log may not survive a write to a disk that is known to be full or broken.
        let is_suspect = failure.is_some() || self.group.space.is_full(self.group.store.0);
        if let Some(log) = self.monitor.custom_log.as_ref().filter(|_| !is_suspect) {
            // The caller must get back to measuring the data directory, to which other groups still write.
            let written = timeout(health.overdue_after, log.write()).await;
            failure = written.map_or(Some(Cause::SyncOverdue), |it| (!it).then_some(Cause::WriteFailed));
        }
        health.finish_checkup(number, failure.or(damage));
    }

    /// Looks for lost files. An idle replica doesn't notice that its log is gone, and would stop at its next write.
    async fn probe(&self) -> Option<Cause> {
        let (sets, token) = (self.protected().clone(), self.graceful.token());
        let probe = move || {
            let damaged = sets.iter().filter_map(Weak::upgrade).filter(|set| !set.probe()).count();
            drop(token);
            (damaged > 0).then_some(Cause::Damaged)
        };
        self.environment.blocking(probe).await
    }

    fn protected(&self) -> MutexGuard<'_, Vec<Weak<ReplicaSet>>> {
        self.protected.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn tick(&self) {
        self.group.ticks.next(TICK).await;
    }

    /// Runs `look` with the monitor of the stores, on a blocking thread.
    async fn look<T: Send + 'static>(&self, look: impl FnOnce(&Monitor) -> T + Send + 'static) -> T {
        let monitor = self.monitor.clone();
        self.environment.blocking(move || look(&monitor)).await
    }

    fn labels(&self) -> Vec<metrics::Label> {
        super::metrics::labels(self.group.identity)
    }
}
