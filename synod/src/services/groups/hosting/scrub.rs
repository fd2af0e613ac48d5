//! Looks for damage in the shared log of a running node. The states in memory are intact, so new snapshots make a damaged segment unnecessary.

use std::time::Duration;

use synod_wal::Damage;
use tokio::time::Instant;

use super::host::Host;
use crate::base::options::DiskOptions;
use crate::storage::{GroupStores, Location};

/// The most bytes that one step reads. No replica starts meanwhile.
const MAX_STEP_BYTES: u64 = 16 << 20;
/// A larger buffer would come from the kernel each time, which costs more than the checksums.
const READ_BYTES: usize = 256 << 10;

pub(super) struct Scrub {
    options: DiskOptions,
    location: Location,
    /// When the last pass has ended. The start has made one.
    ended: Instant,
    known: Vec<Damage>,
}

impl Scrub {
    pub(super) fn new(options: DiskOptions, location: Location) -> Self {
        Self { options, location, ended: Instant::now(), known: Vec::new() }
    }

    /// Reads what the rate allows for this much time. Returns whether there is damage, which other reads may have found too.
    pub(super) async fn step(&mut self, host: &Host, stores: &GroupStores, time: Duration) -> bool {
        let Some(scrubber) = stores.scrubber() else { return false };
        let bytes = u128::from(self.options.scrub_bytes_per_second) * time.as_millis() / 1000;
        let is_due = bytes > 0 && self.ended.elapsed() >= self.options.scrub_interval;
        let mut left = u64::try_from(bytes).unwrap_or(u64::MAX).min(MAX_STEP_BYTES) * u64::from(is_due);
        let (location, known) = (self.location.clone(), self.known.clone());
        let step = move || {
            while left > 0 {
                match scrubber.step(usize::try_from(left).unwrap_or(usize::MAX).min(READ_BYTES)) {
                    Ok(Some(read)) => left = left.saturating_sub(read.max(1)),
                    Ok(None) => break,
                    Err(error) => {
                        tracing::warn!(%error, "the scrub skips a file");
                        break;
                    }
                }
            }
            let found = scrubber.damage();
            for damage in found.iter().filter(|damage| !known.contains(damage)) {
                tracing::error!("{damage}; taking new snapshots of the groups to replace it");
                location.keep(damage);
            }
            (left > 0, found)
        };
        let (has_ended, found) = host.environment.blocking(step).await;
        self.known = found;
        if has_ended {
            self.ended = Instant::now();
        }
        !self.known.is_empty()
    }
}
