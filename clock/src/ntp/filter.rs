//! The clock filter: picks the sample with the least delay out of the last eight (RFC 5905 §10).
//!
//! An answer that waits in a queue arrives late, and its offset is then wrong by up to half of that wait. So the
//! fastest of several answers is nearly always the most accurate. The others show how much to trust it.
//!
//! RFC 5905's dispersion counts only half of the best sample's age, so an old sample would be trusted too much. We add
//! a bound that counts all of it ([`Estimate::error_ns`]), and the root distance is never smaller than this bound.

use alloc::vec::Vec;

use super::packet::Leap;
use crate::unix::{UnixTime, clamp_i64, drift_ns, scaled};

/// The number of samples kept (NSTAGE).
const STAGES: usize = 8;
/// The dispersion of a missing sample (MAXDISP): 16 s.
pub(super) const MAXIMUM_DISPERSION_NS: i64 = 16_000_000_000;

/// The measurements from one answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sample {
    /// When the answer arrived, by the client's free-running clock.
    pub at: UnixTime,
    /// How far the server was ahead of that clock.
    pub offset_ns: i64,
    /// The round-trip time between client and server.
    pub delay_ns: i64,
    /// The error from the precision and the drift of both clocks during the exchange.
    pub dispersion_ns: i64,
    /// The round-trip time between the server and its reference clock.
    pub root_delay_ns: i64,
    /// How wrong the server's clock may be, in addition to half of the root delay.
    pub root_dispersion_ns: i64,
    /// The number of hops between the server and a reference clock.
    pub stratum: u8,
    /// Whether the server announces a leap second.
    pub leap: Leap,
}

impl Sample {
    /// The largest error of [`offset_ns`](Self::offset_ns), provided that the server is truthful.
    pub fn error_ns(&self) -> i64 {
        let ways = self.delay_ns.saturating_add(self.root_delay_ns);
        (ways / 2 + 1).saturating_add(self.dispersion_ns).saturating_add(self.root_dispersion_ns)
    }
}

/// The last samples of one server.
#[derive(Clone, Debug)]
pub struct Filter {
    /// Newest first.
    samples: Vec<Sample>,
    drift_bound_ppb: i64,
}

impl Filter {
    /// An empty filter. The drift bound is that of the client's free-running clock: RFC 5905's PHI, which is 15 000 ppb
    /// there.
    pub const fn new(drift_bound_ppb: i64) -> Self {
        Self { samples: Vec::new(), drift_bound_ppb }
    }

    /// Adds a sample. If there are more than eight, the oldest is dropped.
    pub fn push(&mut self, sample: Sample) {
        self.samples.truncate(STAGES - 1);
        self.samples.insert(0, sample);
    }

    /// The number of samples, up to eight.
    pub(super) fn len(&self) -> usize {
        self.samples.len()
    }

    /// What the samples say together at `now`. `None` if there are no samples.
    pub fn estimate(&self, now: UnixTime) -> Option<Estimate> {
        self.estimate_at_rate(now, 0)
    }

    /// Like [`estimate`](Self::estimate), but assumes that true time runs faster than the client's clock by
    /// `frequency_ppb` and extrapolates the samples at that rate. The stated error allows for a wrong frequency.
    pub fn estimate_at_rate(&self, now: UnixTime, frequency_ppb: i64) -> Option<Estimate> {
        let mut sorted: Vec<&Sample> = self.samples.iter().collect();
        // The sort is stable, so the newest of several equal delays stays first.
        sorted.sort_by_key(|it| it.delay_ns);
        let best = sorted.first().copied()?;
        let aged = |sample: &Sample| {
            let drift_ns = drift_ns(now.nanos_since(sample.at), self.drift_bound_ppb);
            sample.dispersion_ns.saturating_add(drift_ns).min(MAXIMUM_DISPERSION_NS)
        };
        let missing = core::iter::repeat(MAXIMUM_DISPERSION_NS);
        let stages = sorted.iter().map(|it| aged(it)).chain(missing).take(STAGES);
        // Each term is rounded up, by at most a nanosecond.
        let dispersion_ns = stages.zip(1..).map(|(it, halvings)| (it >> halvings) + 1).sum();
        let offset_now =
            |it: &Sample| it.offset_ns.saturating_add(scaled(now.nanos_since(it.at), frequency_ppb));
        let offset_ns = offset_now(best);
        let squares: u128 = sorted.iter().map(|it| square(offset_now(it).saturating_sub(offset_ns))).sum();
        let others = u128::try_from(sorted.len().saturating_sub(1).max(1)).unwrap_or(1);
        let jitter_ns = i64::try_from((squares / others).isqrt()).unwrap_or(i64::MAX);
        let age_ns = now.nanos_since(best.at);
        let rate_ppb = self.drift_bound_ppb.max(0).saturating_add(frequency_ppb.saturating_abs());
        let error_ns = best.error_ns().saturating_add(drift_ns(age_ns, rate_ppb));
        Some(Estimate { sample: *best, offset_ns, error_ns, dispersion_ns, jitter_ns })
    }
}

