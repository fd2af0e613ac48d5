//! Looks after the disk of a running node: it scrubs the files, replaces damaged ones, and watches the free space.
//!
//! The state in memory is intact, so a new snapshot makes a damaged snapshot or segment unnecessary. The same frees the space of the log.

mod damage;
mod full;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use synod_node::SnapshotError;
use tokio::time::{Instant, sleep};

use super::group::Group;
use super::lifecycle::Lifecycle;
use super::metrics::meter::Meter;
use crate::base::environment::Environment;
use crate::base::options::DiskOptions;
use crate::net::rpc::Router;
use crate::storage::Monitor;

/// How often a node looks at its free space, and at the damage that reads have found.
const TICK: Duration = Duration::from_millis(250);

/// What these tasks share.
pub(crate) struct Upkeep {
    pub(crate) group: Arc<Group>,
    pub(crate) monitor: Monitor,
    pub(super) retention: Retention,
    pub(crate) options: DiskOptions,
    pub(crate) environment: Environment,
    pub(crate) started: Instant,
}

/// How many entries the protocol keeps behind a snapshot.
pub(super) struct Retention {
    pub(crate) current: Arc<AtomicU64>,
    /// The configured number. It is locked while `current` is zero.
    configured: tokio::sync::Mutex<u64>,
}

impl Retention {
    pub(crate) fn new(keep_entries: u64) -> Self {
        Self { current: Arc::new(keep_entries.into()), configured: keep_entries.into() }
    }
}

impl Upkeep {
    /// Starts the tasks. `router` reaches the other members.
    pub(crate) fn spawn(self, lifecycle: &Lifecycle, router: Router) {
        let upkeep = Arc::new(self);
        // A step uses the stores, so the node must not release its directory before that has ended.
        lifecycle.spawn_graceful(damage::scrub(Arc::clone(&upkeep), lifecycle.shutdown.clone()));
        lifecycle.spawn(async move {
            tokio::join!(
                biased;
                damage::mend(&upkeep),
                full::measure(&upkeep),
                full::hand_over(&upkeep, &router),
                full::reclaim(&upkeep),
            );
        });
    }
}

impl Upkeep {
    /// Takes a snapshot, and purges every entry that it includes.
    async fn compact(&self) -> Result<(), SnapshotError> {
        let configured = self.retention.configured.lock().await;
        self.retention.current.store(0, Ordering::Relaxed);
        // On a full disk, the log could otherwise take the room that the snapshot needs, and then nothing could ever be purged.
        let hold = self.group.space.is_full(self.group.store.0).then(|| self.monitor.hold_log());
        let taken = self.group.handle.snapshot().await;
        drop(hold);
        // The protocol hears of the snapshot after its caller.
        sleep(TICK).await;
        self.retention.current.store(*configured, Ordering::Relaxed);
        taken.map(drop)
    }

    /// Waits for the next tick. All loops get the same ones, because waking the runtime costs more than their work.
    async fn tick(&self) {
        let past = self.started.elapsed().as_nanos() % TICK.as_nanos();
        sleep(TICK.saturating_sub(Duration::from_nanos(u64::try_from(past).unwrap_or(0)))).await;
    }

    /// Asks the stores something, on a blocking thread.
    async fn look<T: Send + 'static>(&self, look: impl FnOnce(&Monitor) -> T + Send + 'static) -> T {
        let monitor = self.monitor.clone();
        self.environment.blocking(move || look(&monitor)).await
    }

    fn labels(&self) -> Vec<metrics::Label> {
        Meter::new(self.group.place).labels()
    }
}
