use core::fmt;
use core::time::Duration;

/// Why a hybrid clock gave no stamp. The clock did not change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HybridError {
    /// A remote stamp is too far ahead of the local wall clock. Either the remote clock is fast or the local one is
    /// slow.
    #[error(
        "a remote stamp is {ahead:?} ahead of the local wall clock; at most {max:?} is accepted: synchronise the hosts' clocks, or raise \
         `max_offset`. If its sender has stored a wrong date, reset that with `Keeper::overrule`"
    )]
    Offset {
        /// How far it is ahead.
        ahead: Duration,
        /// [`Options::max_offset`](super::Options::max_offset).
        max: Duration,
    },
    /// The stamp would be too far ahead of the wall clock. Either the wall clock was set back, or more stamps were
    /// requested than fit into the time that has passed, or a remote stamp is that far ahead. Wait until the wall clock catches up.
    #[error(
        "the clock would be {lead:?} ahead of the wall clock; at most {max:?} is allowed by `max_lead`, which also limits remote stamps \
         within `max_offset`: set the wall clock if it is wrong, wait until it has caught up, or raise `max_lead`"
    )]
    Lead {
        /// How far it would be ahead.
        lead: Duration,
        /// [`Options::max_lead`](super::Options::max_lead).
        max: Duration,
    },
    /// The stamp would reach the persisted upper bound. The `Keeper` must extend the bound first. If a remote stamp within
    /// `max_offset` is more than a second ahead, the next extension covers it.
    #[error(
        "the persisted upper bound is reached and must be extended first: try again, and check `Durable::last_error` or call `Keeper::extend`"
    )]
    UpperBound,
    /// The wall clock or a remote stamp has reached the end of the range. You need a resolution that lasts longer.
    #[error(
        "the time is beyond the range of this resolution: set the wall clock if it is wrong, or use another resolution"
    )]
    Exhausted,
    /// Only from [`now_interval`](super::HybridClock::now_interval): the interval would end after 2262, the last year
    /// of [`UnixTime`](crate::UnixTime). The wall clock is wrong, or the limits are too large.
    #[error("the interval would end after 2262, beyond the range of Unix time in nanoseconds")]
    NoInterval,
    /// The local wall clock jumped.
    #[error("the wall clock jumped {direction} by {by:?}: set it if it is wrong, or call `accept_jump`")]
    Jumped {
        /// The size of the jump.
        by: Duration,
        /// Its direction.
        direction: Direction,
    },
    /// The target is `wasm32-unknown-unknown`, which has a clock only with the feature `js`.
    #[error("WebAssembly has a clock only with the feature `js` of synod-clock")]
    NoClock,
}

/// The direction of a jump.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    /// To a later time.
    Forward,
    /// To an earlier time.
    Backward,
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Forward => "forward",
            Self::Backward => "backward",
        })
    }
}