/// What a filter derives from its samples.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Estimate {
    /// The sample with the least delay.
    pub sample: Sample,
    /// How far the server is ahead now: the offset of that sample, extrapolated.
    pub offset_ns: i64,
    /// The largest error of this offset, provided that the server is truthful. It is the sample's error, which grows
    /// with age by the drift bound and by the rate of extrapolation.
    pub error_ns: i64,
    /// The weighted sum of the samples' current dispersions: half of the best sample's, a quarter of the second's and
    /// so on. Missing samples count as 16 s, so a server is not trusted before its fourth answer.
    pub dispersion_ns: i64,
    /// The root mean square of the differences between the best sample's offset and the others.
    pub jitter_ns: i64,
}

impl Estimate {
    /// How far the true offset may be from this one, all errors considered (RFC 5905 §11.2, LAMBDA). Never less than
    /// [`error_ns`](Self::error_ns).
    ///
    /// Delays shorter than `minimum_ns` count as `minimum_ns`. Otherwise two servers on the local network would claim
    /// so little error that each makes the other look wrong.
    pub fn root_distance_ns(&self, minimum_ns: i64) -> i64 {
        let ways = self.sample.delay_ns.saturating_add(self.sample.root_delay_ns).max(minimum_ns);
        let parts = [ways / 2 + 1, self.sample.root_dispersion_ns, self.dispersion_ns, self.jitter_ns];
        clamp_i64(parts.iter().map(|it| i128::from(*it)).sum()).max(self.error_ns)
    }
}

/// The part of [`Estimate::dispersion_ns`] that stands for the samples that a filter with this many still lacks.
pub(super) fn missing_dispersion_ns(samples: usize) -> i64 {
    (samples + 1..=STAGES).map(|halvings| MAXIMUM_DISPERSION_NS >> halvings).sum()
}

/// The square of a difference. Differences of more than three days count as three days, so that four billion squares
/// can be added up without an overflow.
pub(super) fn square(difference: i64) -> u128 {
    u128::from(difference.unsigned_abs()).pow(2).min(1 << 96)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    fn sample(at_s: i64, delay_ns: i64, offset_ns: i64) -> Sample {
        Sample {
            at: UnixTime::from_secs(at_s),
            offset_ns,
            delay_ns,
            dispersion_ns: 1000,
            root_delay_ns: 2000,
            root_dispersion_ns: 300,
            stratum: 2,
            leap: Leap::None,
        }
    }

    #[test]
    fn the_ninth_sample_replaces_the_oldest() {
        let mut filter = Filter::new(15_000);
        filter.push(sample(0, 1, 7));
        for at in 1..8 {
            filter.push(sample(at, 100, 0));
        }
        assert_eq!(filter.estimate(UnixTime::from_secs(8)).unwrap().sample.offset_ns, 7);
        filter.push(sample(8, 100, 0));
        assert_eq!(filter.estimate(UnixTime::from_secs(8)).unwrap().sample.offset_ns, 0);
    }

    #[test]
    fn a_server_qualifies_with_its_fourth_sample() {
        let mut filter = Filter::new(0);
        assert_eq!(filter.estimate(UnixTime::EPOCH), None);
        let mut distances = Vec::new();
        for at in 0..8 {
            filter.push(sample(at, 1000, 0));
            distances.push(filter.estimate(UnixTime::from_secs(at)).unwrap().root_distance_ns(0) / 1_000_000);
        }
        // In milliseconds. Candidates must be below 1.5 s.
        assert_eq!(distances, [7937, 3937, 1937, 937, 437, 187, 62, 0]);
    }

    #[test]
    fn a_bad_sample_counts_no_more_than_a_missing_one() {
        let mut filter = Filter::new(15_000);
        filter.push(Sample { dispersion_ns: i64::MAX, ..sample(0, 1000, 0) });
        let none = MAXIMUM_DISPERSION_NS / 256 * 255 + 8;
        assert_eq!(filter.estimate(UnixTime::from_secs(1)).unwrap().dispersion_ns, none);
    }

    #[test]
    fn jitter_is_the_root_mean_square() {
        let mut filter = Filter::new(0);
        for (at, offset) in [(0, 0), (1, 3), (2, 4)] {
            filter.push(sample(at, 100 + at, offset * SECOND));
        }
        let jitter = filter.estimate(UnixTime::EPOCH).unwrap().jitter_ns;
        assert_eq!(jitter, 3_535_533_905); // sqrt((9 + 16) / 2)
    }

    #[test]
    fn extreme_values_do_not_overflow() {
        let mut filter = Filter::new(i64::MAX);
        for offset in [i64::MIN, i64::MAX, i64::MIN, i64::MAX] {
            let edge = Sample {
                at: UnixTime::MIN,
                dispersion_ns: i64::MAX,
                root_delay_ns: i64::MAX,
                root_dispersion_ns: i64::MAX,
                ..sample(0, i64::MAX, offset)
            };
            assert_eq!(edge.error_ns(), i64::MAX);
            filter.push(edge);
        }
        let estimate = filter.estimate(UnixTime::MAX).unwrap();
        assert_eq!(estimate.root_distance_ns(i64::MAX), i64::MAX);
    }
}
