//! The paper's binary encoding, bit for bit as in its authors' Erlang code: first the identity, then the history, most
//! significant bit first. The last byte is padded with zeros.

use alloc::vec::Vec;

use super::event::Events;
use super::id::Id;
use super::stamp::{History, Stamp};
use super::tree::{Leaf, MAX_DEPTH, Node, Tree};

/// Why bytes are not a stamp or a history. The bytes are damaged, or their creator made a mistake.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The bytes end too early.
    #[error("the bytes end within the stamp")]
    Truncated,
    /// A tree is deeper than [`Stamp::MAX_DEPTH`].
    #[error("a tree is deeper than {MAX_DEPTH}")]
    TooDeep,
    /// A height is over `u64::MAX`.
    #[error("a height of the history is over 2^64 - 1")]
    CounterOverflow,
    /// The bytes are not in canonical form. Each stamp has exactly one valid encoding: trees in normal form, the
    /// shortest form of each node, zeros as padding, and nothing after that.
    #[error("the encoding is not canonical")]
    NotCanonical,
    /// The bytes are a [`History`], not a stamp.
    #[error("this is a history, not a stamp")]
    Anonymous,
    /// The bytes are a [`Stamp`], not a history. Decoding it here would lose a part of the interval.
    #[error("this is a stamp, not a history")]
    NotAnonymous,
}

impl Stamp {
    /// Encodes the stamp. This takes only a few bytes if there are few processes.
    pub fn encode(&self) -> Vec<u8> {
        encode(&self.id, &self.history.events)
    }

    /// Decodes a stamp. Do not use the original stamp any more. The memory needed is proportional to the length.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (id, events) = decode(bytes)?;
        if id.is_constant(false) {
            return Err(DecodeError::Anonymous);
        }
        Ok(Self { id, history: History { events } })
    }
}

impl History {
    /// Encodes the history, as a stamp that owns nothing.
    pub fn encode(&self) -> Vec<u8> {
        encode(&Id::constant(false), &self.events)
    }

    /// Decodes a history. The memory needed is proportional to the length.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (id, events) = decode(bytes)?;
        if !id.is_constant(false) {
            return Err(DecodeError::NotAnonymous);
        }
        Ok(Self { events })
    }
}

fn encode(id: &Id, events: &Events) -> Vec<u8> {
    let mut bits = Writer::default();
    write_id(&mut bits, &id.nodes(|left, right| left || right), 0);
    write_events(&mut bits, &events.nodes(u64::min), 0, 0);
    bits.bytes
}

fn decode(bytes: &[u8]) -> Result<(Id, Events), DecodeError> {
    let mut bits = Reader { bytes, read: 0 };
    let (mut id, mut events) = (Vec::new(), Vec::new());
    read_id(&mut bits, &mut id, 0, 0)?;
    read_events(&mut bits, &mut events, 0, 0, 0)?;
    let (id, events) = (Tree::from_leaves(id), Tree::from_leaves(events));
    // Comparing with our own encoding rejects every form that is not canonical.
    if encode(&id, &events) == bytes { Ok((id, events)) } else { Err(DecodeError::NotCanonical) }
}

fn write_id(bits: &mut Writer, nodes: &[Node<bool>], place: usize) {
    let Some(Node { value, right }) = nodes.get(place).copied() else { return };
    let Some(right) = right else { return bits.write(u64::from(value), 3) };
    let left = place + 1;
    let is_nothing = |place: usize| nodes.get(place).is_some_and(|node| node.right.is_none() && !node.value);
    // A child that owns nothing is left out.
    let (kind, left_is_written, right_is_written) = match (is_nothing(left), is_nothing(right)) {
        (true, _) => (1, false, true),
        (false, true) => (2, true, false),
        (false, false) => (3, true, true),
    };
    bits.write(kind, 2);
    if left_is_written {
        write_id(bits, nodes, left);
    }
    if right_is_written {
        write_id(bits, nodes, right);
    }
}

fn read_id(
    bits: &mut Reader<'_>,
    leaves: &mut Vec<Leaf<bool>>,
    start: u16,
    level: u16,
) -> Result<(), DecodeError> {
    let leaf = |start, depth, value| Leaf { start, depth, value };
    let below = level + 1;
    let kind = bits.read(2)?;
    if kind == 0 {
        leaves.push(leaf(start, level, bits.read(1)? == 1));
        return Ok(());
    }
    if below > MAX_DEPTH {
        return Err(DecodeError::TooDeep);
    }
    match kind {
        1 => leaves.push(leaf(start, below, false)),
        _ => read_id(bits, leaves, start, below)?,
    }
    match kind {
        2 => leaves.push(leaf(below, below, false)),
        _ => read_id(bits, leaves, below, below)?,
    }
    Ok(())
}

