//! Small values that every node knows.

use bytes::Bytes;
use synod_traits::ids::NodeId;
use synod_traits::wire::{Reader, WireError, Writer};

use super::member::{mix, short_bytes};

/// The longest key, in bytes.
pub const MAX_KEY: usize = 64;
/// The longest value, in bytes.
pub const MAX_VALUE: usize = 512;
/// The most keys, not counting deleted ones. Members that add keys concurrently can exceed that. Beyond four times as many, the keys that
/// sort last are evicted.
pub const MAX_KEYS: usize = 256;

/// The writer of a tombstone. It wins against every value of the same version.
const NOBODY: NodeId = NodeId::new(u64::MAX);

/// A key and its value. If two nodes set it at the same time, one of the two values wins everywhere.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// Grows whenever the value is set. It is the writer's wall clock in microseconds, unless the previous version was as high.
    pub version: u64,
    /// Who set it.
    pub set_by: NodeId,
}

/// Names a process that has written values. Older processes sort first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Origin {
    pub(super) started_ms: u64,
    /// Tells apart the processes that start together.
    pub(super) hash: u64,
}

/// Names a write: its process, and its number among the writes of that process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Dot {
    pub(super) origin: Origin,
    pub(super) number: u64,
}

/// A value or a tombstone. It never changes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Write {
    pub(super) dot: Dot,
    pub(super) entry: Entry,
}

/// Says that the writes of a process with the numbers from `first` through `last` are obsolete, except for those that the sender still has.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Slice {
    pub(super) origin: Origin,
    pub(super) first: u64,
    pub(super) last: u64,
    /// Invariant: ascending, and within the slice.
    pub(super) kept: Vec<u64>,
}

impl Entry {
    /// Whether this is a tombstone, which says that the key was deleted. Its value is empty, and `set_by` is `u64::MAX`.
    pub fn is_deleted(&self) -> bool {
        self.set_by == NOBODY && self.value.is_empty()
    }

    /// A tombstone that has no version yet.
    pub(super) const fn tombstone(key: Bytes) -> Self {
        Self { key, value: Bytes::new(), version: 0, set_by: NOBODY }
    }

    /// Of the entries of a key, the one with the highest rank wins.
    pub(super) fn rank(&self) -> (u64, NodeId, &[u8]) {
        (self.version, self.set_by, &self.value)
    }

    /// A hash of the key, or zero for a tombstone.
    pub(super) fn key_hash(&self) -> u64 {
        if self.is_deleted() { 0 } else { self.key.iter().copied().map(u64::from).fold(1, mix) }
    }

    pub(super) fn encoded_len(&self) -> usize {
        2 + self.key.len() + 2 + self.value.len() + 16
    }

    pub(super) fn encode(&self, out: &mut Writer) {
        for bytes in [&self.key, &self.value] {
            out.u16(u16::try_from(bytes.len()).unwrap_or(u16::MAX));
            out.raw(bytes);
        }
        out.u64(self.version);
        out.u64(self.set_by.get());
    }

    pub(super) fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let key = short_bytes(from, "key", MAX_KEY)?;
        let value = short_bytes(from, "value", MAX_VALUE)?;
        Ok(Self { key, value, version: from.u64()?, set_by: from.node()? })
    }
}

impl Dot {
    pub(super) const BYTES: usize = 24;

    pub(super) fn hash(self) -> u64 {
        mix(mix(self.origin.hash, self.origin.started_ms), self.number)
    }

    pub(super) fn encode(&self, out: &mut Writer) {
        [self.origin.started_ms, self.origin.hash, self.number].into_iter().for_each(|it| out.u64(it));
    }

    pub(super) fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(Self { origin: Origin { started_ms: from.u64()?, hash: from.u64()? }, number: from.u64()? })
    }
}

impl Write {
    pub(super) fn beats(&self, other: &Self) -> bool {
        (self.entry.rank(), self.dot) > (other.entry.rank(), other.dot)
    }

    pub(super) fn encoded_len(&self) -> usize {
        Dot::BYTES + self.entry.encoded_len()
    }

    pub(super) fn encode(&self, out: &mut Writer) {
        self.dot.encode(out);
        self.entry.encode(out);
    }

    pub(super) fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(Self { dot: Dot::decode(from)?, entry: Entry::decode(from)? })
    }
}

impl Slice {
    /// The most writes that one slice lists, so that it fits into a message.
    pub(super) const MAX_KEPT: usize = 128;

    pub(super) fn encoded_len(&self) -> usize {
        Dot::BYTES + 8 + 1 + 8 * self.kept.len()
    }

    pub(super) fn encode(&self, out: &mut Writer) {
        Dot { origin: self.origin, number: self.first }.encode(out);
        out.u64(self.last);
        out.u8(u8::try_from(self.kept.len()).unwrap_or(u8::MAX));
        self.kept.iter().for_each(|number| out.u64(*number));
    }

    pub(super) fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let (Dot { origin, number: first }, last) = (Dot::decode(from)?, from.u64()?);
        let kept = (0..from.u8()?).map(|_| from.u64()).collect::<Result<Vec<_>, _>>()?;
        let is_ordered =
            kept.is_sorted_by(|a, b| a < b) && [&[first], &kept[..], &[last]].concat().is_sorted();
        if is_ordered {
            Ok(Self { origin, first, last, kept })
        } else {
            Err(WireError::Undefined { field: "slice", value: first })
        }
    }
}
