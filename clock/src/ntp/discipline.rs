//! A corrected clock that leaves the system's clock alone (RFC 5905 §12).
//!
//! Servers tell us now and then how far our clock is off. Jumping to the right time on every answer would make the
//! clock jitter and run backwards. So we keep three clocks, each derived from the previous one:
//!
//! ```text
//!  local      a counter of nanoseconds that nothing adjusts; it drifts with its oscillator
//!  free       local plus a fixed start time; servers are compared with this clock
//!  reading    free, run at the learned frequency, plus a phase; small offsets are slewed into the phase, large ones
//!             are stepped
//! ```
//!
//! A slew is planned once, when the offset becomes known. No timer is needed, and a reading takes a few
//! multiplications.
//!
//! The learned frequency can be wrong, because an answer that is delayed in one direction only looks like drift. The
//! stated error therefore assumes less: true time runs at the counter's rate, at the learned rate or somewhere in
//! between, plus or minus the drift bound.

use core::time::Duration;

use crate::interval::Interval;
use crate::unix::{UnixTime, clamp_i64, drift_ns, nanos_of, scaled};

const MAXIMUM_SLEW_PPB: i64 = 500_000;

/// How to correct a clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DisciplineOptions {
    /// Larger offsets are stepped, smaller ones are slewed (STEPT): 128 ms.
    pub step_threshold: Duration,
    /// How long a large offset must persist before the clock is stepped (WATCH): 900 s.
    pub stepout: Duration,
    /// Larger offsets are never applied (PANICT): 1000 s.
    pub panic_threshold: Duration,
    /// Allows the very first offset to exceed the panic threshold. Set this on machines without a battery-backed clock.
    pub first_may_be_any: bool,
    /// The time in which an offset is slewed away, unless that would need more than 500 ppm: 256 s, or four questions.
    /// It is also the time constant for learning the frequency, but there it is at least four times the interval
    /// between corrections, and shrinks back slowly after a long interval.
    pub time_constant: Duration,
    /// The largest frequency error that can be learned, in parts per billion; at most 500 000.
    pub maximum_frequency_ppb: i64,
    /// The largest drift of the counter's oscillator, in parts per billion (PHI): 15 000. The stated error grows at
    /// this rate.
    pub drift_bound_ppb: i64,
}

impl Default for DisciplineOptions {
    fn default() -> Self {
        Self {
            step_threshold: Duration::from_millis(128),
            stepout: Duration::from_secs(900),
            panic_threshold: Duration::from_secs(1000),
            first_may_be_any: false,
            time_constant: Duration::from_secs(256),
            maximum_frequency_ppb: MAXIMUM_SLEW_PPB,
            drift_bound_ppb: 15_000,
        }
    }
}

/// A disciplined clock.
///
/// - **Ask** [`reading`](Self::reading), [`monotone`](Self::monotone), [`interval`](Self::interval).
/// - **Tell** [`correct`](Self::correct).
///
/// `local_ns` is the current value of your counter. The counter must never go backwards. If it does,
/// [`monotone`](Self::monotone) stands still, [`reading`](Self::reading) follows the counter back to the last
/// correction at most, and the stated bounds no longer hold.
///
/// No Linux counter is ideal, because none both includes suspend and is free from slewing:
/// - `CLOCK_BOOTTIME` includes the time the machine is suspended. Use it on machines that sleep.
/// - `CLOCK_MONOTONIC_RAW` is never slewed. Use it where another daemon adjusts the system's clock. If the machine was
///   suspended after all, create a new discipline.
#[derive(Clone, Debug)]
pub struct Discipline {
    options: DisciplineOptions,
    state: State,
    /// The counter at the last correction. Readings are extrapolated from here.
    since_local_ns: u64,
    /// The free clock at that moment.
    free: UnixTime,
    frequency_ppb: i64,
    phase_ns: i64,
    /// Invariant: |frequency + slew| ≤ 500 ppm.
    slew_ppb: i64,
    slew_for_ns: i64,
    /// The time constant with which the frequency was learned last.
    learning_ns: i64,
    last: Option<Correction>,
    last_monotone: UnixTime,
}

/// A measured offset of the free clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Correction {
    /// When it was measured, by the free clock.
    pub at: UnixTime,
    /// How far true time was ahead of the free clock at that moment.
    pub offset_ns: i64,
    /// The largest error of the offset.
    pub error_ns: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// No offset is known yet.
    Unset,
    /// The clock is right, apart from what is being slewed.
    Right,
    /// A large offset was measured. It is applied only if it persists until the stepout has passed since `right_at`.
    Doubt { right_at: UnixTime, claim: Correction },
    /// An offset exceeded the panic threshold.
    Panicked,
}