fn write_events(bits: &mut Writer, nodes: &[Node<u64>], place: usize, base: u64) {
    let Some(Node { value: lowest, right }) = nodes.get(place).copied() else { return };
    let own = lowest.saturating_sub(base);
    let Some(right) = right else {
        bits.write(1, 1);
        bits.write_number(own);
        return;
    };
    let left = place + 1;
    let is_level =
        |place: usize| nodes.get(place).is_some_and(|node| node.right.is_none() && node.value == lowest);
    let (left_is_level, right_is_level) = (is_level(left), is_level(right));
    if own == 0 {
        bits.write(
            if left_is_level {
                0
            } else if right_is_level {
                1
            } else {
                2
            },
            3,
        );
    } else {
        bits.write(3, 3);
        match (left_is_level, right_is_level) {
            (true, _) => bits.write(0, 2),
            (false, true) => bits.write(1, 2),
            (false, false) => bits.write(1, 1),
        }
        bits.write(1, 1);
        bits.write_number(own);
    }
    if !left_is_level {
        write_events(bits, nodes, left, lowest);
    }
    if left_is_level || !right_is_level {
        write_events(bits, nodes, right, lowest);
    }
}

fn read_events(
    bits: &mut Reader<'_>,
    leaves: &mut Vec<Leaf<u64>>,
    start: u16,
    level: u16,
    base: u64,
) -> Result<(), DecodeError> {
    let raised = |own: u64| base.checked_add(own).ok_or(DecodeError::CounterOverflow);
    if bits.read(1)? == 1 {
        let value = raised(bits.read_number()?)?;
        leaves.push(Leaf { start, depth: level, value });
        return Ok(());
    }
    let below = level + 1;
    if below > MAX_DEPTH {
        return Err(DecodeError::TooDeep);
    }
    let mut base = base;
    // Whether each child was written. A child as high as its parent is left out.
    let (left, right) = match bits.read(2)? {
        0 => (false, true),
        1 => (true, false),
        2 => (true, true),
        _ => {
            let children = match bits.read(1)? {
                0 if bits.read(1)? == 0 => (false, true),
                0 => (true, false),
                _ => (true, true),
            };
            if bits.read(1)? != 1 {
                return Err(DecodeError::NotCanonical); // a tree instead of a number
            }
            base = raised(bits.read_number()?)?;
            children
        }
    };
    for (is_written, start) in [(left, start), (right, below)] {
        if is_written {
            read_events(bits, leaves, start, below, base)?;
        } else {
            leaves.push(Leaf { start, depth: below, value: base });
        }
    }
    Ok(())
}

#[derive(Default)]
struct Writer {
    bytes: Vec<u8>,
    /// The number of unused bits in the last byte.
    room: u32,
}

impl Writer {
    /// Writes the lowest `count` bits, most significant first.
    fn write(&mut self, value: u64, count: u32) {
        for place in (0..count).rev() {
            if self.room == 0 {
                self.bytes.push(0);
                self.room = 8;
            }
            self.room -= 1;
            let bit = u8::from(value >> place & 1 == 1) << self.room;
            self.bytes.iter_mut().rev().take(1).for_each(|byte| *byte |= bit);
        }
    }

    /// Writes the width in unary, starting from 2, and then the remaining value with that width (the paper's `enc(n,
    /// B)`).
    fn write_number(&mut self, number: u64) {
        let (mut rest, mut width) = (number, 2);
        while width < u64::BITS && rest >> width != 0 {
            rest -= 1 << width;
            self.write(1, 1);
            width += 1;
        }
        self.write(0, 1);
        self.write(rest, width);
    }
}

struct Reader<'a> {
    bytes: &'a [u8],
    read: usize,
}

impl Reader<'_> {
    fn read(&mut self, count: u32) -> Result<u64, DecodeError> {
        let mut value = 0;
        for _ in 0..count {
            let byte = self.bytes.get(self.read / 8).ok_or(DecodeError::Truncated)?;
            let bit = byte >> (7 - self.read % 8) & 1;
            value = value << 1 | u64::from(bit);
            self.read += 1;
        }
        Ok(value)
    }

    fn read_number(&mut self) -> Result<u64, DecodeError> {
        let (mut base, mut width) = (0u64, 2);
        while self.read(1)? == 1 {
            if width == u64::BITS {
                return Err(DecodeError::CounterOverflow);
            }
            base += 1 << width; // at most 2^64 - 4
            width += 1;
        }
        base.checked_add(self.read(width)?).ok_or(DecodeError::CounterOverflow)
    }
}
