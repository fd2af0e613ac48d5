//! A monitor for the clocks of other nodes.
//!
//! Many protocols rely on clocks that differ only slightly. A broken clock should be noticed before it causes harm, but
//! single measurements are noisy. So we fit a straight line through the last offsets of each peer (least squares). Its
//! slope is the drift, and the distance of the offsets from the line shows how certain the drift is. If a bound is
//! certainly exceeded, the peer is on alert. If it may be exceeded, the peer is suspect.
//!
//! ```
//! use synod_clock::UnixTime;
//! use synod_clock::drift::{DriftMonitor, DriftOptions, Level, Observation};
//!
//! let mut monitor = DriftMonitor::new(DriftOptions::default());
//! for minute in 0..10_i64 {
//!     // The peer gains 80 µs a second: 80 ppm.
//!     let observation = Observation {
//!         at: UnixTime::from_secs(minute * 60),
//!         offset_ns: minute * 60 * 80_000,
//!         error_ns: 500_000,
//!     };
//!     monitor.observe("b", observation);
//! }
//! let report = monitor.report(&"b").ok_or("no such peer")?;
//! assert_eq!(report.drift_ppb, Some(80_000));
//! assert_eq!(report.level, Level::Good);
//! # Ok::<(), &str>(())
//! ```

mod line;
mod show;

use alloc::collections::{BTreeMap, VecDeque};

use crate::unix::UnixTime;
pub use show::{Metrics, Table};

/// The bounds and the memory of a monitor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DriftOptions {
    /// The number of observations kept per peer: 32.
    pub kept: usize,
    /// A larger offset is an alert: 250 ms.
    pub offset_bound_ns: i64,
    /// A larger drift is an alert: 500 ppm, the most that NTP can correct.
    pub drift_bound_ppb: i64,
    /// The maximum number of peers: 1024. A new peer replaces the one with the oldest last observation.
    pub peers: usize,
}

impl Default for DriftOptions {
    fn default() -> Self {
        Self { kept: 32, offset_bound_ns: 250_000_000, drift_bound_ppb: 500_000, peers: 1024 }
    }
}

/// One measurement, for example from an NTP exchange.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Observation {
    /// The time of the measurement, by the observer's clock.
    pub at: UnixTime,
    /// How far the peer's clock was ahead.
    #[cfg_attr(feature = "serde", serde(with = "crate::number"))]
    pub offset_ns: i64,
    /// The largest error of the offset.
    #[cfg_attr(feature = "serde", serde(with = "crate::number"))]
    pub error_ns: i64,
}

/// Observes the clocks of peers, which are identified by a `P`.
#[derive(Clone, Debug)]
pub struct DriftMonitor<P> {
    options: DriftOptions,
    peers: BTreeMap<P, VecDeque<Observation>>,
}

/// What is known about a peer's clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Report {
    /// The last observation.
    pub last: Observation,
    /// The number of observations that this report is based on.
    pub observations: usize,
    /// How much faster the peer's clock runs than the observer's, in parts per billion. `None` with fewer than three
    /// observations.
    #[cfg_attr(feature = "serde", serde(default, with = "crate::number::option"))]
    pub drift_ppb: Option<i64>,
    /// The error of the drift, with a confidence of 95 %.
    #[cfg_attr(feature = "serde", serde(default, with = "crate::number::option"))]
    pub drift_error_ppb: Option<i64>,
    /// Whether the offset and the drift are within their bounds.
    pub level: Level,
}

/// Whether a peer's clock is within the bounds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "lowercase"))]
pub enum Level {
    /// Both bounds certainly hold.
    Good,
    /// A bound may be exceeded, but the measurements are not precise enough to be certain.
    Suspect,
    /// A bound is certainly exceeded.
    Alert,
}

impl<P: Ord> DriftMonitor<P> {
    /// A monitor without any observations.
    pub const fn new(options: DriftOptions) -> Self {
        Self { options, peers: BTreeMap::new() }
    }

    /// Adds an observation. Returns `false` and ignores it if it is not later than the last one of this peer. After the
    /// observer's own clock was set back, this would ignore everything for a while, so call
    /// [`forget_all`](Self::forget_all) then.
    pub fn observe(&mut self, peer: P, observation: Observation) -> bool
    where
        P: Clone,
    {
        if !self.peers.contains_key(&peer) && self.peers.len() >= self.options.peers.max(1) {
            let oldest = self.peers.iter().min_by_key(|(_, kept)| kept.back().map(|it| it.at));
            if let Some(oldest) = oldest.map(|(peer, _)| peer.clone()) {
                self.peers.remove(&oldest);
            }
        }
        let kept = self.peers.entry(peer).or_default();
        if kept.back().is_some_and(|last| observation.at <= last.at) {
            return false;
        }
        if kept.len() >= self.options.kept.max(3) {
            kept.pop_front();
        }
        kept.push_back(observation);
        true
    }

    /// Forgets a peer, because its clock was set or it has left.
    pub fn forget(&mut self, peer: &P) {
        self.peers.remove(peer);
    }

    /// Forgets all peers, because the observer's own clock was set. Older observations do not fit to new ones.
    pub fn forget_all(&mut self) {
        self.peers.clear();
    }

    /// The report on a peer.
    pub fn report(&self, peer: &P) -> Option<Report> {
        self.peers.get(peer).and_then(|kept| self.evaluate(kept))
    }

    /// The reports on all peers, in their order.
    pub fn reports(&self) -> impl Iterator<Item = (&P, Report)> {
        self.peers.iter().filter_map(|(peer, kept)| Some((peer, self.evaluate(kept)?)))
    }

    fn evaluate(&self, kept: &VecDeque<Observation>) -> Option<Report> {
        let last = *kept.back()?;
        let line = line::fit(kept.iter().map(|it| (it.at, it.offset_ns)));
        let mut level = level(last.offset_ns, last.error_ns, self.options.offset_bound_ns);
        if let Some(line) = line {
            level = level.max(self::level(line.slope_ppb, line.error_ppb, self.options.drift_bound_ppb));
        }
        Some(Report {
            last,
            observations: kept.len(),
            drift_ppb: line.map(|it| it.slope_ppb),
            drift_error_ppb: line.map(|it| it.error_ppb),
            level,
        })
    }
}

fn level(value: i64, error: i64, bound: i64) -> Level {
    let (value, error, bound) = (value.saturating_abs(), error.saturating_abs(), bound.saturating_abs());
    if value.saturating_sub(error) > bound {
        Level::Alert
    } else if value.saturating_add(error) > bound {
        Level::Suspect
    } else {
        Level::Good
    }
}
