//! A vector whose elements keep their position.

use super::chunks::Chunks;

/// Elements by slot. The same operations lead to the same slots, so all copies of a table agree on them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(try_from = "Saved<T>"))]
#[cfg_attr(feature = "serde", serde(bound(deserialize = "T: serde::Deserialize<'de> + Clone")))]
pub(super) struct Slots<T> {
    elements: Chunks<Option<T>>,
    /// Invariant: the positions of all empty elements.
    free: Chunks<u32>,
}

/// What a snapshot contains, perhaps damaged.
#[cfg(feature = "serde")]
#[derive(serde::Deserialize)]
#[serde(bound = "T: serde::Deserialize<'de> + Clone")]
struct Saved<T> {
    elements: Chunks<Option<T>>,
    free: Chunks<u32>,
}

#[cfg(feature = "serde")]
impl<T> TryFrom<Saved<T>> for Slots<T> {
    type Error = &'static str;

    fn try_from(saved: Saved<T>) -> Result<Self, Self::Error> {
        let mut free: Vec<u32> = saved.free.iter().copied().collect();
        free.sort_unstable();
        let empty = (0..).zip(saved.elements.iter()).filter(|(_, element)| element.is_none());
        if empty.map(|(slot, _)| slot).eq(free) {
            Ok(Self { elements: saved.elements, free: saved.free })
        } else {
            Err("the free slots are wrong")
        }
    }
}

impl<T> Default for Slots<T> {
    fn default() -> Self {
        Self { elements: Chunks::default(), free: Chunks::default() }
    }
}

impl<T: Clone> Slots<T> {
    pub(super) fn get(&self, slot: u32) -> Option<&T> {
        self.elements.get(slot as usize)?.as_ref()
    }

    pub(super) fn get_mut(&mut self, slot: u32) -> Option<&mut T> {
        self.elements.get_mut(slot as usize)?.as_mut()
    }

    /// Where [`insert`](Self::insert) puts the next element.
    pub(super) fn next_slot(&self) -> u32 {
        self.free.last().copied().unwrap_or(self.end())
    }

    pub(super) fn insert(&mut self, element: T) {
        let reused = self.free.pop().and_then(|slot| self.elements.get_mut(slot as usize));
        match reused {
            Some(place) => *place = Some(element),
            None => self.elements.push(Some(element)),
        }
    }

    pub(super) fn remove(&mut self, slot: u32) -> Option<T> {
        let element = self.elements.get_mut(slot as usize)?.take()?;
        self.free.push(slot);
        Some(element)
    }

    /// Drops the empty elements at the end.
    pub(super) fn shrink(&mut self) {
        let before = self.end();
        while self.elements.last().is_some_and(Option::is_none) {
            self.elements.pop();
        }
        let end = self.end();
        if end < before {
            for slot in core::mem::take(&mut self.free).iter().filter(|slot| **slot < end) {
                self.free.push(*slot);
            }
        }
    }

    /// The number of elements.
    pub(super) fn len(&self) -> usize {
        self.elements.len() - self.free.len()
    }

    /// One more than the last slot.
    pub(super) fn end(&self) -> u32 {
        u32::try_from(self.elements.len()).unwrap_or(u32::MAX)
    }
}
