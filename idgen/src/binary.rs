//! serde support for UUID, ULID and KSUID: text in formats for people, bytes in binary formats.
//!
//! Both forms are read from every format, because other crates write text into binary formats too. Text is always longer than the bytes.

use alloc::format;
use core::fmt;
use core::marker::PhantomData;
use core::str::FromStr;

use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, IgnoredAny, SeqAccess, VariantAccess as _, Visitor,
};

use crate::codec::CodecError;
use synod_traits::format::{Format, is_buffered, may_be_untagged};

/// Implements `Serialize` and `Deserialize`. `$encode` makes the text, and the literals are the constants of [`LongId`].
macro_rules! text_or_bytes {
    ($id:ty, $encode:expr, $name:literal, $digits:literal) => {
        impl $crate::binary::LongId for $id {
            const NAME: &'static str = $name;
            const DIGITS: usize = $digits;
        }

        impl serde::Serialize for $id {
            #[inline]
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                if serializer.is_human_readable() {
                    serializer.serialize_str(&$encode(*self))
                } else {
                    serializer.serialize_bytes(self.as_bytes())
                }
            }
        }

        impl<'de> serde::Deserialize<'de> for $id {
            #[inline]
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                $crate::binary::read(deserializer)
            }
        }
    };
}
pub(crate) use text_or_bytes;

/// A UUID, ULID or KSUID.
pub(crate) trait LongId: FromStr<Err = CodecError> {
    /// For error messages.
    const NAME: &'static str;
    /// The length of a text that has only digits.
    const DIGITS: usize;
}

#[inline]
pub(crate) fn read<'de, D, T, const N: usize>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: LongId + From<[u8; N]> + Into<[u8; N]>,
{
    let readable = deserializer.is_human_readable();
    let reader = Reader { readable, id: PhantomData };
    match Format::of::<D::Error>() {
        Format::SelfDescribingBinary if !may_be_untagged::<D>() => deserializer.deserialize_any(reader),
        Format::Csv if is_buffered::<D>() => deserializer.deserialize_any(reader),
        _ if readable || may_be_untagged::<D>() => deserializer.deserialize_str(reader),
        _ => deserializer.deserialize_bytes(reader),
    }
}

/// The first 16 bytes of an id, and the other 4 of a KSUID.
#[inline]
fn to_integers<const N: usize>(octets: [u8; N]) -> (u128, u32) {
    const { assert!(N == 16 || N == 20) };
    let head = octets.first_chunk().copied().map_or(0, u128::from_ne_bytes);
    (head, octets.last_chunk().copied().map_or(0, u32::from_ne_bytes))
}

/// Reads text, `N` bytes, or a sequence of `N` numbers.
struct Reader<T, const N: usize> {
    readable: bool,
    id: PhantomData<T>,
}

impl<T: LongId + From<[u8; N]> + Into<[u8; N]>, const N: usize> Reader<T, N> {
    #[cold]
    fn text_in_bytes<E: Error>(self, bytes: &[u8]) -> Result<T, E> {
        let id = core::str::from_utf8(bytes).ok().and_then(|text| text.parse().ok());
        id.ok_or_else(|| E::invalid_length(bytes.len(), &self))
    }
}

impl<'de, T: LongId + From<[u8; N]> + Into<[u8; N]>, const N: usize> DeserializeSeed<'de> for Reader<T, N> {
    type Value = T;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<T, D::Error> {
        read(deserializer)
    }
}

impl<'de, T: LongId + From<[u8; N]> + Into<[u8; N]>, const N: usize> Visitor<'de> for Reader<T, N> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.readable {
            write!(f, "{} as text, or as {N} bytes", T::NAME)
        } else {
            write!(f, "{N} bytes of {}", T::NAME)
        }
    }

    #[inline]
    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        text.parse().map_err(|error| E::custom(format_args!("not {}: {error}", T::NAME)))
    }

    /// Formats like postcard don't distinguish text from bytes.
    #[inline]
    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<T, E> {
        // As integers, the id stays in registers. An array would pass through the caller's `Result` in overlapping pieces, which stalls the CPU.
        let (head, tail) = match <[u8; N]>::try_from(bytes) {
            Ok(octets) => to_integers(octets),
            Err(_) => to_integers(self.text_in_bytes(bytes)?.into()),
        };
        let mut octets = [0; N];
        let (first, rest) = octets.split_at_mut(16);
        first.copy_from_slice(&head.to_ne_bytes());
        if let Some(rest) = rest.first_chunk_mut() {
            *rest = tail.to_ne_bytes();
        }
        Ok(octets.into())
    }

    /// In a flattened field, csv has already taken a text of digits for a number, and dropped its leading zeros.
    fn visit_u64<E: Error>(self, number: u64) -> Result<T, E> {
        if Format::of::<E>() != Format::Csv {
            return Err(E::invalid_type(serde::de::Unexpected::Unsigned(number), &self));
        }
        let text = format!("{number:0width$}", width = T::DIGITS);
        self.visit_str(&text)
    }

    /// ciborium reports a tag, such as 37 for a UUID, as an enum.
    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<T, A::Error> {
        tagged.variant::<IgnoredAny>()?.1.newtype_variant_seed(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<T, A::Error> {
        let mut octets = [0; N];
        for (at, octet) in octets.iter_mut().enumerate() {
            *octet = sequence.next_element()?.ok_or_else(|| A::Error::invalid_length(at, &self))?;
        }
        if sequence.next_element::<u8>()?.is_some() {
            return Err(A::Error::invalid_length(N + 1, &self));
        }
        Ok(octets.into())
    }
}
