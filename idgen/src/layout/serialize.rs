//! serde support. In formats for people, such as JSON, an id is a string, since JavaScript numbers would lose digits.
//! Numbers are only read if JavaScript can't have rounded them: below 2⁵³, or from a format such as csv, TOML or YAML.
//!
//! In binary formats, an id is a tuple of one number. For flattened fields and tagged enums, serde forgets that a format
//! is binary, so a bare number would look as if it came from JavaScript.
//!
//! Nodes are always numbers, since people write them into configuration files.

use core::fmt;
use core::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Unexpected, Visitor};
use serde::ser::{Serialize, Serializer};

use super::{Id, Layout};
use crate::node::NodeId;
use synod_traits::format::{Format, is_buffered};

/// The greatest integer that JavaScript rounds no other integer to.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;

impl<L: Layout> Serialize for Id<L> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.serialize_str(self.as_u64().format_into(&mut fmt::NumBuffer::new()))
        } else {
            (self.as_u64(),).serialize(serializer)
        }
    }
}

/// Formats for people may contain a string, or a number. In JSON, the number must be below 2⁵³.
impl<'de, L: Layout> Deserialize<'de> for Id<L> {
    #[inline]
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Format::of::<D::Error>() {
            // The first release wrote bare numbers, and only this call reads both forms.
            Format::SelfDescribingBinary => deserializer.deserialize_any(Either(PhantomData)),
            Format::Xml => deserializer.deserialize_str(Either(PhantomData)),
            _ if deserializer.is_human_readable() => deserializer.deserialize_any(Either(PhantomData)),
            _ => deserializer.deserialize_tuple(1, Either(PhantomData)),
        }
    }
}

impl<L: Layout> Serialize for NodeId<L> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u32(self.get())
    }
}

/// Rejects numbers that don't fit into the layout's field.
impl<'de, L: Layout> Deserialize<'de> for NodeId<L> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let node = if is_buffered::<D>() {
            deserializer.deserialize_any(NodeNumber)?
        } else {
            deserializer.deserialize_u32(NodeNumber)?
        };
        Self::try_from(node).map_err(D::Error::custom)
    }
}

/// Also reads text, which is what serde has buffered for a value in a query string.
struct NodeNumber;

impl Visitor<'_> for NodeNumber {
    type Value = u32;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the number of a node")
    }

    fn visit_u64<E: Error>(self, node: u64) -> Result<u32, E> {
        node.try_into().map_err(|_| E::invalid_value(Unexpected::Unsigned(node), &self))
    }

    fn visit_i64<E: Error>(self, node: i64) -> Result<u32, E> {
        node.try_into().map_err(|_| E::invalid_value(Unexpected::Signed(node), &self))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<u32, E> {
        text.parse().map_err(|_| E::invalid_value(Unexpected::Str(text), &self))
    }
}

struct Either<L>(PhantomData<L>);

impl<'de, L: Layout> Visitor<'de> for Either<L> {
    type Value = Id<L>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an id of {}", L::NAME)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Id<L>, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_u64<E: Error>(self, id: u64) -> Result<Id<L>, E> {
        if id > MAX_SAFE_INTEGER && Format::of::<E>().may_round() {
            return Err(E::custom(format_args!(
                "JavaScript may have rounded the id {id}; send it as a string"
            )));
        }
        Id::from_u64(id).map_err(E::custom)
    }

    fn visit_i64<E: Error>(self, id: i64) -> Result<Id<L>, E> {
        self.visit_u64(Id::<L>::try_from(id).map_err(E::custom)?.as_u64())
    }

    #[inline]
    fn visit_seq<A: SeqAccess<'de>>(self, mut tuple: A) -> Result<Id<L>, A::Error> {
        let id = tuple.next_element()?.ok_or_else(|| A::Error::invalid_length(0, &self))?;
        if tuple.next_element::<u64>()?.is_some() {
            return Err(A::Error::invalid_length(2, &self));
        }
        Id::from_u64(id).map_err(A::Error::custom)
    }
}
