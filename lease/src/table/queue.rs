//! The claims on one name.

use std::collections::{BTreeMap, VecDeque};

/// Up to this length, a scan for an owner costs less than an index.
const SHORT: usize = 8;

/// The slots of a name's claims, in the order in which they are granted. `owner_of` returns the owner of the claim in a slot.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub(super) struct Queue {
    slots: VecDeque<u32>,
    /// The slot of each owner. It isn't stored, and a long queue builds it at its next push.
    #[cfg_attr(feature = "serde", serde(skip))]
    #[expect(clippy::box_collection, reason = "most locks have one claim, and a table may have millions")]
    by_owner: Option<Box<BTreeMap<Box<str>, u32>>>,
}

impl Queue {
    pub(super) fn of(slot: u32) -> Self {
        Self { slots: [slot].into(), by_owner: None }
    }

    pub(super) fn slots(&self) -> &VecDeque<u32> {
        &self.slots
    }

    pub(super) fn find<'a>(&self, owner: &str, owner_of: impl Fn(u32) -> &'a str) -> Option<u32> {
        match &self.by_owner {
            Some(by_owner) => by_owner.get(owner).copied(),
            None => self.slots.iter().copied().find(|slot| owner_of(*slot) == owner),
        }
    }

    pub(super) fn push<'a>(&mut self, slot: u32, owner_of: impl Fn(u32) -> &'a str) {
        self.slots.push_back(slot);
        if let Some(by_owner) = &mut self.by_owner {
            by_owner.insert(owner_of(slot).into(), slot);
        } else if self.slots.len() > SHORT {
            self.by_owner = Some(Box::new(self.slots.iter().map(|it| (owner_of(*it).into(), *it)).collect()));
        }
    }

    /// Takes constant time for the first claim, apart from the index.
    pub(super) fn remove(&mut self, slot: u32, owner: &str) {
        if let Some(position) = self.slots.iter().position(|it| *it == slot) {
            self.slots.remove(position);
        }
        if let Some(by_owner) = &mut self.by_owner {
            by_owner.remove(owner);
        }
    }

    /// Call this when the owner of a claim changes.
    pub(super) fn forget_owners(&mut self) {
        self.by_owner = None;
    }
}

impl PartialEq for Queue {
    fn eq(&self, other: &Self) -> bool {
        self.slots == other.slots
    }
}

impl Eq for Queue {}
