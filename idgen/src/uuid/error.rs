use core::fmt;
use core::time::Duration;

use crate::random::RandomError;

/// Why there is no id. Nothing was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum UuidError {
    /// The time does not fit into the field of this version. 48 bits of milliseconds end in the year 10889, and 60
    /// bits of 100 ns in 5236. Either the clock is wrong, or ids were that far ahead of it.
    TimeOverflow,
    /// Ids are further ahead of the clock than allowed. The clock was set back, or there were more ids than fit into
    /// its ticks. Try again when the clock has caught up.
    Ahead {
        /// How far they are ahead.
        lead: Duration,
        /// The limit, such as [`V7Options::max_lead`](super::V7Options::max_lead).
        most: Duration,
    },
    /// The clock was set back so often that no clock sequence is left, and it is further behind than allowed. Create a
    /// new generator, or wait until the clock has caught up.
    NoClockSequence {
        /// How far ids are ahead.
        lead: Duration,
    },
    /// This process is a forked child, and clock sequence and node belong to its parent. Create a new generator.
    Forked,
    /// The source of random bits failed.
    Random(RandomError),
}

impl fmt::Display for UuidError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TimeOverflow => f.write_str("the time does not fit into the field of this UUID version"),
            Self::Ahead { lead, most } => {
                write!(f, "ids are {lead:?} ahead of the clock, but at most {most:?} is allowed")
            }
            Self::NoClockSequence { lead } => {
                write!(f, "no clock sequence is left, and ids are {lead:?} ahead of the clock")
            }
            Self::Forked => f.write_str("the generator belongs to the parent process"),
            Self::Random(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for UuidError {}

impl From<RandomError> for UuidError {
    fn from(error: RandomError) -> Self {
        Self::Random(error)
    }
}
