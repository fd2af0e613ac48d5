//! Forces replicas of any group to take a snapshot and purge their log, which frees space and gets rid of damage.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures_util::{StreamExt as _, TryFutureExt as _};
use synod_node::internal::{Stage, Storing, snapshot_now};
use synod_node::{Consistency, Handle, SnapshotError};
use synod_replica::internal::view::View;
use synod_service::internal::{Condition, Feed};
use synod_transport::store::SnapshotMeta;
use tokio::sync::watch;
use tokio::time::Instant;

use super::garbage::{self, Due, Policy, Schedule, Usage};
use crate::base::environment::Environment;
use crate::replica::app::erased::{AnyReplica, AnyService, AppType};
use crate::replica::assembly::observed::Operate;
use crate::replica::assembly::stored::Stored;

/// How many forced snapshots may be in progress. Each can hold a copy of a state.
const MAX_SNAPSHOTS: usize = 4;
/// After this many election timeouts, the next replica gets its turn, because the application may hang. The snapshot goes on.
const SNAPSHOT_TIMEOUTS: u32 = 30;
/// How long a database's turn at shrinking may keep other replicas waiting. A replica that is busy goes on after its commit.
const SHRINKING_TIMEOUT: Duration = Duration::from_secs(1);

/// A running replica of any group.
#[derive(Clone)]
pub(crate) struct LocalReplica {
    pub(crate) handle: Handle<AnyService>,
    pub(crate) stored: Arc<Stored>,
    pub(crate) view: watch::Receiver<View>,
    pub(crate) control: Arc<dyn Operate>,
    /// The condition of its database, if it has one.
    pub(in crate::replica) condition: Option<Condition>,
}

impl LocalReplica {
    pub(crate) fn leads(&self) -> bool {
        self.view.borrow().standing.situation.is_some()
    }

    pub(super) fn awaits_verdict(&self) -> bool {
        self.condition.as_ref().is_some_and(|it| it.undecided().is_some())
    }

    pub(crate) fn storing(&self) -> Storing {
        self.handle.status().storing
    }

    /// Whether it writes or keeps a full snapshot only because a peer needs one.
    pub(crate) fn serves_transfer(&self) -> bool {
        matches!(self.storing().stage, Some(Stage::Measuring | Stage::Writing(_) | Stage::Sending(_)))
    }

    /// For the operator: the progress of a transfer, and whether the database is the only copy of the state.
    pub(crate) fn notes(&self) -> impl Iterator<Item = String> {
        let (Storing { uses_markers, stage }, done) = (self.storing(), self.stored.snapshot_progress());
        let part = |len: u64| format!("{} of {} MiB", done.min(len) >> 20, len >> 20);
        let transfer = stage.map(|stage| match stage {
            Stage::Measuring => "measuring its state for a full snapshot".to_owned(),
            Stage::Writing(len) => format!("writing a full snapshot, {}", part(len)),
            Stage::Sending(len) => format!("sending a snapshot, {}", part(len)),
            Stage::Receiving(len) => format!("receiving a snapshot, {}", part(len)),
            Stage::Fetching => format!("receiving a snapshot, {} MiB so far", done >> 20),
            Stage::Restoring(len) => format!("restoring a snapshot, {}", part(len)),
        });
        let is_alone = uses_markers && self.view.borrow().has_only_copy(self.handle.status().id);
        let alone = "its database is the only copy of the state, so it depends on backups";
        transfer.into_iter().chain(is_alone.then(|| alone.to_owned()))
    }

    /// Whether the log may still contain an applied entry.
    pub(crate) fn can_purge(&self) -> bool {
        self.handle.status().applied_index.get() > self.stored.purged.load(Relaxed)
    }

    /// Takes a snapshot, even if that ends a transfer. With `purges_all`, no entry that is applied by now stays in the log for slow followers.
    pub(crate) async fn compact(&self, purges_all: bool) -> Result<SnapshotMeta, SnapshotError> {
        self.purge_with(snapshot_now(&self.handle), purges_all).await
    }

    /// Purges the whole log once no transfer advances. An operator's job may ask more often than a transfer takes.
    pub(super) async fn compact_for_operator(&self) -> Result<SnapshotMeta, SnapshotError> {
        self.purge_with(self.handle.snapshot(), true).await
    }

