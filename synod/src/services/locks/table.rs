//! What all nodes of a lock service know.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use synod_lease::table::{Claim, Id, MAX_ITEM, Mode, Operation, Refused, Table, Upkeep, check_len};
use synod_service::{App, CowMap, Fence};
use tokio::sync::Notify;

/// How many changed claims are remembered until the leader looks at them.
const MAX_CHANGED: usize = 1 << 16;
/// For how many locks a value can be saved.
const MAX_SAVED: usize = 1 << 20;
/// The lock that stands for a [suspension](super::suspension). No client can claim it, and no list shows it.
pub(super) const RESERVED: &str = "\0synod/suspension";

/// Who has which lock: the application that the nodes of a lock service run. See [`Locks::open`](crate::Locks::open).
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct LockTable {
    pub(super) table: Table,
    pub(super) saved: SavedValues,
    #[serde(skip)]
    pub(super) changes: Changes,
}

/// What clients ask for with [`Operation`]s, the leader with [`Upkeep`], and everybody with a question.
#[derive(Debug, Serialize, Deserialize)]
pub enum LockCommand {
    Do(Operation),
    Maintain(Upkeep),
    /// A question: who has the lock with this name?
    Find(String),
    /// Leaves a value for the next holders.
    Save(Id, u64, Vec<u8>),
    /// A question: what was saved for the lock with this name?
    Saved(String),
}

#[derive(Debug, Serialize, Deserialize)]
pub enum LockReply {
    Done(Result<Claim, Refused>),
    Maintained,
    Found(Vec<LockHolder>),
    Saved(Option<Vec<u8>>),
}

/// Somebody who has a lock.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LockHolder {
    /// Its name; see [`Locks::named`](crate::Locks::named). Empty if the holder has disappeared and the lock stays closed for a while.
    pub name: String,
    /// The owner of its claim, which contains the name.
    pub(super) owner: String,
    /// Its fencing token.
    pub token: u64,
    /// Whether others can have the lock too.
    pub mode: Mode,
    /// What it has attached to the lock.
    pub items: BTreeMap<String, Vec<u8>>,
    pub(super) id: Id,
}

/// The owner is random, so no claim in another cluster matches.
pub(super) fn fence(id: Id, token: u64, owner: &str) -> Fence {
    Fence::from_bytes(postcard::to_stdvec(&(id, token, owner)).unwrap_or_default())
}

impl LockTable {
    /// Whether the claim in a [`fence`] still has its lock.
    pub(crate) fn admits(&self, fence: &[u8]) -> bool {
        self.held_token(fence).is_some()
    }

    /// The token in a [`fence`], if its claim still has the lock.
    pub(super) fn held_token(&self, fence: &[u8]) -> Option<u64> {
        let (id, token, owner) = postcard::from_bytes::<(Id, u64, &str)>(fence).ok()?;
        self.table.get(id).filter(|entry| entry.owner() == owner)?.token().filter(|held| *held == token)
    }
}

impl App for LockTable {
    type Command = LockCommand;
    type Reply = LockReply;

    fn apply(&mut self, command: LockCommand, index: u64) -> LockReply {
        let mut changed = Vec::new();
        match command {
            LockCommand::Do(operation) => {
                let done = self.table.apply(index, &operation, &mut changed);
                // These start the caller's own claim, and nobody else waits for that.
                let is_own = matches!(operation, Operation::Acquire(_) | Operation::Renew(_));
                self.changes.add(changed, !is_own);
                LockReply::Done(done)
            }
            LockCommand::Maintain(upkeep) => {
                self.table.maintain(index, &upkeep, &mut changed);
                self.changes.add(changed, true);
                LockReply::Maintained
            }
            LockCommand::Save(id, number, value) => {
                LockReply::Done(self.saved.save(&self.table, id, number, value))
            }
            question => self.query(question).unwrap_or(LockReply::Maintained),
        }
    }

