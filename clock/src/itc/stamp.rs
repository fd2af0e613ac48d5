use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;

use super::ItcError;
use super::event::Events;
use super::id::Id;
use crate::causality::Causality;

/// The stamp of a process: its part of the interval, and its history.
///
/// To find out which event happened before which, compare the histories, which [`peek`](Self::peek) returns. Two stamps
/// are equal only if their parts of the interval are equal too.
///
/// A stamp cannot be copied:
///
/// ```compile_fail,E0599
/// let stamp = synod_clock::itc::Stamp::seed();
/// let copy = stamp.clone();
/// ```
///
/// A stamp usually takes a few bytes for each current process. It doesn't name its seed, so nothing detects
/// stamps from two seeds, or the use of a stored stamp that you have since handed over.
#[derive(PartialEq, Eq)]
pub struct Stamp {
    /// Invariant: not empty.
    pub(super) id: Id,
    pub(super) history: History,
}

impl Stamp {
    /// How often the interval can be halved. This limits the recursion when decoding untrusted bytes.
    pub const MAX_DEPTH: u16 = super::tree::MAX_DEPTH;

    /// The first stamp of a system, which owns the whole interval. Call this once. Stamps from different seeds must
    /// never be mixed.
    pub fn seed() -> Self {
        Self { id: Id::constant(true), history: History::new() }
    }

    /// Creates a stamp for a new process, which gets half of this stamp's part and the same history.
    ///
    /// # Errors
    /// [`ItcError::TooDeep`] if too many forks have not joined this stamp again. See [`rebalance`](Self::rebalance).
    pub fn fork(&mut self) -> Result<Self, ItcError> {
        let (kept, given) = self.id.split()?;
        self.id = kept;
        Ok(Self { id: given, history: self.history.clone() })
    }

    /// Counts an event.
    ///
    /// # Errors
    /// [`ItcError::CounterOverflow`].
    pub fn event(&mut self) -> Result<(), ItcError> {
        self.history.events.event(&self.id)
    }

    /// The history of this process, which you attach to messages and compare.
    pub const fn peek(&self) -> &History {
        &self.history
    }

    /// Counts the sending of a message. The message must carry the returned history.
    ///
    /// # Errors
    /// [`ItcError::CounterOverflow`].
    pub fn send(&mut self) -> Result<History, ItcError> {
        self.event()?;
        Ok(self.history.clone())
    }

    /// Counts the receipt of a message that carries `sent`. Everything that the sender knew is now known here.
    ///
    /// # Errors
    /// [`ItcError::CounterOverflow`].
    pub fn receive(&mut self, sent: &History) -> Result<(), ItcError> {
        let mut events = self.history.events.join(&sent.events);
        events.event(&self.id)?;
        self.history.events = events;
        Ok(())
    }

    /// Merges a history without counting an event.
    pub fn merge(&mut self, other: &History) {
        self.history.merge(other);
    }

    /// Takes over the part and the history of a process that retires.
    ///
    /// # Errors
    /// [`Overlap`] if the parts overlap. It returns the other stamp, and nothing changed.
    pub fn join(&mut self, other: Self) -> Result<(), Overlap> {
        let Some(id) = self.id.sum(&other.id) else { return Err(Overlap { other }) };
        self.id = id;
        self.history.merge(&other.history);
        Ok(())
    }

    /// Redistributes the parts of these stamps, so that one that has run out can fork again. Pass the stamps that fork
    /// first, and then those that the forks have joined. The largest piece that they own together is divided among
    /// all of them, and the last one also gets the remaining pieces.
    ///
    /// This is like joining the stamps and forking them again: each one learns the history of the others. Stamps that
    /// don't take part and histories from the past stay valid. The parts of lost stamps are not recovered.
    ///
    /// If a stamp belongs to another process, that process must hand it over as for a [`join`](Self::join), and
    /// continue with the stamp that it gets back. It must never use the old one again, not even after a crash.
    ///
    /// ```
    /// use synod_clock::itc::Stamp;
    ///
    /// let mut gateway = Stamp::seed();
    /// let mut archive = gateway.fork()?;
    /// for _ in 0..20 {
    ///     for _ in 0..100 {
    ///         archive.join(gateway.fork()?)?;
    ///     }
    ///     Stamp::rebalance([&mut gateway, &mut archive])?;
    /// }
    /// # Ok::<(), Box<dyn core::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`ItcError::Overlap`], or [`ItcError::TooDeep`] if even the largest piece is too small. Nothing changed.
    pub fn rebalance<'a>(stamps: impl IntoIterator<Item = &'a mut Self>) -> Result<(), ItcError> {
        let stamps: Vec<_> = stamps.into_iter().collect();
        let (mut owned, mut history) = (Id::constant(false), History::new());
        for stamp in &stamps {
            owned = owned.sum(&stamp.id).ok_or(ItcError::Overlap)?;
            history.merge(&stamp.history);
        }
        for (id, stamp) in owned.divide(stamps.len())?.into_iter().zip(stamps) {
            *stamp = Self { id, history: history.clone() };
        }
        Ok(())
    }
}

/// Two stamps own the same part of the interval. One of them was copied, restored from an old file, or created from
/// another seed. Events that both have counted can no longer be told apart.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
#[error("cannot join a stamp that owns the same part of the interval: {other}")]
pub struct Overlap {
    /// The stamp that could not be joined.
    pub other: Stamp,
}

/// The events that a process knows. This is the paper's anonymous stamp, which owns nothing and so cannot count:
///
/// ```compile_fail,E0599
/// synod_clock::itc::History::new().event();
/// ```
///
/// `PartialOrd` is causality. Concurrent histories have no order.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct History {
    pub(super) events: Events,
}

impl History {
    /// A history without events.
    pub fn new() -> Self {
        Self { events: Events::constant(0) }
    }

    /// Whether the other history contains all events of this one (the paper's leq).
    pub fn is_within(&self, other: &Self) -> bool {
        self.events.is_within(&other.events)
    }

    /// The relation to another history.
    pub fn compare(&self, other: &Self) -> Causality {
        let (here, there) = self.events.higher_on(&other.events);
        Causality::from_inclusion(!here, !there)
    }

    /// Adds the events of another history.
    pub fn merge(&mut self, other: &Self) {
        self.events = self.events.join(&other.events);
    }
}

impl Default for History {
    fn default() -> Self {
        Self::new()
    }
}

impl PartialOrd for History {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.compare(other).ordering()
    }
}

impl fmt::Debug for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Debug for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