/// What a correction did.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Outcome {
    /// The reading was off by this much. It is being slewed.
    Slewing {
        /// True time minus the reading.
        offset_ns: i64,
    },
    /// The reading was off by this much. It was stepped.
    Stepped {
        /// True time minus the reading before the step.
        offset_ns: i64,
    },
    /// The reading seems to be off by this much, but one measurement is not enough to step it. Nothing changed.
    Doubted {
        /// True time minus the reading.
        offset_ns: i64,
    },
    /// The reading seems to be off by more than the panic threshold, so somebody should look at it. Nothing changed,
    /// and this clock accepts no more corrections. Create a new discipline that starts closer to the true time.
    Panicked {
        /// True time minus the reading.
        offset_ns: i64,
    },
    /// The measurement is no newer than the last one used, so the reading does not change. This is the normal outcome
    /// for most answers: the filter returns the best of eight samples, which is often one that was used before. If the
    /// error of that sample is smaller now, the interval gets narrower.
    Old,
}

impl Discipline {
    /// The largest rate correction, frequency and slew together (MAXFREQ): 500 ppm.
    pub const MAXIMUM_SLEW_PPB: i64 = MAXIMUM_SLEW_PPB;

    /// A clock that shows `reading` when the counter is at `local_ns`.
    pub const fn new(options: DisciplineOptions, local_ns: u64, reading: UnixTime) -> Self {
        Self {
            options,
            state: State::Unset,
            since_local_ns: local_ns,
            free: reading,
            frequency_ppb: 0,
            phase_ns: 0,
            slew_ppb: 0,
            slew_for_ns: 0,
            learning_ns: 0,
            last: None,
            last_monotone: UnixTime::MIN,
        }
    }

    /// The free-running clock that servers are compared with: the first reading plus what the counter has counted
    /// since.
    pub fn free(&self, local_ns: u64) -> UnixTime {
        self.free.shifted(self.elapsed(local_ns))
    }

    /// The disciplined clock. It goes backwards only when it is stepped back.
    pub fn reading(&self, local_ns: u64) -> UnixTime {
        let elapsed = self.elapsed(local_ns);
        let (frequency, slew) = (i128::from(self.frequency_ppb), i128::from(self.slew_ppb));
        // With a single division for both terms, rounding can never make a later reading smaller.
        let parts = i128::from(elapsed) * frequency + i128::from(elapsed.min(self.slew_for_ns)) * slew;
        let corrected = i128::from(elapsed) + parts.div_euclid(BILLION);
        self.free.shifted(self.phase_ns).shifted(clamp_i64(corrected))
    }

    /// The disciplined clock, except that it stands still after a step back until the reading has caught up.
    pub fn monotone(&mut self, local_ns: u64) -> UnixTime {
        self.last_monotone = self.reading(local_ns).max(self.last_monotone);
        self.last_monotone
    }

    /// An interval that contains the true time, provided that the servers' claims hold and the counter drifts no more
    /// than the drift bound. `None` before the first correction and after a panic.
    ///
    /// Slews and steps do not move the interval. It widens by the drift bound in both directions, and by the learned
    /// frequency, which may be wrong. While a large offset is in doubt, the interval covers both the old offset and the
    /// new one, since either may be right.
    pub fn interval(&self, local_ns: u64) -> Option<Interval> {
        let last = self.last.filter(|_| self.state != State::Panicked)?;
        let free = self.free(local_ns);
        let of = |claim: Correction| {
            let age_ns = free.nanos_since(claim.at);
            let error_ns = claim.error_ns.saturating_add(drift_ns(age_ns, self.options.drift_bound_ppb));
            let gained_ns = scaled(age_ns, self.frequency_ppb);
            let around =
                |ns: i64| Interval::around(free.shifted(claim.offset_ns.saturating_add(ns)), error_ns);
            around(gained_ns).hull(around(0))
        };
        match self.state {
            State::Doubt { claim, .. } => Some(of(last).hull(of(claim))),
            _ => Some(of(last)),
        }
    }

    /// The learned frequency: how much faster than the counter true time runs, in parts per billion.
    pub const fn frequency_ppb(&self) -> i64 {
        self.frequency_ppb
    }

    /// Whether a large offset was measured and has not been applied yet.
    pub const fn doubts(&self) -> bool {
        matches!(self.state, State::Doubt { .. })
    }

