//! A view of encoded items, for the checks that compare two encodings. The bytes have been decoded or encoded before, so their depth is
//! limited.

use core::hash::{BuildHasher, BuildHasherDefault, Hash};
use core::ops::Range;
use std::collections::BTreeSet;
use std::hash::DefaultHasher;

use minicbor::Decoder;
use minicbor::data::Type;

use super::input::has_next;
use super::number::Number;
use super::tags;
use crate::codec::error::CodecError;

/// One item with everything inside it, and its offset in the whole encoding.
#[derive(Clone, Copy)]
pub(super) struct Item<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) at: usize,
}

/// An entry of a map, or an element of an array. An element is its own key.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub(super) key: Item<'a>,
    pub(super) value: Item<'a>,
}

impl<'a> Item<'a> {
    pub(super) fn whole(bytes: &'a [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    /// The item that begins at an offset.
    pub(super) fn at(bytes: &'a [u8], at: usize) -> Result<Self, CodecError> {
        let mut input = Decoder::new(bytes);
        input.set_position(at);
        Self::whole(bytes).next(&mut input)
    }

    pub(super) fn range(self) -> Range<usize> {
        self.at..self.at + self.bytes.len()
    }

    pub(super) fn is_map(self) -> bool {
        matches!(Decoder::new(self.bytes).datatype(), Ok(Type::Map | Type::MapIndef))
    }

    pub(super) fn is_array(self) -> bool {
        matches!(Decoder::new(self.bytes).datatype(), Ok(Type::Array | Type::ArrayIndef))
    }

    pub(super) fn text(self) -> Option<&'a str> {
        Decoder::new(self.bytes).str().ok()
    }

    pub(super) fn number(self) -> Option<Number> {
        Number::read(&mut Decoder::new(self.bytes))
    }

    /// The content of a byte string.
    pub(super) fn packed(self) -> Option<&'a [u8]> {
        let mut input = Decoder::new(self.bytes);
        if input.datatype().ok()? == Type::Tag && input.tag().ok()?.as_u64() != tags::U8_ARRAY {
            return None;
        }
        input.bytes().ok()
    }

    /// The contents of a map or an array. Other items have none.
    pub(super) fn entries(self) -> Result<Vec<Entry<'a>>, CodecError> {
        let (mut input, mut entries, is_map) = (Decoder::new(self.bytes), Vec::new(), self.is_map());
        let mut left = match (is_map, self.is_array()) {
            (true, _) => input.map()?,
            (_, true) => input.array()?,
            _ => Some(0),
        };
        while has_next(&mut input, &mut left)? {
            let key = self.next(&mut input)?;
            entries.push(Entry { key, value: if is_map { self.next(&mut input)? } else { key } });
        }
        Ok(entries)
    }

    /// Whether an array or a byte string has the same element twice.
    pub(super) fn has_duplicates(self) -> Result<bool, CodecError> {
        let mut seen = BTreeSet::new();
        Ok(match self.packed() {
            Some(bytes) => !bytes.chunks(1).all(|byte| seen.insert(byte)),
            None => !self.entries()?.iter().all(|entry| seen.insert(entry.key.bytes)),
        })
    }

    /// A hash of all heads and scalars, in any order.
    pub(super) fn digest(self) -> Result<u64, CodecError> {
        let (mut input, mut sum) = (Decoder::new(self.bytes), 0u64);
        while input.position() < self.bytes.len() {
            let start = input.position();
            match input.datatype()? {
                Type::Array | Type::ArrayIndef => input.array().map(drop)?,
                Type::Map | Type::MapIndef => input.map().map(drop)?,
                Type::Break => input.set_position(start + 1),
                _ => input.skip()?,
            }
            sum = sum.wrapping_add(hash(self.bytes.get(start..input.position())));
        }
        Ok(sum)
    }

    /// Summarizes the scalars in this item, in a way that most changes of its type don't affect.
    pub(super) fn signature(self) -> Signature {
        let mut signature = Signature::default();
        // An item that can't be read has no part in any signature.
        signature.add(&mut Decoder::new(self.bytes)).map_or_else(|_| Signature::default(), |()| signature)
    }

    fn next(self, input: &mut Decoder<'a>) -> Result<Self, CodecError> {
        let start = input.position();
        input.skip()?;
        Ok(Self { bytes: self.bytes.get(start..input.position()).unwrap_or_default(), at: self.at + start })
    }
}

/// The hashes of scalars. It ignores keys that are strings, the type of a number, and the usual defaults: null, false, zero and the empty
/// string.
#[derive(Default)]
pub(super) struct Signature(Vec<u64>);

impl Signature {
    /// Stays the same if the scalars are reordered.
    pub(super) fn sum(self) -> u64 {
        self.0.into_iter().fold(0, u64::wrapping_add)
    }

    /// Also stays the same if duplicates are removed.
    pub(super) fn distinct_sum(self) -> u64 {
        BTreeSet::from_iter(self.0).into_iter().fold(0, u64::wrapping_add)
    }

    /// Probably stays the same if a few scalars are added or removed.
    pub(super) fn max(self) -> u64 {
        self.0.into_iter().max().unwrap_or(0)
    }

    fn add(&mut self, input: &mut Decoder<'_>) -> Result<(), CodecError> {
        if let Some(number) = Number::read(&mut input.probe()) {
            self.add_scalar(number.to_f32().to_bits());
            return Ok(input.skip()?);
        }
        match input.datatype()? {
            Type::Array | Type::ArrayIndef => {
                let mut left = input.array()?;
                while has_next(input, &mut left)? {
                    self.add(input)?;
                }
            }
            Type::Map | Type::MapIndef => {
                let mut left = input.map()?;
                while has_next(input, &mut left)? {
                    match input.datatype()? {
                        Type::String => input.skip()?,
                        _ => self.add(input)?,
                    }
                    self.add(input)?;
                }
            }
            Type::Tag => {
                input.tag()?;
                self.add(input)?;
            }
            Type::Bytes => input.bytes()?.iter().for_each(|byte| self.add_scalar(f32::from(*byte).to_bits())),
            Type::String => self.add_scalar(input.str()?),
            Type::Bool => self.add_scalar(input.bool()?),
            _ => input.skip()?,
        }
        Ok(())
    }

    fn add_scalar<T: Hash + Default + PartialEq>(&mut self, scalar: T) {
        if scalar != T::default() {
            self.0.push(hash(scalar));
        }
    }
}

pub(super) fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}
