//! A vector that is cheap to clone, so that a snapshot doesn't pause a large table.

use core::fmt;
use std::sync::Arc;

const CHUNK: usize = 128;

/// A vector in copy-on-write chunks. A clone copies one pointer per chunk, and growing moves no element.
#[derive(Clone, Default)]
pub(super) struct Chunks<T> {
    /// Elements from `len` on are padding.
    chunks: Vec<Arc<[T; CHUNK]>>,
    len: usize,
}

impl<T> Chunks<T> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, at: usize) -> Option<&T> {
        self.chunks.get(at / CHUNK).filter(|_| at < self.len)?.get(at % CHUNK)
    }

    pub(super) fn last(&self) -> Option<&T> {
        self.get(self.len.checked_sub(1)?)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks.iter().flat_map(|chunk| chunk.iter()).take(self.len)
    }
}

impl<T: Clone + Default> Chunks<T> {
    pub(super) fn get_mut(&mut self, at: usize) -> Option<&mut T> {
        Arc::make_mut(self.chunks.get_mut(at / CHUNK).filter(|_| at < self.len)?).get_mut(at % CHUNK)
    }

    pub(super) fn push(&mut self, element: T) {
        if self.len == self.chunks.len() * CHUNK {
            self.chunks.push(Arc::new(core::array::from_fn(|_| T::default())));
        }
        self.len += 1;
        if let Some(place) = self.get_mut(self.len - 1) {
            *place = element;
        }
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let element = core::mem::take(self.get_mut(self.len.checked_sub(1)?)?);
        self.len -= 1;
        Some(element)
    }
}

impl<T: fmt::Debug> fmt::Debug for Chunks<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<T: PartialEq> PartialEq for Chunks<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T: Eq> Eq for Chunks<T> {}

/// Like a `Vec`.
#[cfg(feature = "serde")]
impl<T: serde::Serialize> serde::Serialize for Chunks<T> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeSeq as _;

        let mut list = serializer.serialize_seq(Some(self.len))?;
        self.iter().try_for_each(|element| list.serialize_element(element))?;
        list.end()
    }
}

#[cfg(feature = "serde")]
impl<'de, T: serde::Deserialize<'de> + Clone + Default> serde::Deserialize<'de> for Chunks<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor<T>(Chunks<T>);

        impl<'de, T: serde::Deserialize<'de> + Clone + Default> serde::de::Visitor<'de> for Visitor<T> {
            type Value = Chunks<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a sequence")
            }

            fn visit_seq<A: serde::de::SeqAccess<'de>>(mut self, mut list: A) -> Result<Chunks<T>, A::Error> {
                while let Some(element) = list.next_element()? {
                    self.0.push(element);
                }
                Ok(self.0)
            }
        }

        deserializer.deserialize_seq(Visitor(Self::default()))
    }
}
