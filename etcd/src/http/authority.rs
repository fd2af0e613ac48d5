//! Overwrites the `:authority` of HTTP/2 requests before the crate `h2` sees it.
//!
//! Real clients send values that aren't a host and a port, such as `#initially=[a:2379;b:2379]` from etcd's Go client 3.5.0, and `h2` resets those
//! requests. We never read the value, so this replaces it in place by a valid one. That needs only the framing of HPACK (RFC 7541), and not its
//! table. The new value never decodes to more bytes than a real one, so `h2` evicts no entry earlier than the client does.

use super::preface::PREFACE;

const NAME: &[u8] = b":authority";
/// The index of that name in HPACK's static table.
const NAME_INDEX: u8 = 1;
/// Types and flags of frames, from section 6 of RFC 9113.
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;

/// Follows the bytes that one client sends. It leaves it to `h2` to refuse malformed ones.
#[derive(Default)]
pub(super) struct Filter {
    /// How much of the preface has passed.
    greeted: usize,
    is_http1: bool,
    head: [u8; 9],
    /// The position in the current frame, including its head.
    at: usize,
    padding: usize,
    field: Field,
}

/// What the next byte of a header block is.
#[derive(Clone, Copy, Default)]
enum Field {
    #[default]
    Start,
    /// A further byte of an index, which a value may follow.
    Index {
        has_value: bool,
    },
    Length(Part),
    /// A further byte of a string's length, with its weight.
    LongLength(Text, usize),
    /// The byte of a string at this offset.
    Byte(Text, usize),
}

#[derive(Clone, Copy)]
enum Part {
    Name { may_be_authority: bool },
    Value { is_authority: bool },
}

#[derive(Clone, Copy)]
struct Text {
    part: Part,
    is_huffman: bool,
    len: usize,
}

impl Filter {
    pub(super) fn rewrite(&mut self, mut bytes: &mut [u8]) {
        while let Some((byte, rest)) = bytes.split_first_mut().filter(|_| !self.is_http1) {
            let skipped = self.take(byte, rest.len());
            bytes = rest.get_mut(skipped..).unwrap_or_default();
        }
    }

    /// Returns how many of the `following` bytes are skipped.
    fn take(&mut self, byte: &mut u8, following: usize) -> usize {
        if let Some(expected) = PREFACE.get(self.greeted) {
            (self.greeted, self.is_http1) = (self.greeted + 1, byte != expected);
            return 0;
        }
        if let Some(slot) = self.head.get_mut(self.at) {
            *slot = *byte;
        }
        let [a, b, c, kind, flags, ..] = self.head;
        let (length, mut skipped) = (u32::from_be_bytes([0, a, b, c]) as usize, 0);
        let has = |flag| usize::from(kind == HEADERS && flags & flag != 0);
        let fields = has(PADDED) + has(PRIORITY) * PRIORITY_BYTES..length.saturating_sub(self.padding);
        match self.at.checked_sub(self.head.len()) {
            Some(offset) if kind != HEADERS && kind != CONTINUATION => {
                skipped = following.min(length - offset - 1);
            }
            Some(offset) if offset < has(PADDED) => self.padding = usize::from(*byte),
            Some(offset) if fields.contains(&offset) => self.field = self.field.next(byte),
            _ => {}
        }
        self.at += 1 + skipped;
        if self.at == self.head.len() + length {
            (self.at, self.padding) = (0, 0);
        }
        skipped
    }
}

