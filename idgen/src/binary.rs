//! serde support for UUID, ULID and KSUID: text in formats for people, bytes in binary formats.
//!
//! Both forms are read from every format, because other crates write text into binary formats too. Text is always longer than the bytes.

use alloc::format;
use core::fmt;

use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, IgnoredAny, SeqAccess, VariantAccess as _, Visitor,
};

use crate::codec::CodecError;
use crate::format::{Format, is_buffered, may_be_untagged};

/// Implements `Serialize` and `Deserialize` for a type with `Display`, `to_bytes` and `From` its bytes. The other arguments are the fields of a
/// [`Reader`].
macro_rules! text_or_bytes {
    ($id:ty, $name:literal, $parse:expr, $digits:literal) => {
        impl serde::Serialize for $id {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                if serializer.is_human_readable() {
                    serializer.collect_str(self)
                } else {
                    serializer.serialize_bytes(&self.to_bytes())
                }
            }
        }

        impl<'de> serde::Deserialize<'de> for $id {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let readable = deserializer.is_human_readable();
                $crate::binary::Reader { name: $name, parse: $parse, digits: $digits, readable }
                    .read(deserializer)
            }
        }
    };
}
pub(crate) use text_or_bytes;

/// Reads text, `N` bytes, or a sequence of `N` numbers.
pub(crate) struct Reader<T, const N: usize> {
    /// For error messages.
    pub(crate) name: &'static str,
    pub(crate) parse: fn(&str) -> Result<T, CodecError>,
    /// The length of a text that has only digits.
    pub(crate) digits: usize,
    pub(crate) readable: bool,
}

impl<T: From<[u8; N]>, const N: usize> Reader<T, N> {
    pub(crate) fn read<'de, D: Deserializer<'de>>(self, deserializer: D) -> Result<T, D::Error> {
        match Format::of::<D::Error>() {
            _ if may_be_untagged::<D>() => deserializer.deserialize_str(self),
            Format::SelfDescribingBinary => deserializer.deserialize_any(self),
            Format::Csv if is_buffered::<D>() => deserializer.deserialize_any(self),
            _ if self.readable => deserializer.deserialize_str(self),
            _ => deserializer.deserialize_bytes(self),
        }
    }
}

impl<'de, T: From<[u8; N]>, const N: usize> DeserializeSeed<'de> for Reader<T, N> {
    type Value = T;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<T, D::Error> {
        self.read(deserializer)
    }
}

impl<'de, T: From<[u8; N]>, const N: usize> Visitor<'de> for Reader<T, N> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.readable {
            write!(f, "{} as text, or as {N} bytes", self.name)
        } else {
            write!(f, "{N} bytes of {}", self.name)
        }
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        (self.parse)(text).map_err(E::custom)
    }

    /// Formats like postcard don't distinguish text from bytes.
    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<T, E> {
        if let Ok(octets) = <[u8; N]>::try_from(bytes) {
            return Ok(octets.into());
        }
        let id = core::str::from_utf8(bytes).ok().and_then(|text| (self.parse)(text).ok());
        id.ok_or_else(|| E::invalid_length(bytes.len(), &self))
    }

    /// In a flattened field, csv has already taken a text of digits for a number, and dropped its leading zeros.
    fn visit_u64<E: Error>(self, number: u64) -> Result<T, E> {
        if Format::of::<E>() != Format::Csv {
            return Err(E::invalid_type(serde::de::Unexpected::Unsigned(number), &self));
        }
        let text = format!("{number:0width$}", width = self.digits);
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
