//! Serialization of vector clocks: a sequence of pairs, each with an id and its counter.

use alloc::vec::Vec;
use core::fmt;
use core::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, Error as _, SeqAccess, Visitor};
use serde::ser::{Serialize, Serializer};

use super::VectorClock;
use crate::number::Number;

/// The announced length comes from the sender, so it reserves memory only up to this many entries.
const MOST_RESERVED: usize = 1024;

impl<Id: Serialize> Serialize for VectorClock<Id> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter().map(|(id, counter)| (id, Number(counter))))
    }
}

/// The entries can have any order, as for `TryFrom`.
impl<'de, Id: Ord + Deserialize<'de>> Deserialize<'de> for VectorClock<Id> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Entries(PhantomData))
    }
}

struct Entries<Id>(PhantomData<Id>);

impl<'de, Id: Ord + Deserialize<'de>> Visitor<'de> for Entries<Id> {
    type Value = VectorClock<Id>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a sequence")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut entries: A) -> Result<VectorClock<Id>, A::Error> {
        let len = entries.size_hint().unwrap_or(0).min(MOST_RESERVED);
        let mut clock = VectorClock { ids: Vec::with_capacity(len), counters: Vec::with_capacity(len) };
        let mut is_canonical = true;
        while let Some((id, Number(counter))) = entries.next_element::<(Id, Number<u64>)>()? {
            is_canonical &= counter > 0 && clock.ids.last().is_none_or(|last| *last < id);
            clock.ids.push(id);
            clock.counters.push(counter);
        }
        if is_canonical { Ok(clock) } else { Vec::from(clock).try_into().map_err(A::Error::custom) }
    }
}
