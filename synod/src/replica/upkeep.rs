//! Looks after the disk of a running node, for all groups: it scrubs the files, replaces damaged ones, and watches the free space.

pub(crate) mod compaction;
mod damage;
mod full;
pub(crate) mod garbage;
pub(crate) mod shrinking;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

use super::group::DefaultReplica;
use super::lifecycle::Lifecycle;
use crate::base::environment::Environment;
use crate::base::options::DiskOptions;
use crate::net::rpc::Router;
use crate::storage::Monitor;
use crate::storage::scrub::Scrub;
use compaction::Maintained;
use garbage::Retries;

/// How often a node looks at its free space.
const TICK: Duration = Duration::from_millis(250);

/// What the tasks that maintain the disk share.
pub(crate) struct Upkeep {
    group: Arc<DefaultReplica>,
    pub(crate) monitor: Monitor,
    options: DiskOptions,
    environment: Environment,
    started: Instant,
    /// Changes whenever a full disk has room again.
    freed: watch::Sender<()>,
}

/// A log, and the replicas that write to it: the default group alone, or all other groups.
pub(crate) struct ReplicaSet {
    /// The files that belong to no single replica. Damage in them affects all replicas of the set.
    pub(crate) shared: Option<Arc<dyn Scrub>>,
    /// Returns the replicas that are running at the moment.
    pub(crate) replicas: Box<dyn Fn() -> Vec<Maintained> + Send + Sync>,
    /// Raised by whoever finds damage.
    pub(crate) alarm: Arc<Notify>,
}

impl Upkeep {
    pub(super) fn new(
        group: Arc<DefaultReplica>,
        monitor: Monitor,
        options: DiskOptions,
        environment: Environment,
    ) -> Arc<Self> {
        let freed = watch::Sender::new(());
        Arc::new(Self { group, monitor, options, environment, started: Instant::now(), freed })
    }

    /// Starts the tasks for the default group and the free space. `router` reaches the other members.
    pub(super) fn spawn(self: &Arc<Self>, lifecycle: &Lifecycle, router: Router) {
        let (upkeep, replica) = (Arc::clone(self), self.group.shrinker.replica.clone());
        let alarm = Arc::clone(&replica.stored.reports.alarm);
        let (shared, only) = (self.monitor.identity.clone(), replica.clone());
        let replicas = Box::new(move || vec![only.clone()]);
        self.protect(lifecycle, ReplicaSet { shared, replicas, alarm });
        lifecycle.spawn(async move {
            tokio::join!(
                biased;
                full::measure(&upkeep),
                full::hand_over(&upkeep, &router),
                full::reclaim(&upkeep, &replica),
                upkeep.shrink(),
            );
        });
    }

    /// Scrubs the files of these replicas, replaces damaged ones, and repeats their snapshots after a full disk, until the node stops.
    pub(crate) fn protect(self: &Arc<Self>, lifecycle: &Lifecycle, set: ReplicaSet) {
        let set = Arc::new(set);
        // A scrub step uses the stores, so the node must wait for it before releasing the data directory.
        lifecycle.spawn_graceful(damage::scrub(
            Arc::clone(self),
            Arc::clone(&set),
            lifecycle.shutdown.clone(),
        ));
        let (upkeep, freed) = (Arc::clone(self), self.freed.subscribe());
        lifecycle.spawn(async move {
            tokio::join!(
                biased;
                damage::repair(Arc::clone(&upkeep), Arc::clone(&set)),
                full::repeat_snapshots(&upkeep, &set, freed),
            );
        });
    }

    async fn shrink(&self) {
        let (group, mut retries) = (&self.group, Retries::default());
        loop {
            self.tick().await;
            let is_upgrading = !group.versions.are_equal(&group.changes);
            if let Some(pause) = retries.pause(group.shrinker.tick(is_upgrading).await) {
                sleep(pause).await;
            }
        }
    }

    /// Waits for the next tick. All loops tick at the same instants, because waking the runtime costs more than their work.
    async fn tick(&self) {
        let past = self.started.elapsed().as_nanos() % TICK.as_nanos();
        sleep(TICK.saturating_sub(Duration::from_nanos(u64::try_from(past).unwrap_or(0)))).await;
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
