//! Serialization of stamps: text in readable formats, the packed number in others.

use core::fmt;
use core::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Unexpected, Visitor};
use serde::ser::{Serialize, Serializer};

use super::resolution::Resolution;
use super::timestamp::Timestamp;

impl<L: Resolution> Serialize for Timestamp<L> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.serialize_str(self.text().as_str())
        } else {
            crate::number::serialize(&self.as_u64(), serializer)
        }
    }
}

/// Readable formats may contain the text, or a packed number. In JSON, the number must be below 2^53, because JavaScript rounds larger ones.
impl<'de, L: Resolution> Deserialize<'de> for Timestamp<L> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        crate::number::visit(deserializer, Either(PhantomData))
    }
}

struct Either<L>(PhantomData<L>);

impl<'de, L: Resolution> Visitor<'de> for Either<L> {
    type Value = Timestamp<L>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a hybrid timestamp")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, tuple: A) -> Result<Timestamp<L>, A::Error> {
        crate::number::only_element(tuple).map(Timestamp::from_u64)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Timestamp<L>, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_i64<E: Error>(self, packed: i64) -> Result<Timestamp<L>, E> {
        let unsigned = packed.try_into().map_err(|_| E::invalid_value(Unexpected::Signed(packed), &self))?;
        self.visit_u64(unsigned)
    }

    fn visit_u64<E: Error>(self, packed: u64) -> Result<Timestamp<L>, E> {
        crate::number::check_exact(packed.into())?;
        Ok(Timestamp::from_u64(packed))
    }
}
