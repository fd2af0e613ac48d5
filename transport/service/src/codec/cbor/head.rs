//! The part of decoding an item that doesn't depend on its type, so that it is compiled once.

use minicbor::Decoder;
use minicbor::data::Type;
use minicbor::decode::Error;

use super::tags;

/// What precedes the content of an item, or all of a scalar.
#[derive(Clone, Copy)]
pub(super) enum Head {
    /// The length is `None` if a break ends the items.
    Array(Option<u64>),
    Map(Option<u64>),
    /// The next item is inside a `Some`.
    Some,
    Scalar(Scalar),
}

/// Strings are still in the input.
#[derive(Clone, Copy)]
pub(super) enum Scalar {
    U64(u64),
    I64(i64),
    U128(u128),
    I128(i128),
    F32(f32),
    F64(f64),
    Bool(bool),
    Null,
    Text,
    Bytes,
    /// A byte string that stands for a sequence of `u8`.
    Packed,
}

impl Head {
    pub(super) fn read(input: &mut Decoder<'_>) -> Result<Self, Error> {
        Ok(Self::Scalar(match input.datatype()? {
            Type::Array | Type::ArrayIndef => return input.array().map(Self::Array),
            Type::Map | Type::MapIndef => return input.map().map(Self::Map),
            Type::U8 | Type::U16 | Type::U32 | Type::U64 => Scalar::U64(input.u64()?),
            Type::I8 | Type::I16 | Type::I32 | Type::I64 | Type::Int => {
                let value = input.i128()?;
                i64::try_from(value).map_or(Scalar::I128(value), Scalar::I64)
            }
            Type::F32 => Scalar::F32(input.f32()?),
            Type::F64 => Scalar::F64(input.f64()?),
            Type::Bool => Scalar::Bool(input.bool()?),
            Type::Null => input.null().map(|()| Scalar::Null)?,
            Type::String => Scalar::Text,
            Type::Bytes => Scalar::Bytes,
            Type::Tag => match input.probe().tag()?.as_u64() {
                tags::BIG => Scalar::U128(input.u128()?),
                tags::BIG_NEGATIVE => Scalar::I128(input.i128()?),
                tags::U8_ARRAY => input.tag().map(|_| Scalar::Packed)?,
                tags::SOME => return input.tag().map(|_| Self::Some),
                other => return Err(Error::message(format_args!("unexpected CBOR tag {other}"))),
            },
            other => return Err(Error::message(format_args!("unexpected CBOR item: {other}"))),
        }))
    }
}
