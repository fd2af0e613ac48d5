//! The values that holders leave for their successors.

use serde::{Deserialize, Serialize};
use synod_lease::table::{Claim, Id, MAX_ITEM, Refused, Table, check_len};
use synod_transport::cow_map::CowMap;

/// For how many locks a value can be saved.
const MAX_SAVED: usize = 1 << 20;

/// What holders have left for the next ones, by the name of the lock.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct SavedValues(CowMap<String, Saved>);

/// A saved value, with the claim that saved it and the number of values that the same claim had saved before.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Saved {
    by: Id,
    number: u64,
    value: Vec<u8>,
}

impl SavedValues {
    /// The value that was saved for a lock.
    pub fn get(&self, name: &str) -> Option<Vec<u8>> {
        self.0.get(name).map(|saved| saved.value.clone()).filter(|value| !value.is_empty())
    }

    /// The claim that has saved the current value.
    pub fn author(&self, name: &str) -> Option<Id> {
        self.0.get(name).map(|saved| saved.by)
    }

    #[cfg(feature = "store")]
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.as_str())
    }

    #[cfg(feature = "store")]
    pub(crate) fn filter(&self, keeps: impl Fn(&str) -> bool) -> Self {
        let mut kept = Self::default();
        for (name, saved) in self.0.iter().filter(|(name, _)| keeps(name)) {
            kept.0.insert(name.clone(), saved.clone());
        }
        kept
    }

    /// Drops the deleted values that no late request can bring back, because their author has lost the lock.
    #[cfg(feature = "store")]
    pub(crate) fn forget_deleted(&mut self, table: &Table) {
        let deleted =
            self.0.iter().filter(|(_, saved)| saved.value.is_empty() && table.get(saved.by).is_none());
        for name in deleted.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.0.remove(&name);
        }
    }

    /// Saves a value, or deletes it if it's empty. Only somebody who has the lock can do this.
    pub fn save(&mut self, table: &Table, by: Id, number: u64, value: Vec<u8>) -> Result<Claim, Refused> {
        let entry = table.get(by).filter(|entry| entry.token().is_some()).ok_or(Refused::Ended)?;
        check_len("the saved value", value.len(), MAX_ITEM)?;
        let claim = Claim { id: by, token: entry.token(), ttl: entry.ttl() };
        let before = self.0.get(entry.name());
        // A request can arrive late, after the next one.
        if before.is_some_and(|before| before.by == by && before.number > number) {
            return Ok(claim);
        }
        if before.is_none() && self.0.len() >= MAX_SAVED {
            // Purge deleted values only when the map is full. Until then, they keep late requests from bringing back earlier values.
            let deleted = self.0.iter().filter(|(_, saved)| saved.value.is_empty());
            for name in deleted.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
                self.0.remove(&name);
            }
            check_len("the number of saved values", self.0.len() + 1, MAX_SAVED)?;
        }
        self.0.insert(entry.name().to_owned(), Saved { by, number, value });
        Ok(claim)
    }
}
