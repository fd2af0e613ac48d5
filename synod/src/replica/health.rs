//! Computes the [health](NodeHealth) of this node's replicas. The [upkeep](super::upkeep) and the services report the facts here, and every
//! decision about a node reads the result, on other nodes through [`reports`].
//!
//! A checkup syncs a write, also to a custom `log_store`. The node fails the checkup until it has replaced a
//! missing or damaged log segment or snapshot.
//! That write is needed because a node whose disk hangs still answers requests. Only `can-stop` and changes
//! of the voters ask for it, because periodic writes would keep the disks of idle clusters busy.

pub(crate) mod reports;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use synod_node::Status;
use synod_replica::internal::view::View;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::base::message::health::{Cause, DEFAULT_GROUP, NodeHealth};
use crate::net::security::TlsHealth;
use crate::storage::meter::MeteredLog;

/// A sync is overdue after this many election timeouts, but never sooner than that time.
const OVERDUE: (u32, Duration) = (3, Duration::from_secs(2));

/// Returns the status of each replica that a group has on this node.
type Statuses = Box<dyn Fn(u64) -> Vec<Status> + Send + Sync>;

pub(crate) struct LocalHealth {
    pub(super) overdue_after: Duration,
    /// The default group's.
    status: watch::Receiver<Status>,
    view: watch::Receiver<View>,
    /// For the other groups, once the node hosts them.
    statuses: OnceLock<Statuses>,
    facts: Mutex<Facts>,
    /// Whether a sync was overdue at the last look. This copy lets a read skip the mutex.
    is_hanging: AtomicBool,
    /// How many checkups were asked for.
    pub(super) asked: watch::Sender<u64>,
    /// How many of them the upkeep has done, and what the last one has found.
    done: watch::Sender<(u64, Option<Cause>)>,
}

#[derive(Default)]
struct Facts {
    reported: NodeHealth,
    logs: Vec<Arc<MeteredLog>>,
    /// Since when a checkup has been waiting.
    checking: Option<Instant>,
    tls_flaw: Option<String>,
}

impl LocalHealth {
    pub(super) fn new(
        status: watch::Receiver<Status>,
        view: watch::Receiver<View>,
        election_timeout: Duration,
    ) -> Self {
        let (statuses, facts, is_hanging, asked, done) = Default::default();
        let overdue_after = election_timeout.saturating_mul(OVERDUE.0).max(OVERDUE.1);
        Self { overdue_after, status, view, statuses, facts, is_hanging, asked, done }
    }

    pub(crate) fn get(&self) -> NodeHealth {
        let is_stalled = self.status.borrow().stalled.is_some();
        let is_slow = self.view.borrow().standing.has_slow_disk;
        let facts = self.lock();
        let mut waits =
            facts.logs.iter().map(|log| log.waited()).chain(facts.checking.map(|at| at.elapsed()));
        let (mut health, is_overdue) = (facts.reported.clone(), waits.any(|it| it >= self.overdue_after));
        self.is_hanging.store(is_overdue, Relaxed);
        health.causes.extend(is_overdue.then_some(Cause::SyncOverdue));
        health.stalled.extend(is_stalled.then_some(DEFAULT_GROUP));
        health.slow.extend(is_slow.then_some(DEFAULT_GROUP));
        health
    }

    /// The health, after a checkup if there is an entry for one, with [`NodeHealth::replaying`] for these groups.
    pub(super) async fn report(&self, groups: &BTreeSet<u64>, checkup: Option<u64>) -> NodeHealth {
        let health = match checkup {
            Some(committed) => self.check_up(committed).await,
            None => self.get(),
        };
        let replaying = groups.iter().filter_map(|group| Some((*group, self.replaying(*group)?)));
        NodeHealth { replaying: replaying.collect(), ..health }
    }

    /// The last entry that a group's replica has applied, if it may have more to apply. One without a leader can't know what it lacks.
    fn replaying(&self, group: u64) -> Option<u64> {
        let statuses = match group {
            DEFAULT_GROUP => vec![self.status.borrow().clone()],
            _ => self.statuses.get()?(group),
        };
        let behind = statuses.iter().rfind(|it| it.applied_index < it.commit_index || it.leader.is_none())?;
        Some(behind.applied_index.get())
    }

    pub(crate) fn watch_groups(&self, statuses: impl Fn(u64) -> Vec<Status> + Send + Sync + 'static) {
        self.statuses.get_or_init(|| Box::new(statuses));
    }

    /// Like [`get`](Self::get), but the node must show durable progress, because an idle disk may have been hanging for hours.
    pub(super) async fn check_up(&self, committed: u64) -> NodeHealth {
        let (mut status, mut done) = (self.status.clone(), self.done.subscribe());
        self.lock().checking.get_or_insert_with(Instant::now);
        self.asked.send_modify(|count| *count += 1);
        let number = *self.asked.borrow();
        let written = async { done.wait_for(|it| it.0 >= number).await.ok().and_then(|it| it.1) };
        let caught_up = async { status.wait_for(|it| it.commit_index.get() >= committed).await.is_ok() };
        let limit = if self.is_hanging() { Duration::ZERO } else { self.overdue_after };
        let (written, caught_up) = tokio::join!(biased; timeout(limit, written), timeout(limit, caught_up));
        let mut health = self.get();
        health.causes.extend(written.unwrap_or(Some(Cause::SyncOverdue)));
        health.causes.extend((caught_up != Ok(true)).then_some(Cause::Behind));
        health
    }

    /// The number of the latest checkup, unless it is done.
    pub(super) fn open_checkup(&self) -> Option<u64> {
        Some(*self.asked.borrow()).filter(|number| *number > self.done.borrow().0)
    }

    pub(super) fn finish_checkup(&self, number: u64, failure: Option<Cause>) {
        self.lock().checking = None;
        self.done.send_replace((number, failure));
    }

    pub(super) fn is_hanging(&self) -> bool {
        self.is_hanging.load(Relaxed)
    }

    pub(crate) fn set(&self, cause: Cause, holds: bool) {
        let causes = &mut self.lock().reported.causes;
        match holds {
            true => causes.insert(cause),
            false => causes.remove(&cause),
        };
    }

    /// The groups besides the default one whose replica can't apply commands.
    pub(crate) fn set_stalled(&self, groups: BTreeSet<u64>) {
        self.lock().reported.stalled = groups;
    }

    /// The groups besides the default one whose replica has a slow disk.
    pub(crate) fn set_slow(&self, groups: BTreeSet<u64>) {
        self.lock().reported.slow = groups;
    }

    pub(crate) fn watch_log(&self, log: Arc<MeteredLog>) {
        self.lock().logs.push(log);
    }

    /// Why peers may refuse this node.
    pub(crate) fn tls_flaw(&self) -> Option<String> {
        self.lock().tls_flaw.clone()
    }

    pub(super) fn set_tls(&self, tls: TlsHealth) {
        self.set(Cause::Certificate, tls.prevents_restart);
        self.lock().tls_flaw = tls.flaw;
    }

    fn lock(&self) -> MutexGuard<'_, Facts> {
        self.facts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;
