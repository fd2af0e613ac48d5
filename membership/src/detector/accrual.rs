//! The accrual failure detector (Hayashibara et al., 2004).

use core::time::Duration;

use synod_traits::time::Instant;

use super::Detector;

/// A phi accrual failure detector. It learns the distribution of the intervals between heartbeats, and derives its timeout from it.
///
/// The threshold Φ is the required confidence: at Φ = 8, one false positive in 10^8 heartbeats, if the intervals follow a normal
/// distribution. Real networks are worse, so begin with 8 to 12.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Accrual {
    /// How many standard deviations above the mean the threshold is.
    deviations: f64,
    least_deviation: f64,
    mean: f64,
    variance: f64,
    last: Option<Instant>,
}

impl Accrual {
    /// The weight of a new interval in the moving average. Roughly the last 100 intervals count.
    const WEIGHT: f64 = 0.02;

    /// Creates a detector for heartbeats that are sent once per `interval`.
    pub fn new(threshold: f64, interval: Duration) -> Self {
        let mean = interval.as_secs_f64();
        // Never zero, because `phi` divides by it.
        let least_deviation = (mean / 10.0).max(1e-9);
        let deviations = deviations(threshold.clamp(0.1, 300.0));
        // Begins with a large deviation, because nothing is known yet.
        Self { deviations, least_deviation, mean, variance: (mean / 4.0).powi(2), last: None }
    }

    /// The current level of suspicion Φ. It grows while the peer is silent.
    pub fn phi(&self, now: Instant) -> f64 {
        let Some(last) = self.last else { return 0.0 };
        phi((now.since(last).as_secs_f64() - self.mean) / self.deviation())
    }

    fn deviation(&self) -> f64 {
        self.variance.sqrt().max(self.least_deviation)
    }
}

impl Detector for Accrual {
    fn heard(&mut self, now: Instant) {
        // Heartbeats that were queued during a pause arrive together, which says nothing about their sender.
        let is_spaced = |last: &Instant| now.since(*last).as_secs_f64() >= self.mean / 100.0;
        if let Some(last) = self.last.replace(now).filter(is_spaced) {
            // A long silence says that the peer was down, not that its heartbeats have become slower.
            let longest = self.mean + self.deviations * self.deviation();
            let difference = now.since(last).as_secs_f64().min(longest) - self.mean;
            self.mean += Self::WEIGHT * difference;
            self.variance = (1.0 - Self::WEIGHT) * (self.variance + Self::WEIGHT * difference * difference);
        }
    }

    fn deadline(&self) -> Instant {
        let silence = self.mean + self.deviations * self.deviation();
        let silence = Duration::try_from_secs_f64(silence).unwrap_or(Duration::MAX);
        self.last.map_or(Instant::MAX, |last| last.plus(silence))
    }

    fn paused(&mut self, pause: Duration) {
        self.last = self.last.map(|last| last.plus(pause));
    }
}

/// The Φ of a silence that is so many standard deviations longer than the mean. Uses a logistic approximation of the normal
/// distribution (Bowling et al., 2009).
fn phi(deviations: f64) -> f64 {
    let exponent = deviations * (1.5976 + 0.070_566 * deviations * deviations);
    // log10(1 + e^x), without an overflow.
    (exponent.max(0.0) + (-exponent.abs()).exp().ln_1p()) / core::f64::consts::LN_10
}

/// The inverse of [`phi`], by bisection.
fn deviations(threshold: f64) -> f64 {
    let (mut low, mut high) = (-10.0, 50.0);
    for _ in 0..60 {
        let middle = (low + high) / 2.0;
        if phi(middle) < threshold { low = middle } else { high = middle }
    }
    high
}
