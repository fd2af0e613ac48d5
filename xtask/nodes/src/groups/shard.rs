//! The application of each group: a ledger that also records what it applies. A deleted group can't be read, so that record is its final content.

use std::cell::RefCell;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use synod_service::{App, Queries};

use crate::ledger::{Content, Length};

pub(super) const KIND: &str = "shard";

thread_local! {
    /// By group. A run has one thread, and a field wouldn't survive the restore of a snapshot.
    static APPLIED: RefCell<BTreeMap<u64, Result<Vec<u64>, String>>> = const { RefCell::new(BTreeMap::new()) };
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Shard(Vec<u64>);

impl App for Shard {
    /// The id of the group that it is meant for, and a number that no other command to that group has.
    type Command = (u64, u64);
    /// The new length.
    type Reply = usize;

    fn apply(&mut self, (group, write): (u64, u64), _index: u64) -> usize {
        self.0.push(write);
        APPLIED.with_borrow_mut(|all| {
            let applied = all.entry(group).or_insert(Ok(Vec::new()));
            let Ok(longest) = applied else { return };
            if longest.len() + 1 == self.0.len() {
                longest.push(write);
            }
            if !longest.starts_with(&self.0) {
                *applied = Err(format!("one replica has {:?}, and another {longest:?}", self.0));
            }
        });
        self.0.len()
    }

    fn queries(queries: &mut Queries<Self>) {
        queries.add::<Length>().add::<Content>();
    }
}

impl AsRef<[u64]> for Shard {
    fn as_ref(&self) -> &[u64] {
        &self.0
    }
}

/// The longest content that any replica of a group has had. It is an error if they disagree, or if the group didn't begin empty.
pub(super) fn applied(group: u64) -> anyhow::Result<Vec<u64>> {
    APPLIED.with_borrow(|all| all.get(&group).cloned().unwrap_or(Ok(Vec::new()))).map_err(anyhow::Error::msg)
}

/// Lets a group continue from an earlier content.
pub(super) fn rewind(group: u64, content: Vec<u64>) {
    APPLIED.with_borrow_mut(|all| all.insert(group, Ok(content)));
}

/// Begins a run.
pub(super) fn forget() {
    APPLIED.with_borrow_mut(BTreeMap::clear);
}
