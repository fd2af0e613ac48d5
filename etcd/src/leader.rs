//! What only the leader does: it ends leases, compacts the history, frees what is compacted, and keeps the reservations current.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use synod::Consistency;
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::error::STOPPED;
use crate::options::Retention;
use crate::replica::Backend;
use crate::store::Store;
use crate::wire::kv::{CompactionRequest, Empty};
use crate::wire::log::{Caller, Reservation, Sweep};

/// A lease ends at most this much after its deadline, plus the time to commit that.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);
/// A running watch has at least this long to deliver the events that a compaction discards.
const SWEEP_INTERVAL: Duration = Duration::from_millis(500);
const COMPACTION_INTERVAL: Duration = Duration::from_secs(5);

/// The node drops these loops when it is deposed.
pub(crate) async fn lead(replica: Arc<Backend>) -> Infallible {
    tokio::select! {
        never = expire_leases(&replica) => never,
        never = sweep_behind(&replica) => never,
        never = tidy_reservations(&replica) => never,
    }
}

/// Returns once everything that a compaction at this revision has discarded is freed.
pub(crate) async fn sweep(replica: &Backend, through: i64) -> Result<(), Status> {
    while replica.read(replica.local().await, move |it| it.state.keys.needs_sweep(through)).await? {
        replica.call(Sweep { through }).await?;
    }
    Ok(())
}

async fn expire_leases(replica: &Backend) -> Infallible {
    // Always begin a new epoch. Deadlines from an earlier term would be too early, because clients couldn't renew without a leader.
    let mut has_epoch = false;
    loop {
        let step = async {
            match replica.read(Consistency::Stale, Store::due_leases).await?.filter(|_| has_epoch) {
                Some(due) if due.leases.is_empty() => sleep(EXPIRY_INTERVAL).await,
                Some(due) => drop(replica.call(due).await?),
                None => {
                    let epoch = replica.call(Empty {}).await?.index;
                    replica.read(Consistency::Linearizable, move |it| it.measure_leases(epoch)).await?;
                    has_epoch = true;
                }
            }
            Ok(())
        };
        if !report("ending leases", step.await) {
            sleep(EXPIRY_INTERVAL).await;
        }
    }
}

async fn sweep_behind(replica: &Backend) -> Infallible {
    loop {
        let compacted = replica.read(Consistency::Stale, |it| it.state.keys.history.compacted).await;
        sleep(SWEEP_INTERVAL).await;
        report("freeing compacted revisions", async { sweep(replica, compacted?).await }.await);
    }
}

/// Follows promotions and removals, which `synodctl` and the nodes themselves make too.
async fn tidy_reservations(replica: &Backend) -> Infallible {
    loop {
        sleep(SWEEP_INTERVAL).await;
        let step = async {
            let all = replica.read(Consistency::Stale, |it| it.state.reservations.clone()).await?;
            let members = replica.members();
            for old in Vec::from_iter(all.iter().filter(|it| it.node != 0).cloned()) {
                if members.is_retired(old.node.into()) {
                    replica.call(Reservation { peer_urls: Vec::new(), ..old }).await?;
                } else if old.is_learner && members.votes(old.node.into()) {
                    replica.call(Reservation { is_learner: false, ..old }).await?;
                }
            }
            Ok(())
        };
        report("updating the member list", step.await);
    }
}

/// Runs on every member, so that a new leader already knows how old the revisions are.
pub(crate) async fn compact(replica: Arc<Backend>) {
    let Some(retention) = replica.options.retention else { return };
    let server = Caller { is_server: true, ..Caller::default() };
    let interval = match retention {
        Retention::Period(period) => (period / 10).clamp(EXPIRY_INTERVAL, Duration::from_secs(3600)),
        Retention::Revisions(_) => COMPACTION_INTERVAL,
    };
    let mut samples = VecDeque::new();
    loop {
        let step = async {
            let marks = |it: &Store| (it.state.keys.history.revision, it.state.keys.history.compacted);
            let (revision, compacted) = replica.read(Consistency::Stale, marks).await?;
            let revision = match retention {
                Retention::Revisions(count) => revision.saturating_sub_unsigned(count),
                Retention::Period(period) => {
                    samples.push_back((Instant::now(), revision));
                    let old = samples.partition_point(|(time, _)| time.elapsed() >= period);
                    samples.drain(..old).next_back().map_or(0, |(_, revision)| revision)
                }
            };
            // A compaction at revision 1 would free nothing.
            if revision > compacted.max(1) && replica.status.borrow().leader == Some(replica.node_id.into()) {
                replica.call_as(&server, CompactionRequest { revision, physical: false }).await?;
            }
            Ok(())
        };
        report("compacting", step.await);
        sleep(interval).await;
    }
}

/// Returns whether the step has succeeded.
fn report(what: &str, result: Result<(), Status>) -> bool {
    let Err(error) = result else { return true };
    if error.message() != STOPPED.1 {
        tracing::info!("{what} has failed, and is tried again: {}", error.message());
    }
    false
}