impl Field {
    fn next(self, byte: &mut u8) -> Self {
        let (has_high_bit, low_bits) = (*byte >= 0x80, usize::from(*byte & 0x7f));
        match self {
            Self::Start => match *byte {
                // An indexed field or a new size of the table, and otherwise a literal.
                0xff | 0x3f => Self::Index { has_value: false },
                0x80.. | 0x20..0x40 => Self::Start,
                0x7f | 0x1f | 0x0f => Self::Index { has_value: true },
                0x40 | 0x10 | 0x00 => Self::Length(Part::Name { may_be_authority: true }),
                first => Self::Length(Part::Value {
                    is_authority: [0x40, 0x10, 0x00].contains(&(first ^ NAME_INDEX)),
                }),
            },
            Self::Index { .. } if has_high_bit => self,
            Self::Index { has_value: true } => Self::Length(Part::Value { is_authority: false }),
            Self::Index { has_value: false } => Self::Start,
            Self::Length(part) => {
                let text = Text { part, is_huffman: has_high_bit, len: low_bits };
                if low_bits == 0x7f { Self::LongLength(text, 1) } else { text.at(0) }
            }
            Self::LongLength(mut text, weight) => {
                text.len = text.len.saturating_add(low_bits.saturating_mul(weight));
                if has_high_bit { Self::LongLength(text, weight.saturating_mul(0x80)) } else { text.at(0) }
            }
            Self::Byte(mut text, offset) => {
                match &mut text.part {
                    Part::Name { may_be_authority } => *may_be_authority &= NAME.get(offset) == Some(byte),
                    Part::Value { is_authority: true } => *byte = text.filler(offset),
                    Part::Value { is_authority: false } => {}
                }
                text.at(offset + 1)
            }
        }
    }
}

impl Text {
    fn at(self, offset: usize) -> Field {
        match self.part {
            _ if offset < self.len => Field::Byte(self, offset),
            Part::Name { may_be_authority } => Field::Length(Part::Value {
                is_authority: may_be_authority && !self.is_huffman && self.len == NAME.len(),
            }),
            Part::Value { .. } => Field::Start,
        }
    }

    /// A byte of `~~~`. No character of a host has a longer Huffman code than its 1111111111101. A `0`, whose code is 00000, follows if the
    /// padding of ones would otherwise take a whole byte.
    fn filler(self, offset: usize) -> u8 {
        let bits = self.len.saturating_mul(8);
        let end = bits - bits % 13;
        let is_set = |bit: usize| if bit < end { bit % 13 != 11 } else { bits - end < 8 || bit - end >= 5 };
        match self.is_huffman {
            true => (0..8).fold(0, |byte, bit| byte << 1 | u8::from(is_set(offset.saturating_mul(8) | bit))),
            false => b'~',
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(value: [u8; 3]) -> Vec<u8> {
        let frame = |kind, flags, payload: &[u8]| {
            [&[0, 0, payload.len().try_into().unwrap(), kind, flags, 0, 0, 0, 1], payload].concat()
        };
        let (decoy, [a, b, c]) = ([0x41, 1, b'#'], value);
        let long_value = [&[0x7f, 0x80, 1, 0x7f, 2][..], &decoy.repeat(43)].concat();
        let fields =
            [&[3, 0, 0][..], &decoy, &[0x3f, 0xe1, 0x1f], &long_value, &[0x41, 3, a], &decoy].concat();
        [
            PREFACE,
            &frame(4, 0, &[]),
            &frame(0, 0, &decoy),
            &frame(HEADERS, PADDED | PRIORITY, &fields),
            &frame(CONTINUATION, 4, &[b, c, 0x83]),
        ]
        .concat()
    }

    fn rewritten(mut bytes: Vec<u8>, step: usize) -> Vec<u8> {
        let mut filter = Filter::default();
        bytes.chunks_mut(step).for_each(|it| filter.rewrite(it));
        bytes
    }

    #[test]
    fn only_the_authority_changes_however_the_bytes_arrive() {
        let sent = stream(*b"#a/");
        assert_eq!(rewritten(sent.clone(), 1), stream(*b"~~~"));
        for (at, byte) in (0..sent.len()).flat_map(|at| [0, 1, 9, 0x41, 0x7f, 0xff].map(|it| (at, it))) {
            let mut damaged = sent.clone();
            damaged[at] = byte;
            assert_eq!(rewritten(damaged.clone(), 1), rewritten(damaged, at + 1));
        }
    }
}