    async fn purge_with(
        &self,
        snapshot: impl Future<Output = Result<SnapshotMeta, SnapshotError>>,
        purges_all: bool,
    ) -> Result<SnapshotMeta, SnapshotError> {
        let through = if purges_all { self.handle.status().applied_index.get() } else { 0 };
        self.stored.purge_through.fetch_max(through, Relaxed);
        let snapshot = snapshot.await?;
        self.stored.purged.fetch_max(through, Relaxed);
        Ok(snapshot)
    }

    /// Purges the log if the application has asked for that. After a failure, it keeps asking.
    pub(crate) async fn purge_if_wanted(&self, feed: &Feed) {
        if feed.wants_purge() {
            match self.compact(true).await {
                Ok(_) => feed.set_wants_purge(false),
                Err(error) => tracing::warn!(group = self.stored.group, %error, "cannot take a snapshot yet"),
            }
        }
    }

    /// Lets a database give back more of its free space, if it has any left.
    pub(crate) async fn shrink_if_wanted(&self, app: AppType, feed: &Feed) {
        if feed.condition().is_shrinking() {
            let shrink = move |service: &AnyService| (app.replica)(service).map(AnyReplica::shrink_database);
            let turn = tokio::time::timeout(SHRINKING_TIMEOUT, self.handle.read(Consistency::Stale, shrink));
            if let Ok(Err(error)) = turn.await {
                tracing::debug!(group = self.stored.group, %error, "the database can't shrink yet");
            }
        }
    }

    /// See [`Schedule::poll`].
    pub(crate) fn garbage(&self, log_bytes: u64, policy: Policy, min_bytes: u64) -> Due {
        let (now, usage) = (Instant::now(), Usage { log_bytes, ..self.usage() });
        let mut schedule = self.stored.schedule.lock().unwrap_or_else(PoisonError::into_inner);
        schedule.get_or_insert_with(|| Schedule::new(now)).poll(now, &usage, policy, min_bytes)
    }

    pub(super) fn has_too_many_commands(&self, policy: Policy) -> bool {
        policy.has_too_many_commands(&self.usage())
    }

    /// See [`garbage::fits`].
    pub(super) async fn fits(&self, max_bytes: u64, environment: &Environment) -> bool {
        garbage::fits(&self.handle, max_bytes, environment).await
    }

    fn usage(&self) -> Usage {
        Usage {
            applied: self.handle.status().applied_index.get(),
            snapshot_index: self.stored.snapshot_index(),
            snapshot_bytes: self.stored.snapshot_bytes(),
            log_bytes: 0,
        }
    }
}

/// [Compacts](LocalReplica::compact) replicas, a few at a time.
pub(crate) async fn compact_all(replicas: Vec<(LocalReplica, bool)>, election_timeout: Duration) {
    let each = move |(replica, purges_all): (LocalReplica, bool)| async move {
        in_time(&replica, election_timeout, replica.compact(purges_all).map_ok(drop)).await;
    };
    futures_util::stream::iter(replicas).for_each_concurrent(MAX_SNAPSHOTS, each).await;
}

/// Purges the whole logs of replicas for an operator, a few at a time. Returns each group with the length of its snapshot.
pub(crate) async fn compact_now(replicas: Vec<LocalReplica>) -> Vec<(u64, Result<u64, SnapshotError>)> {
    let each = |replica: LocalReplica| async move {
        let len = match replica.can_purge() {
            true => replica.compact_for_operator().await.map(|snapshot| snapshot.len),
            false => Ok(replica.usage().snapshot_bytes),
        };
        (replica.stored.group, len)
    };
    futures_util::stream::iter(replicas).map(each).buffer_unordered(MAX_SNAPSHOTS).collect().await
}

/// Returns whether the snapshot has succeeded in time.
pub(super) async fn in_time(
    replica: &LocalReplica,
    election_timeout: Duration,
    snapshot: impl Future<Output = Result<(), SnapshotError>>,
) -> bool {
    let (group, timeout) = (replica.stored.group, election_timeout.saturating_mul(SNAPSHOT_TIMEOUTS));
    match tokio::time::timeout(timeout, snapshot).await {
        Ok(Ok(())) => return true,
        Ok(Err(error)) => tracing::warn!(group, %error, "cannot take a snapshot yet"),
        Err(_) => tracing::warn!(group, "a snapshot takes longer than {timeout:?}"),
    }
    false
}