    /// Applies a measured offset. `local_ns` is the counter now. An offset measured earlier is extrapolated at the
    /// learned frequency.
    pub fn correct(&mut self, correction: Correction, local_ns: u64) -> Outcome {
        if let Some(last) = self.last.filter(|last| correction.at <= last.at) {
            // It is the same sample, but its error may be known more precisely by now.
            if correction.at == last.at && correction.error_ns < last.error_ns {
                self.last = Some(correction);
            }
            return Outcome::Old;
        }
        let free = self.free(local_ns);
        let gained_ns = scaled(free.nanos_since(correction.at), self.frequency_ppb);
        let ahead_ns = correction.offset_ns.saturating_add(gained_ns);
        // Negative when true time is behind the reading.
        let offset_ns = ahead_ns.saturating_sub(self.reading(local_ns).nanos_since(free));
        let size = offset_ns.unsigned_abs();
        if self.panics(size) {
            self.state = State::Panicked;
            return Outcome::Panicked { offset_ns };
        }
        let since_last_ns = self.last.map_or(0, |last| correction.at.nanos_since(last.at));
        if size <= nanos_of(self.options.step_threshold).unsigned_abs() {
            self.state = State::Right;
            self.last = Some(correction);
            self.slew(offset_ns, since_last_ns, local_ns);
            return Outcome::Slewing { offset_ns };
        }
        if self.state == State::Right {
            // The first outlier is never applied, no matter how long ago the last correction was.
            let right_at = self.last.map_or(correction.at, |last| last.at);
            self.state = State::Doubt { right_at, claim: correction };
            return Outcome::Doubted { offset_ns };
        }
        if let State::Doubt { claim, .. } = &mut self.state {
            *claim = correction;
        }
        if self.believes(correction.at) {
            self.state = State::Right;
            self.last = Some(correction);
            self.step(offset_ns, local_ns);
            return Outcome::Stepped { offset_ns };
        }
        Outcome::Doubted { offset_ns }
    }

    fn panics(&self, size: u64) -> bool {
        let over = size > nanos_of(self.options.panic_threshold).unsigned_abs();
        let may = self.state == State::Unset && self.options.first_may_be_any;
        self.state == State::Panicked || (over && !may)
    }

    /// Whether a large offset has persisted long enough to be applied.
    fn believes(&self, at: UnixTime) -> bool {
        let State::Doubt { right_at, .. } = self.state else { return true };
        at.nanos_since(right_at) >= nanos_of(self.options.stepout)
    }

    /// Makes `local_ns` the point from which readings are extrapolated. The reading at that moment stays the same.
    fn rebase(&mut self, local_ns: u64) {
        let (free, reading) = (self.free(local_ns), self.reading(local_ns));
        self.since_local_ns = self.since_local_ns.max(local_ns);
        self.free = free;
        self.phase_ns = reading.nanos_since(free);
        (self.slew_ppb, self.slew_for_ns) = (0, 0);
    }

    fn step(&mut self, offset_ns: i64, local_ns: u64) {
        self.rebase(local_ns);
        self.phase_ns = self.phase_ns.saturating_add(offset_ns);
    }

    /// Plans the slew of the phase, and adjusts the frequency with a critically damped phase-locked loop. The
    /// adjustment is the offset, times the time in which it built up, divided by the square of two time constants. (RFC
    /// 5905 §12 uses four time constants, and more loops.)
    fn slew(&mut self, offset_ns: i64, since_last_ns: i64, local_ns: u64) {
        let learning = self.learning(since_last_ns);
        self.rebase(local_ns);
        let constant = i128::from(nanos_of(self.options.time_constant).max(1));
        let lasted = i128::from(since_last_ns).clamp(0, learning);
        let learned = i128::from(offset_ns) * lasted / (4 * learning) * BILLION / learning;
        let limit = self.options.maximum_frequency_ppb.clamp(0, MAXIMUM_SLEW_PPB);
        self.frequency_ppb = clamp_i64(i128::from(self.frequency_ppb) + learned).clamp(-limit, limit);
        let wanted = clamp_i64(i128::from(offset_ns) * BILLION / constant);
        let slew =
            wanted.clamp(-MAXIMUM_SLEW_PPB - self.frequency_ppb, MAXIMUM_SLEW_PPB - self.frequency_ppb);
        // The slew is zero if the offset is less than a billionth of the time constant. It has the wrong sign if the
        // frequency alone is at the limit.
        if slew != 0 && slew.signum() == offset_ns.signum() {
            self.slew_ppb = slew;
            self.slew_for_ns = clamp_i64(i128::from(offset_ns) * BILLION / i128::from(slew));
        }
    }

    /// The time constant for learning the frequency. If corrections come less often than once per time constant, the
    /// loop overshoots and becomes unstable. So this is at least four times the last interval. The offset left over
    /// from a long interval is slewed away with the configured constant, and it influences learning until it is gone.
    /// So this constant shrinks back more slowly than that.
    fn learning(&mut self, interval_ns: i64) -> i128 {
        let constant_ns = nanos_of(self.options.time_constant).max(1);
        let shrink = i128::from(self.learning_ns) * i128::from(interval_ns.clamp(0, constant_ns));
        let shrunk_ns = self.learning_ns - clamp_i64(shrink / (4 * i128::from(constant_ns)));
        self.learning_ns = interval_ns.saturating_mul(4).max(shrunk_ns).max(constant_ns);
        i128::from(self.learning_ns)
    }

    fn elapsed(&self, local_ns: u64) -> i64 {
        i64::try_from(local_ns.saturating_sub(self.since_local_ns)).unwrap_or(i64::MAX)
    }
}

const BILLION: i128 = 1_000_000_000;
