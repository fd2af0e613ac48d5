use alloc::boxed::Box;
use alloc::vec;

use super::{Epoch, VectorError, larger_on, raise};
use crate::causality::Causality;

/// A vector clock for a fixed group. It has a counter for each member and no ids.
///
/// Slot 2 can mean different processes in different epochs. Comparing clocks of different epochs is therefore an error,
/// and this type does not implement `PartialOrd`.
///
/// ```
/// use synod_clock::Causality;
/// use synod_clock::vector::{DenseClock, Epoch};
///
/// # fn main() -> Result<(), synod_clock::vector::VectorError> {
/// let (mut a, mut b) = (DenseClock::new(Epoch(1), 3), DenseClock::new(Epoch(1), 3));
/// a.tick(0)?;
/// b.receive(1, &a)?;
/// assert_eq!(b.counters(), [1, 1, 0]);
/// assert_eq!(a.compare(&b)?, Causality::Before);
/// assert!(a.compare(&DenseClock::new(Epoch(2), 3)).is_err());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
// RON can store the names of structs.
#[cfg_attr(feature = "serde", serde(rename = "Parts"))]
pub struct DenseClock {
    epoch: Epoch,
    #[cfg_attr(feature = "serde", serde(with = "crate::number::list"))]
    counters: Box<[u64]>,
}

impl DenseClock {
    /// A clock at the start of an epoch, with all counters at zero.
    pub fn new(epoch: Epoch, members: usize) -> Self {
        Self { epoch, counters: vec![0; members].into() }
    }

    /// A clock with these counters, one for each member, for example from a message or a file.
    pub fn from_counters(epoch: Epoch, counters: impl Into<Box<[u64]>>) -> Self {
        Self { epoch, counters: counters.into() }
    }

    /// The epoch that defines the slots.
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The counter of each member.
    pub fn counters(&self) -> &[u64] {
        &self.counters
    }

    /// Counts an event of this member and returns its number.
    ///
    /// # Errors
    /// [`VectorError::NoSuchMember`], [`VectorError::CounterOverflow`].
    pub fn tick(&mut self, member: usize) -> Result<u64, VectorError> {
        let members = self.counters.len();
        let counter = self.counters.get_mut(member).ok_or(VectorError::NoSuchMember { member, members })?;
        *counter = counter.checked_add(1).ok_or(VectorError::CounterOverflow)?;
        Ok(*counter)
    }

    /// Counts the sending of a message. The message must carry the returned clock.
    ///
    /// # Errors
    /// [`VectorError::NoSuchMember`], [`VectorError::CounterOverflow`].
    pub fn send(&mut self, member: usize) -> Result<Self, VectorError> {
        self.tick(member)?;
        Ok(self.clone())
    }

    /// Counts the receipt of a message that carries `sent`, and returns the event's number.
    ///
    /// # Errors
    /// Those of [`tick`](Self::tick) and [`merge`](Self::merge).
    pub fn receive(&mut self, member: usize, sent: &Self) -> Result<u64, VectorError> {
        self.check_group(sent)?;
        let members = self.counters.len();
        let own = self.counters.get(member).ok_or(VectorError::NoSuchMember { member, members })?;
        let theirs = sent.counters.get(member).copied().unwrap_or(0);
        if theirs.max(*own) == u64::MAX {
            return Err(VectorError::CounterOverflow);
        }
        raise(&mut self.counters, &sent.counters);
        self.tick(member)
    }

    /// Raises each counter to that of the other clock if it is larger.
    ///
    /// # Errors
    /// [`VectorError::DifferentEpochs`], [`VectorError::DifferentMembers`].
    pub fn merge(&mut self, other: &Self) -> Result<(), VectorError> {
        self.check_group(other)?;
        raise(&mut self.counters, &other.counters);
        Ok(())
    }

    /// The relation to another clock of the same epoch.
    ///
    /// # Errors
    /// [`VectorError::DifferentEpochs`], [`VectorError::DifferentMembers`].
    pub fn compare(&self, other: &Self) -> Result<Causality, VectorError> {
        self.check_group(other)?;
        let (here, there) = larger_on(&self.counters, &other.counters);
        Ok(Causality::from_inclusion(!here, !there))
    }

    fn check_group(&self, other: &Self) -> Result<(), VectorError> {
        if self.epoch != other.epoch {
            return Err(VectorError::DifferentEpochs { left: self.epoch, right: other.epoch });
        }
        let (left, right) = (self.counters.len(), other.counters.len());
        if left == right { Ok(()) } else { Err(VectorError::DifferentMembers { left, right }) }
    }
}
