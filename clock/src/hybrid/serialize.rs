//! Serialization of stamps: text in readable formats, the packed number in others.

use core::fmt;
use core::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, Error, Visitor};
use serde::ser::{Serialize, Serializer};

use super::resolution::Resolution;
use super::timestamp::Timestamp;

impl<L: Resolution> Serialize for Timestamp<L> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            serializer.serialize_u64(self.as_u64())
        }
    }
}

/// Readable formats may contain the text, or a packed number below 2^53. JavaScript rounds larger ones.
impl<'de, L: Resolution> Deserialize<'de> for Timestamp<L> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(Either(PhantomData))
        } else {
            u64::deserialize(deserializer).map(Self::from_u64)
        }
    }
}

struct Either<L>(PhantomData<L>);

impl<L: Resolution> Visitor<'_> for Either<L> {
    type Value = Timestamp<L>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a hybrid timestamp")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Timestamp<L>, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_u64<E: Error>(self, packed: u64) -> Result<Timestamp<L>, E> {
        crate::number::check_exact(packed.into())?;
        Ok(Timestamp::from_u64(packed))
    }
}
