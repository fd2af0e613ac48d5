//! Explains why a client has no time.
//!
//! An answer can be valid and still be useless: its server may not qualify for the selection, or too few servers may agree. A client
//! would then wait forever without an error. So every such state has a reason, which names the option that changes it.

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use super::association::Rejection;
use super::filter::{Estimate, missing_dispersion_ns};
use super::packet::Kiss;
use super::select::SelectOptions;

/// Why [`Client::try_interval`](super::Client::try_interval) has no time.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SyncError {
    /// The client was created with fewer servers than must agree. It will never have a time.
    #[error(
        "{needed} of {servers} servers must agree, which is impossible; add servers or lower `SelectOptions::agreeing`"
    )]
    #[non_exhaustive]
    TooFewServers {
        /// The number of servers.
        servers: usize,
        /// How many must agree.
        needed: usize,
    },
    /// Too few servers qualify for the selection. This is normal until each server has answered four times.
    #[error("{qualified} servers qualify, but {needed} must (`SelectOptions::agreeing`){}", List(.problems))]
    #[non_exhaustive]
    TooFewQualify {
        /// How many servers qualify.
        qualified: usize,
        /// How many must agree.
        needed: usize,
        /// The number of each other server, and why it doesn't qualify.
        problems: Vec<(usize, ServerProblem)>,
    },
    /// Enough servers qualify, but they contradict each other.
    #[error(
        "{qualified} servers qualify, but they contradict each other, and {needed} must agree; replace the wrong servers or add more. If \
         they differ only slightly, raise `SelectOptions::minimum_distance_ns`"
    )]
    #[non_exhaustive]
    Disagreement {
        /// How many servers qualify.
        qualified: usize,
        /// How many must agree.
        needed: usize,
    },
    /// The servers' time differs from the reading by more than the panic threshold. This client will never have a time again.
    #[error(
        "the servers' time differs from the reading by {:?}, which exceeds `DisciplineOptions::panic_threshold`; create a new client with a \
         better first reading, or with `DisciplineOptions::first_may_be_any`",
        span(*.offset_ns)
    )]
    #[non_exhaustive]
    Panicked {
        /// The servers' time minus the reading.
        offset_ns: i64,
    },
}

/// Why a server doesn't qualify for the selection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServerProblem {
    /// It hasn't answered yet, or has answered none of the last eight questions.
    #[error("it has answered none of the last questions; check its address and the network")]
    Silent,
    /// It has told the client to stop asking.
    #[error("it has told this client to stop asking ({0:?}); use another server")]
    Refused(Kiss),
    /// None of the last eight questions got a valid answer. This is why its latest datagram was rejected.
    #[error("its last answer was rejected: {0}; {advice}", advice = advice(.0))]
    Rejected(Rejection),
    /// It has answered only this many times, and will qualify after more answers like these.
    #[error(
        "it needs more answers than the {0} so far; `PollOptions::burst` sends the first questions sooner"
    )]
    TooFewAnswers(usize),
    /// Its root distance, which bounds the error of its time, is too large. More answers like these won't change that.
    #[error(
        "its root distance of {:?} exceeds `SelectOptions::maximum_distance_ns` ({maximum_ns}), mostly because of {largest}",
        span(*.distance_ns)
    )]
    #[non_exhaustive]
    TooDistant {
        /// The root distance, without the penalty for a server that has answered fewer than eight times.
        distance_ns: i64,
        /// [`SelectOptions::maximum_distance_ns`].
        maximum_ns: i64,
        /// The largest term of the distance.
        largest: DistanceTerm,
    },
}

/// A term of a server's root distance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum DistanceTerm {
    /// The error that the server states for its own clock. Servers without a good source state several seconds.
    RootDispersion,
    /// Half of the round trip to the server and on to its reference clock.
    Delay,
    /// Half of [`SelectOptions::minimum_distance_ns`], which replaces a shorter delay.
    MinimumDistance,
    /// How much the server's answers differ from each other.
    Jitter,
    /// The precision of the server's clock, and the drift since its answers.
    Dispersion,
    /// A second, while an announced leap second takes place.
    LeapSecond,
}

impl fmt::Display for DistanceTerm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::RootDispersion => "the root dispersion that it states; raise that option or use another server",
            Self::Delay => "the round trip to it and to its reference clock; raise that option or use a closer server",
            Self::MinimumDistance => "`SelectOptions::minimum_distance_ns`; lower the minimum",
            Self::Jitter => "the jitter of its answers; raise that option, or check the network and the counter",
            Self::Dispersion => {
                "its precision or the age of its answers; raise that option, or lower `PollOptions::interval` or `drift_bound_ppb`"
            }
            Self::LeapSecond => "a leap second; wait for later answers",
        })
    }
}

/// Explains a root distance that is above the maximum. The estimate is based on this many answers, and a leap second adds `leap_ns`.
pub(super) fn explain_distance(
    estimate: &Estimate,
    answers: usize,
    leap_ns: i64,
    options: &SelectOptions,
) -> ServerProblem {
    let dispersion_ns = estimate.dispersion_ns - missing_dispersion_ns(answers);
    let filled = Estimate { dispersion_ns, ..*estimate };
    let distance_ns = filled.root_distance_ns(options.minimum_distance_ns).saturating_add(leap_ns);
    if distance_ns <= options.maximum_distance_ns {
        return ServerProblem::TooFewAnswers(answers);
    }
    let sample = &estimate.sample;
    let aging_ns = estimate.error_ns.saturating_sub(sample.error_ns());
    let terms = [
        (options.minimum_distance_ns / 2, DistanceTerm::MinimumDistance),
        (sample.delay_ns.saturating_add(sample.root_delay_ns) / 2, DistanceTerm::Delay),
        (sample.root_dispersion_ns, DistanceTerm::RootDispersion),
        (estimate.jitter_ns, DistanceTerm::Jitter),
        (dispersion_ns.max(aging_ns), DistanceTerm::Dispersion),
        (leap_ns, DistanceTerm::LeapSecond),
    ];
    let [first, rest @ ..] = terms;
    let (_, largest) = rest.into_iter().fold(first, |most, term| if term.0 > most.0 { term } else { most });
    ServerProblem::TooDistant { distance_ns, maximum_ns: options.maximum_distance_ns, largest }
}

fn advice(rejection: &Rejection) -> &'static str {
    match rejection {
        Rejection::Origin => {
            "if answers take longer than `PollOptions::burst_interval` or `interval`, raise these"
        }
        Rejection::Kiss(Kiss::Rate) => "raise `PollOptions::interval`, or lower `burst`",
        Rejection::Backwards => "check that the counter never goes backwards, or use another server",
        _ => "no option accepts such answers, so use another server",
    }
}

fn span(ns: i64) -> Duration {
    Duration::from_nanos(ns.unsigned_abs())
}

/// Prints each server's problem as a sentence of its own.
struct List<'a>(&'a [(usize, ServerProblem)]);

impl fmt::Display for List<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(server, problem)| write!(f, ". Server {server}: {problem}"))
    }
}
