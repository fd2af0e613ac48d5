//! How a node reports its connections, and what it refuses.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use metrics::counter;
use tokio::time::Instant;

/// At most one refusal is logged in this time.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// Counts every refusal, and logs few enough that a flood can't fill a disk.
#[derive(Default)]
pub(crate) struct Refusals {
    /// When the last refusal was logged, and how many have gone unlogged since.
    last: Mutex<(Option<Instant>, u64)>,
}

impl Refusals {
    /// `reason` is the metric's label.
    pub(crate) fn note(&self, reason: &'static str, from: SocketAddr, why: &dyn Display) {
        counter!("synod_refusals_total", "reason" => reason).increment(1);
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.0.is_some_and(|at| at.elapsed() < WARNING_INTERVAL) {
            last.1 += 1;
            return;
        }
        let (_, unlogged) = std::mem::replace(&mut *last, (Some(Instant::now()), 0));
        drop(last);
        tracing::warn!(reason, unlogged, "refused {from}: {why}");
    }
}

/// Adds to a gauge for as long as it exists.
pub(crate) struct Counted(metrics::Gauge);

impl Counted {
    pub(crate) fn connection(kind: &'static str) -> Self {
        let gauge = metrics::gauge!("synod_connections", "kind" => kind);
        gauge.increment(1);
        Self(gauge)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}
