//! A value with its recent history, so that a writer can find out whether its compare-and-set took effect.
//!
//! ```text
//!  magic (16 bytes, the last is the version) │ Envelope in postcard
//! ```
//!
//! All other bytes are a plain value. Only `update` creates envelopes, so keys that it has never touched are stored as in format version 2.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

const MAGIC: &[u8; 16] = b"\xff\x00synod update\x00\x01";
/// The writers that an envelope remembers.
const MAX_WRITERS: usize = 32;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Envelope {
    /// A random id of this chain of versions. A blind write ends the chain, and the next chain gets another id.
    history: u64,
    version: u64,
    /// The last write of each recent writer, the oldest first.
    writes: Vec<Write>,
    /// The latest version whose writer is forgotten.
    forgotten: u64,
    pub(super) value: Option<Bytes>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Write {
    writer: u64,
    /// Distinguishes this write from a cancelled attempt of the same writer.
    nonce: u64,
    version: u64,
}

impl Envelope {
    pub(super) fn new(history: u64, value: Option<Bytes>) -> Self {
        Self { history, version: 0, writes: Vec::new(), forgotten: 0, value }
    }

    pub(super) fn decode(stored: Option<&Bytes>) -> Option<Self> {
        postcard::from_bytes(stored?.strip_prefix(MAGIC)?).ok()
    }

    pub(super) fn encode(&self) -> Option<Bytes> {
        postcard::to_extend(self, MAGIC.to_vec()).ok().map(Bytes::from)
    }

    /// The next version of the envelope, with `value` written by `writer`.
    pub(super) fn succeed(&self, (writer, nonce): (u64, u64), value: Option<Bytes>) -> Self {
        let mut next = Self { version: self.version.saturating_add(1), value, ..self.clone() };
        next.writes.retain(|write| write.writer != writer);
        if next.writes.len() >= MAX_WRITERS {
            next.forgotten = next.writes.remove(0).version;
        }
        next.writes.push(Write { writer, nonce, version: next.version });
        next
    }

    /// Whether this one descends from `attempt`, whose writer has written nothing since. `None` if that can't be known.
    pub(super) fn descends_from(&self, attempt: &Self) -> Option<bool> {
        let write = attempt.writes.last().filter(|_| self.history == attempt.history)?;
        let is_there = self.writes.contains(write);
        (is_there || self.forgotten < write.version).then_some(is_there)
    }
}

/// What a reader sees.
pub(super) fn value_of(stored: Option<Bytes>) -> Option<Bytes> {
    Envelope::decode(stored.as_ref()).map_or(stored, |envelope| envelope.value)
}

/// Whether a value would be mistaken for an envelope.
pub(super) fn is_ambiguous(value: &Bytes) -> bool {
    value.starts_with(MAGIC)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_writer_learns_its_outcome_until_it_is_forgotten() {
        let base = Envelope::new(7, None);
        let (mine, rival) = (base.succeed((1, 5), Some("a".into())), base.succeed((2, 5), Some("a".into())));
        let cancelled = base.succeed((1, 4), Some("a".into()));
        let after = |from: &Envelope, writers: u64| {
            (0..200).fold(from.clone(), |it, at| it.succeed((10 + at % writers, at), None))
        };
        assert_eq!(after(&mine, 31).descends_from(&mine), Some(true));
        assert_eq!(after(&rival, 31).descends_from(&mine), Some(false));
        assert_eq!(after(&cancelled, 31).descends_from(&mine), Some(false));
        assert_eq!(after(&mine, 32).descends_from(&mine), None);
        assert_eq!(Envelope::new(8, None).descends_from(&mine), None);
    }
}
