//! Ids and numbers that all protocols use.
//!
//! Each has its own type, so the compiler notices when a term is passed instead of an index. All are plain `u64` values,
//! except for the cluster id, which is a `u128`.

use core::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $prefix:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(u64);

        impl $name {
            /// The smallest value.
            pub const ZERO: Self = Self(0);

            /// Wraps a raw number.
            #[inline]
            pub const fn new(raw: u64) -> Self {
                Self(raw)
            }

            /// The raw number.
            #[inline]
            pub const fn get(self) -> u64 {
                self.0
            }

            /// The next value. The highest value stays as it is.
            #[inline]
            #[must_use]
            pub const fn next(self) -> Self {
                Self(self.0.saturating_add(1))
            }

            /// The previous value. Zero stays zero.
            #[inline]
            #[must_use]
            pub const fn previous(self) -> Self {
                Self(self.0.saturating_sub(1))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl From<u64> for $name {
            fn from(raw: u64) -> Self {
                Self(raw)
            }
        }

        impl From<$name> for u64 {
            fn from(it: $name) -> u64 {
                it.0
            }
        }
    };
}

number! {
    /// A member of a cluster. Ids are never reused.
    NodeId, "n"
}
number! {
    /// Counts the starts of a node, so that peers can tell a restart from a reconnect.
    Incarnation, "incarnation"
}
number! {
    /// A period with at most one leader: a term in Raft, a ballot's round in Paxos.
    Term, "t"
}
number! {
    /// An index in a replicated log. The first entry has index 1; 0 means "before the first entry".
    LogIndex, "i"
}
number! {
    /// Numbers the atomic writes of a machine: 1, 2, 3, … It starts again at 1 whenever the store is opened.
    WriteId, "w"
}
number! {
    /// Identifies a request. The caller chooses it, and the [`Event`](crate::machine::Event) with the answer contains it.
    Tag, "tag"
}

impl LogIndex {
    /// The index `count` entries later.
    #[inline]
    #[must_use]
    pub const fn plus(self, count: u64) -> Self {
        Self(self.0.saturating_add(count))
    }

    /// The distance from an earlier index `other`; zero if `other` is not earlier.
    #[inline]
    pub const fn since(self, other: Self) -> u64 {
        self.0.saturating_sub(other.0)
    }
}

/// The id of a cluster. Handshakes compare it, so nodes of different clusters never talk to each other by accident.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ClusterId(pub u128);

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cluster {:032x}", self.0)
    }
}

/// The term and index of a log entry.
///
/// Positions are ordered by term, then by index. This is Raft's rule for which log is more up to date (section 5.4.1).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Position {
    /// The term in which the entry was created.
    pub term: Term,
    /// The entry's index.
    pub index: LogIndex,
}

impl Position {
    /// The position before the first entry of any log.
    pub const ZERO: Self = Self { term: Term::ZERO, index: LogIndex::ZERO };

    /// Creates a position from plain numbers.
    pub const fn new(term: u64, index: u64) -> Self {
        Self { term: Term::new(term), index: LogIndex::new(index) }
    }
}

impl fmt::Debug for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index.get(), self.term.get())
    }
}

/// A ballot of Paxos: a round and the node that started it, in one number. Ballots of different nodes are never equal, and a
/// ballot fits where a [`Term`] does.
///
/// ```
/// use synod_traits::ids::{Ballot, NodeId};
///
/// let (one, two) = (NodeId::new(1), NodeId::new(2));
/// let first = Ballot::ZERO.next(two).expect("a small id");
/// let higher = first.next(one).expect("a small id");
/// assert!(higher > first);
/// assert_eq!((higher.round(), higher.node()), (2, one));
/// assert_eq!(first.next(NodeId::new(70_000)), None, "only ids up to 65535 fit");
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub struct Ballot(u64);

impl Ballot {
    /// Lower than every node's first ballot.
    pub const ZERO: Self = Self(0);

    const NODE_BITS: u32 = 16;

    /// The lowest ballot of a node that is in a later round than this one. Returns `None` if the id is above 65535, or after
    /// 2^48 rounds.
    #[must_use]
    pub fn next(self, node: NodeId) -> Option<Self> {
        let round = self.round() + 1;
        let fits = node.get() >> Self::NODE_BITS == 0 && round >> (64 - Self::NODE_BITS) == 0;
        fits.then_some(Self(round << Self::NODE_BITS | node.get()))
    }

    /// The round.
    pub const fn round(self) -> u64 {
        self.0 >> Self::NODE_BITS
    }

    /// The node that started the round.
    pub const fn node(self) -> NodeId {
        NodeId(self.0 & ((1 << Self::NODE_BITS) - 1))
    }
}

impl From<Ballot> for Term {
    fn from(ballot: Ballot) -> Self {
        Self(ballot.0)
    }
}

impl From<Term> for Ballot {
    fn from(term: Term) -> Self {
        Self(term.0)
    }
}

impl fmt::Debug for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.round(), self.node())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_higher_term_beats_a_longer_log() {
        assert!(Position::new(5, 3) > Position::new(4, 4));
        assert!(Position::new(4, 4) > Position::new(4, 3));
    }

    #[test]
    fn arithmetic_saturates() {
        assert_eq!(Term::new(u64::MAX).next(), Term::new(u64::MAX));
        assert_eq!(LogIndex::ZERO.previous(), LogIndex::ZERO);
        assert_eq!(LogIndex::new(3).since(LogIndex::new(5)), 0);
    }
}