    fn query(&self, question: LockCommand) -> Option<LockReply> {
        match question {
            LockCommand::Find(name) => Some(LockReply::Found(holders(&self.table, &name))),
            LockCommand::Saved(name) => Some(LockReply::Saved(self.saved.get(&name))),
            LockCommand::Do(_) | LockCommand::Maintain(_) | LockCommand::Save(..) => None,
        }
    }
}

/// What holders have left for the next ones, by the name of the lock.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub(super) struct SavedValues(CowMap<String, Saved>);

/// The value, who saved it, and how many values the same holder had saved before.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Saved {
    by: Id,
    number: u64,
    value: Vec<u8>,
}

impl SavedValues {
    pub(super) fn get(&self, name: &str) -> Option<Vec<u8>> {
        self.0.get(name).map(|saved| saved.value.clone()).filter(|value| !value.is_empty())
    }

    /// The claim that has saved the current value.
    pub(super) fn author(&self, name: &str) -> Option<Id> {
        self.0.get(name).map(|saved| saved.by)
    }

    /// Saves a value, or deletes it if it's empty. Only somebody who has the lock can do this.
    pub(super) fn save(
        &mut self,
        table: &Table,
        by: Id,
        number: u64,
        value: Vec<u8>,
    ) -> Result<Claim, Refused> {
        let entry = table.get(by).filter(|entry| entry.token().is_some()).ok_or(Refused::Ended)?;
        check_len("the saved value", value.len(), MAX_ITEM)?;
        let claim = Claim { id: by, token: entry.token(), term: entry.term() };
        let before = self.0.get(entry.name());
        // A request can arrive late, after the next one.
        if before.is_some_and(|before| before.by == by && before.number > number) {
            return Ok(claim);
        }
        if before.is_none() && self.0.len() >= MAX_SAVED {
            // Deleted values stay until now, so that late requests can't bring back earlier ones.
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

pub(super) fn holders(table: &Table, name: &str) -> Vec<LockHolder> {
    let holder = |(id, entry): (Id, &synod_lease::table::Entry)| {
        let owner = entry.owner();
        Some(LockHolder {
            name: display_name(owner).to_owned(),
            owner: owner.to_owned(),
            token: entry.token()?,
            mode: entry.mode(),
            items: entry.items().map(|(key, value)| (key.to_owned(), value.to_vec())).collect(),
            id,
        })
    };
    table.claims(name).filter_map(holder).collect()
}

/// An owner without its random suffix.
pub(super) fn display_name(owner: &str) -> &str {
    owner.rsplit_once('#').map_or(owner, |(name, _)| name)
}

/// The claims whose time has started since the leader looked at them. All copies of a table share this.
#[derive(Clone, Default, Debug)]
pub(super) struct Changes(Arc<Shared>);

#[derive(Default, Debug)]
struct Shared {
    /// `None` if there were too many, or if nobody has ever asked.
    slots: Mutex<Option<Vec<u32>>>,
    passed_on: Notify,
}

impl Changes {
    fn add(&self, mut changed: Vec<u32>, passed_on: bool) {
        if changed.is_empty() {
            return;
        }
        let mut slots = self.0.slots.lock().unwrap_or_else(PoisonError::into_inner);
        slots.take_if(|slots| slots.len() >= MAX_CHANGED);
        if let Some(slots) = &mut *slots {
            slots.append(&mut changed);
            if passed_on {
                self.0.passed_on.notify_one();
            }
        }
    }

    /// Returns them, and remembers the next ones. `None` if some are missing.
    pub(super) fn take(&self) -> Option<Vec<u32>> {
        self.0.slots.lock().unwrap_or_else(PoisonError::into_inner).replace(Vec::new())
    }

    /// Waits until a lock has passed to somebody who waited for it.
    pub(super) async fn passed_on(&self) {
        self.0.passed_on.notified().await;
    }
}
