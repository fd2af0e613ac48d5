//! Vector clocks tell exactly which event happened before which, and which events are concurrent.
//!
//! If two replicas change the same value, you need to know whether one of them had seen the other's change. Otherwise
//! you may drop a change that nobody has seen. A single number cannot tell. A vector clock therefore counts, for each
//! process, how many of its events are known. One event happened before another exactly if none of its counters is
//! larger (Mattern, *Virtual Time and Global States of Distributed Systems*, 1989; Fidge, 1988).
//!
//! | you have | type |
//! |---|---|
//! | processes with ids, which come and go | [`VectorClock`]: sparse, missing counters are zero |
//! | a fixed group of members | [`DenseClock`]: a counter for each member, no ids |
//! | too many processes to keep all counters | [`PrunedClock`]: answers "unknown" instead of something false |
//! | replicas of a value that clients overwrite | [`Siblings`]: dotted version vectors |
//!
//! For processes without ids, use [interval tree clocks](crate::itc).
//!
//! ```
//! use synod_clock::Causality;
//! use synod_clock::vector::VectorClock;
//!
//! # fn main() -> Result<(), synod_clock::vector::VectorError> {
//! let (mut a, mut b, mut c) = (VectorClock::new(), VectorClock::new(), VectorClock::new());
//! a.tick(&"A")?;
//! b.tick(&"B")?;
//! assert_eq!(a.to_string(), "[A:1]");
//! assert_eq!(b.to_string(), "[B:1]");
//! assert_eq!(a.compare(&b), Causality::Concurrent);
//!
//! let first = a.send(&"A")?;
//! assert_eq!(first.to_string(), "[A:2]");
//! b.receive(&"B", &first)?;
//! assert_eq!(b.to_string(), "[A:2 B:2]");
//! let second = b.send(&"B")?;
//! assert_eq!(second.to_string(), "[A:2 B:3]");
//! c.receive(&"C", &second)?;
//! assert_eq!(c.to_string(), "[A:2 B:3 C:1]");
//! assert_eq!(first.compare(&c), Causality::Before);
//! assert!(first < c);
//! # Ok(())
//! # }
//! ```
//!
//! A clock sees neither the other processes nor your messages. So each process must pass only its own id,
//! which is never reused: random ids of 128 bits are safe. Each message must carry the stamp that `send`
//! returned. Store a clock before you send its stamps, and never restore an old copy.
//!
//! Counters have 64 bits. A [`VectorClock`] takes 8 bytes and an id for each process, and a [`DenseClock`] 8
//! bytes for each member, plus 8.

mod dense;
mod dotted;
mod pruned;
mod sparse;

pub use dense::DenseClock;
pub use dotted::Siblings;
pub use pruned::PrunedClock;
pub use sparse::VectorClock;

use core::fmt;

/// One event: number `counter` of the process `id`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Dot<Id> {
    /// The process.
    pub id: Id,
    /// The number of the event, starting at 1.
    #[cfg_attr(feature = "serde", serde(with = "crate::number"))]
    pub counter: u64,
}

/// Identifies a group of members and the order of their slots. Every change of the group starts a new epoch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub struct Epoch(#[cfg_attr(feature = "serde", serde(with = "crate::number"))] pub u64);

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "epoch {}", self.0)
    }
}

/// Why an operation on vector clocks failed. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum VectorError {
    /// The counter of the process is at `u64::MAX`. No process counts that far, so another node must have sent an
    /// invalid clock.
    #[error("the counter of the process has reached its maximum")]
    CounterOverflow,
    /// The entries contain the same process twice. This is an error of the code that created them.
    #[error("the same process occurs twice")]
    DuplicateProcess,
    /// The clocks belong to different epochs, so the same slot means different processes.
    #[error("clocks of {left} and {right} cannot be compared")]
    DifferentEpochs {
        /// The epoch of this clock.
        left: Epoch,
        /// The epoch of the other clock.
        right: Epoch,
    },
    /// The clocks have the same epoch but different numbers of members. An epoch was used for two different groups.
    #[error("clocks of the same epoch have {left} and {right} members")]
    DifferentMembers {
        /// The members of this clock.
        left: usize,
        /// The members of the other clock.
        right: usize,
    },
    /// The epoch has no such slot. This is an error of the caller.
    #[error("there is no member {member} in a group of {members}")]
    NoSuchMember {
        /// The slot.
        member: usize,
        /// How many there are.
        members: usize,
    },
    /// The clock does not know how many events the process has counted, so it cannot number the next one. Either the
    /// process's own counter was pruned, which you should avoid, or this is a copy of another process's pruned clock. A
    /// new process must start with [`PrunedClock::newcomer`].
    #[error("the counter of the process is unknown, because it was pruned or is missing")]
    OwnCounterPruned,
    /// The process has counted events before, so it is not new. An id must never be reused for another process.
    #[error("the process is not new")]
    NotNew,
}

/// Whether some counter on the left is larger, and whether some counter on the right is. Both sides have the same
/// length.
fn larger_on(left: &[u64], right: &[u64]) -> (bool, bool) {
    let (mut on_left, mut on_right) = (false, false);
    // There is no early exit within a block, so the compiler can vectorize it.
    for (left, right) in left.chunks(32).zip(right.chunks(32)) {
        for (left, right) in left.iter().zip(right) {
            on_left |= left > right;
            on_right |= right > left;
        }
        if on_left && on_right {
            break;
        }
    }
    (on_left, on_right)
}

/// Raises each counter to the other one if that is larger. Both slices have the same length.
fn raise(counters: &mut [u64], others: &[u64]) {
    for (counter, other) in counters.iter_mut().zip(others) {
        *counter = (*counter).max(*other);
    }
}
