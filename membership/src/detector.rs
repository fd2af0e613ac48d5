//! Failure detectors: has a peer crashed, or is it only slow?
//!
//! Nobody can tell for sure, so a detector sets a deadline. If it has heard nothing by then, the peer counts as failed. The
//! detectors here differ in how they choose the deadline:
//!
//! | Detector | Deadline | Use it for |
//! |---|---|---|
//! | [`Timeout`] | a fixed time after the last heartbeat | networks that you know well |
//! | [`Accrual`] | learned from the pauses between heartbeats | networks that vary |
//! | [`Accusations`] | starts when a node gets no answer, and moves closer if several get none | groups that probe each other, such as [`gossip`](crate::gossip) |
//!
//! [`Heartbeats`] watches many peers, using whichever detector you choose:
//!
//! ```
//! use std::time::Duration;
//! use synod_membership::detector::{Heartbeats, Instant, Timeout};
//!
//! let timeout = Duration::from_secs(3);
//! let mut peers = Heartbeats::new(Duration::from_secs(1), move || Timeout::new(timeout));
//! for elapsed in (0..10).map(Duration::from_secs) {
//!     let now = Instant::ZERO.plus(elapsed); // on a real clock, pass `started.elapsed()`
//!     peers.heard("one", now);
//!     if elapsed.as_secs() < 5 {
//!         peers.heard("two", now);
//!     }
//!     peers.check(now);
//! }
//! assert_eq!(peers.failed().collect::<Vec<_>>(), ["two"]);
//! ```

mod accrual;
mod accusations;

use core::borrow::Borrow;
use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

pub use accrual::Accrual;
pub use accusations::Accusations;
use synod_traits::ids::NodeId;
pub use synod_traits::time::Instant;

/// Decides when a silent peer counts as failed.
pub trait Detector {
    /// The peer has shown that it is alive.
    fn heard(&mut self, now: Instant);

    /// When the peer counts as failed, unless it is heard before. [`Instant::MAX`] if there is no reason to doubt it.
    fn deadline(&self) -> Instant;

    /// This process was paused for so long, and could not have heard anything.
    fn paused(&mut self, pause: Duration);
}

/// Expects a heartbeat in every interval of fixed length.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timeout {
    timeout: Duration,
    deadline: Instant,
}

impl Timeout {
    /// The longest silence of a healthy peer. It begins with the first heartbeat.
    pub const fn new(timeout: Duration) -> Self {
        Self { timeout, deadline: Instant::MAX }
    }
}

impl Detector for Timeout {
    fn heard(&mut self, now: Instant) {
        self.deadline = now.plus(self.timeout);
    }

    fn deadline(&self) -> Instant {
        self.deadline
    }

    fn paused(&mut self, pause: Duration) {
        self.deadline = self.deadline.plus(pause);
    }
}

/// Watches peers that send heartbeats. `K` names a peer.
///
/// If this process was paused, everybody else seems to have been silent. So a late call gives all peers that much more time.
#[derive(Clone)]
pub struct Heartbeats<D, K = NodeId> {
    detectors: BTreeMap<K, (D, bool)>,
    create: Arc<dyn Fn() -> D + Send + Sync>,
    interval: Duration,
    /// When this process was last known to run, from the first check on.
    awake: Option<Instant>,
    /// How long it was paused since the last check.
    paused: Duration,
}

impl<D: Detector, K: Ord + Clone> Heartbeats<D, K> {
    /// Call [`check`](Self::check) at least once per `interval`. `create` makes the detector of a new peer.
    pub fn new(interval: Duration, create: impl Fn() -> D + Send + Sync + 'static) -> Self {
        let create = Arc::new(create);
        Self { detectors: BTreeMap::new(), create, interval, awake: None, paused: Duration::ZERO }
    }

    /// A heartbeat arrived. Unknown peers are watched from now on.
    pub fn heard(&mut self, peer: K, now: Instant) {
        // Otherwise the next check would add the pause to a deadline from after the pause.
        self.notice_pause(now);
        let (detector, failed) = self.detectors.entry(peer).or_insert_with(|| ((self.create)(), false));
        detector.heard(now);
        *failed = false;
    }

    /// Forgets a peer.
    pub fn remove(&mut self, peer: impl Borrow<K>) {
        self.detectors.remove(peer.borrow());
    }

    /// Finds the peers that have failed by now, and returns how long this process was paused since the last check. Delays of less than an interval
    /// give the peers more time too, but aren't reported.
    pub fn check(&mut self, now: Instant) -> Duration {
        self.awake.get_or_insert(now);
        self.notice_pause(now);
        for (detector, failed) in self.detectors.values_mut() {
            *failed |= now >= detector.deadline();
        }
        core::mem::take(&mut self.paused)
    }

    /// The peers that had failed at the last check, in ascending order. A peer stays in this list until it is
    /// heard again or [removed](Self::remove).
    pub fn failed(&self) -> impl Iterator<Item = K> {
        self.detectors.iter().filter(|(_, (_, failed))| *failed).map(|(peer, _)| peer.clone())
    }

    fn notice_pause(&mut self, now: Instant) {
        let Some(awake) = self.awake.filter(|it| *it < now) else { return };
        self.awake = Some(now);
        let pause = now.since(awake).saturating_sub(self.interval);
        if pause > self.interval {
            self.paused = self.paused.saturating_add(pause);
        }
        if !pause.is_zero() {
            self.detectors.values_mut().for_each(|(detector, _)| detector.paused(pause));
        }
    }
}

impl<D: fmt::Debug, K: fmt::Debug> fmt::Debug for Heartbeats<D, K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Heartbeats").field("detectors", &self.detectors).finish_non_exhaustive()
    }
}
