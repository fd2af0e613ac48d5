//! Tells which of two writes is the later one (`SwimValues.tla`).
//!
//! A clock can be wrong, and a monotonic one stands still while its host is suspended. So each write carries a summary of the writes of its
//! key that its node had seen, and a write that may have seen another one never counts as the earlier one. Ages decide only if neither can
//! have seen the other.

use synod_transport::time::Instant;

use super::member::mix;
use super::options::Options;
use super::value::Entry;

/// A time on this node's monotonic clock in nanoseconds. It is negative for what happened before that clock began.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct Moment(i128);

impl Moment {
    /// The latest time at which something of this age has happened. The message with the age has taken some time too.
    pub(super) fn before(now: Instant, age_ns: u64) -> Self {
        Self(i128::from(now.as_nanos()) - i128::from(age_ns))
    }

    /// An age that is true for other nodes too, although their clocks may be slower by a thousandth.
    pub(super) fn age_ns(self, now: Instant) -> u64 {
        let age = (i128::from(now.as_nanos()) - self.0).max(0);
        u64::try_from(age - age / 1000).unwrap_or(u64::MAX)
    }
}

/// A set of writes. It may seem to contain more than it does, but never less.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Past {
    /// A hybrid logical clock: the wall clock, unless a write that was seen has a later time.
    pub(super) clock_ns: u64,
    /// A Bloom filter of the processes that wrote the key without knowing it. It tells their writes apart whatever their clocks say.
    pub(super) origins: u64,
}

impl Past {
    /// The origin of the keys that this process takes for new.
    pub(super) fn origin(options: &Options) -> u64 {
        let hash = [options.id.get(), options.incarnation.get(), options.seed].into_iter().fold(0, mix);
        hash.to_le_bytes().into_iter().take(4).fold(0, |bits, byte| bits | 1 << (byte % 64))
    }

    pub(super) fn union(self, other: Self) -> Self {
        Self { clock_ns: self.clock_ns.max(other.clock_ns), origins: self.origins | other.origins }
    }

    /// The past of a write that has also seen these.
    pub(super) fn after(self, seen: Self) -> Self {
        self.union(Self { clock_ns: seen.clock_ns.saturating_add(1), ..seen })
    }

    fn may_contain(self, other: Self) -> bool {
        self.union(other) == self
    }
}

/// An entry, a time by which it had been written, and the writes that it had seen, including itself.
#[derive(Clone, Debug)]
pub(super) struct Dated {
    pub(super) entry: Entry,
    pub(super) written: Moment,
    pub(super) past: Past,
}

impl Dated {
    /// Whether this write is the later one. That is never so if the other one has seen it.
    pub(super) fn is_after(&self, other: &Self) -> bool {
        !other.past.may_contain(self.past)
            && (self.past.may_contain(other.past) || other.written < self.written)
    }
}
