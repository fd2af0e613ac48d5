//! Serialization of 64-bit integers. Readable formats use a string, because many JSON parsers round integers above
//! 2^53. They also accept numbers that are too small to be rounded, and all numbers in formats such as csv, TOML and YAML.
//!
//! Other formats use a tuple of one number. For flattened fields and tagged enums, serde forgets that a format is binary,
//! so a bare number would look as if it came from JavaScript.
//!
//! For fields, use `#[serde(with = "crate::number")]`.

use core::fmt;
use core::marker::PhantomData;
use core::str::FromStr;

use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};
use serde::ser::{Serialize, Serializer};

use synod_traits::format::Format;

/// A number as a part of other types.
#[derive(Clone, Copy)]
pub(crate) struct Number<T>(pub(crate) T);

/// The 64-bit integers.
pub(crate) trait Whole:
    Copy + FromStr<Err: fmt::Display> + TryFrom<u64> + TryFrom<i64> + Serialize
{
    /// Serializes it as a string, without an allocation.
    fn serialize_text<S: Serializer>(self, serializer: S) -> Result<S::Ok, S::Error>;
}

impl Whole for u64 {
    #[inline]
    fn serialize_text<S: Serializer>(self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.format_into(&mut fmt::NumBuffer::new()))
    }
}

impl Whole for i64 {
    #[inline]
    fn serialize_text<S: Serializer>(self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.format_into(&mut fmt::NumBuffer::new()))
    }
}

#[inline]
pub(crate) fn serialize<T: Whole, S: Serializer>(number: &T, serializer: S) -> Result<S::Ok, S::Error> {
    if serializer.is_human_readable() {
        number.serialize_text(serializer)
    } else {
        (number,).serialize(serializer)
    }
}

#[inline]
pub(crate) fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: Whole + Deserialize<'de>,
    D: Deserializer<'de>,
{
    visit(deserializer, NumberOrText(PhantomData))
}

/// Asks for a string, a number or a tuple of one number, with the call that the format supports.
#[inline]
pub(crate) fn visit<'de, D: Deserializer<'de>, V: Visitor<'de>>(
    deserializer: D,
    visitor: V,
) -> Result<V::Value, D::Error> {
    match Format::of::<D::Error>() {
        // The first release wrote bare numbers, and only this call reads both forms.
        Format::SelfDescribingBinary => deserializer.deserialize_any(visitor),
        Format::Xml => deserializer.deserialize_str(visitor),
        _ if deserializer.is_human_readable() => deserializer.deserialize_any(visitor),
        _ => deserializer.deserialize_tuple(1, visitor),
    }
}

impl<T: Whole> Serialize for Number<T> {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serialize(&self.0, serializer)
    }
}

impl<'de, T: Whole + Deserialize<'de>> Deserialize<'de> for Number<T> {
    #[inline]
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserialize(deserializer).map(Self)
    }
}

/// Reads a tuple of one number.
#[inline]
pub(crate) fn only_element<'de, T: Deserialize<'de>, A: SeqAccess<'de>>(mut tuple: A) -> Result<T, A::Error> {
    let number = tuple.next_element()?.ok_or_else(|| A::Error::invalid_length(0, &"one number"))?;
    match tuple.next_element::<T>()? {
        None => Ok(number),
        Some(_) => Err(A::Error::invalid_length(2, &"one number")),
    }
}

/// Rejects numbers that may be the result of rounding. That includes 2^53, because 2^53 + 1 is rounded to it.
pub(crate) fn check_exact<E: Error>(number: i128) -> Result<(), E> {
    if number.unsigned_abs() < 1 << 53 || !Format::of::<E>().may_round() {
        return Ok(());
    }
    Err(E::custom(format_args!(
        "JavaScript may have rounded the number {number}; send the value as a string"
    )))
}

struct NumberOrText<T>(PhantomData<T>);

impl<'de, T: Whole + Deserialize<'de>> Visitor<'de> for NumberOrText<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a whole number or a string of one")
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<T, E> {
        check_exact(value.into())?;
        T::try_from(value).map_err(|_| E::custom("the number is out of range"))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<T, E> {
        check_exact(value.into())?;
        T::try_from(value).map_err(|_| E::custom("the number is out of range"))
    }

    #[inline]
    fn visit_seq<A: SeqAccess<'de>>(self, tuple: A) -> Result<T, A::Error> {
        only_element(tuple)
    }

    #[inline]
    fn visit_str<E: Error>(self, value: &str) -> Result<T, E> {
        value.parse().map_err(E::custom)
    }
}

/// For optional fields, use `#[serde(default, with = "crate::number::option")]`. TOML leaves them out.
pub(crate) mod option {
    use serde::{Deserialize, Deserializer, Serialize as _, Serializer};

    use super::{Number, Whole};

    #[expect(clippy::ref_option, reason = "serde requires this signature")]
    pub(crate) fn serialize<T: Whole, S: Serializer>(
        number: &Option<T>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        number.map(Number).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, T, D>(deserializer: D) -> Result<Option<T>, D::Error>
    where
        T: Whole + Deserialize<'de>,
        D: Deserializer<'de>,
    {
        Ok(Option::<Number<T>>::deserialize(deserializer)?.map(|number| number.0))
    }
}

/// For a list of counters, use `#[serde(with = "crate::number::list")]`.
pub(crate) mod list {
    use alloc::boxed::Box;
    use alloc::vec::Vec;

    use serde::{Deserialize as _, Deserializer, Serializer};

    use super::Number;

    pub(crate) fn serialize<S: Serializer>(numbers: &[u64], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(numbers.iter().copied().map(Number))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Box<[u64]>, D::Error> {
        Ok(Vec::<Number<u64>>::deserialize(deserializer)?.into_iter().map(|number| number.0).collect())
    }
}
