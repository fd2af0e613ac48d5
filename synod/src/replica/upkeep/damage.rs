//! Finds damage while a node runs, and gets rid of it.

use std::sync::Arc;
use std::time::Duration;

use metrics::counter;
use synod_wal::Damage;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::Upkeep;
use crate::replica::metrics::names::{SCRUB_BYTES, SCRUB_PASSES};
use crate::storage::Monitor;

/// The least and the most bytes that the scrub reads at a time.
const STEP_BYTES: (u64, u64) = (64 << 10, 1 << 20);
/// The pause after a snapshot, for the purge to reach the disk. It doubles while the damage stays.
const MEND_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_MEND_PAUSE: Duration = Duration::from_secs(8);
/// A leader stops if it has had a damaged log and committed nothing for so many election timeouts.
const STUCK_TIMEOUTS: u32 = 30;

/// Verifies all files again and again, until the shutdown. The start has just done so.
pub(super) async fn scrub(upkeep: Arc<Upkeep>, shutdown: CancellationToken) {
    let (rate, interval) = (upkeep.options.scrub_bytes_per_second, upkeep.options.scrub_interval);
    let interval = interval.max(Duration::from_millis(1));
    let step = usize::try_from((rate / 10).clamp(STEP_BYTES.0, STEP_BYTES.1)).unwrap_or(usize::MAX);
    let rest = async |time| shutdown.run_until_cancelled(sleep(time)).await.is_some();
    while rate > 0 && rest(interval).await {
        for store in upkeep.monitor.scrubbers() {
            loop {
                let store = Arc::clone(&store);
                let bytes = match upkeep.environment.blocking(move || store.step(step)).await {
                    Ok(Some(bytes)) => bytes,
                    Ok(None) => break,
                    Err(error) => {
                        tracing::warn!(%error, "the scrub skips a file");
                        break;
                    }
                };
                counter!(SCRUB_BYTES, upkeep.labels()).increment(bytes);
                if !rest(Duration::from_nanos(bytes.saturating_mul(1_000_000_000) / rate)).await {
                    return;
                }
            }
        }
        counter!(SCRUB_PASSES, upkeep.labels()).increment(1);
    }
}

/// Takes snapshots while a file is damaged.
pub(super) async fn mend(upkeep: &Upkeep) {
    let (group, mut known, mut pause) = (&upkeep.group, Vec::<Damage>::new(), MEND_PAUSE);
    let mut progress = (group.status.borrow().applied_index, Instant::now());
    loop {
        let found = upkeep.look(Monitor::damage).await;
        for damage in known.iter().filter(|damage| !found.contains(damage)) {
            tracing::info!(node = %group.place.id, "a new snapshot has replaced {}", damage.file.display());
        }
        for damage in found.iter().filter(|damage| !known.contains(damage)) {
            tracing::error!(node = %group.place.id, "{damage}; taking a new snapshot to replace it");
            let damage = damage.clone();
            upkeep.look(move |monitor| monitor.location.keep(&damage)).await;
            pause = MEND_PAUSE;
        }
        known = found;
        // Entries that no follower has, and that can't be read, are never committed. Another leader would do without them.
        let applied = group.status.borrow().applied_index;
        let is_leading = group.require_leader().is_ok() && !upkeep.monitor.is_stalled();
        let in_log = upkeep.monitor.log_damage().into_iter().next().filter(|_| is_leading);
        match in_log.filter(|_| applied == progress.0) {
            Some(damage) if progress.1.elapsed() > group.election_timeout * STUCK_TIMEOUTS => {
                let why = format!("{damage}; start this node again, so that it is repaired from its peers");
                tracing::error!("{why}");
                return group.end(why).await;
            }
            Some(_) => {}
            None => progress = (applied, Instant::now()),
        }
        if known.is_empty() {
            upkeep.tick().await;
            continue;
        }
        if let Err(error) = upkeep.compact().await {
            tracing::warn!(node = %group.place.id, %error, "cannot replace a damaged file yet");
            progress.1 = Instant::now() + pause;
        }
        sleep(pause).await;
        pause = (pause * 2).min(LONGEST_MEND_PAUSE);
    }
}
