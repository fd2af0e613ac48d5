//! The application of `torture` and `deploy`: a key-value store that numbers its commands.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};
use synod::{App, Queries, Query};

/// How many commands this process has executed. The others have come in a snapshot.
pub(crate) static EXECUTED: AtomicU64 = AtomicU64::new(0);

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Store {
    pub(crate) values: BTreeMap<String, String>,
    /// The number of the last command.
    pub(crate) sequence: u64,
    /// The highest fencing token so far.
    token: u64,
    /// Only grows, so that both lost and repeated writes show.
    ledger: Vec<u64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    Put {
        key: String,
        value: String,
    },
    CompareAndSet {
        key: String,
        expect: Option<String>,
        new: String,
    },
    Delete {
        key: String,
    },
    /// A write by the holder of a lock.
    Guarded {
        token: u64,
    },
    Nothing,
    Append(u64),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Reply {
    /// The number of this command.
    pub(crate) sequence: u64,
    /// False if a compare-and-set has found another value.
    pub(crate) is_done: bool,
    /// The highest fencing token so far.
    pub(crate) token: u64,
}

impl Command {
    /// The value that it tries to write.
    pub(crate) fn value(&self) -> Option<&str> {
        match self {
            Self::Put { value, .. } | Self::CompareAndSet { new: value, .. } => Some(value),
            Self::Delete { .. } | Self::Guarded { .. } | Self::Nothing | Self::Append(_) => None,
        }
    }
}

impl App for Store {
    type Command = Command;
    type Reply = Reply;

    fn apply(&mut self, command: Command, _index: u64) -> Reply {
        EXECUTED.fetch_add(1, Ordering::Relaxed);
        self.sequence += 1;
        let mut is_done = true;
        match command {
            Command::Put { key, value } => drop(self.values.insert(key, value)),
            Command::CompareAndSet { key, expect, new } => {
                is_done = self.values.get(&key) == expect.as_ref();
                if is_done {
                    self.values.insert(key, new);
                }
            }
            Command::Delete { key } => drop(self.values.remove(&key)),
            Command::Guarded { token } => self.token = self.token.max(token),
            Command::Nothing => {}
            Command::Append(number) => self.ledger.push(number),
        }
        Reply { sequence: self.sequence, is_done, token: self.token }
    }

    fn queries(queries: &mut Queries<Self>) {
        queries.add::<Get>();
        queries.add::<GetAll>();
        queries.add::<Sequence>();
        queries.add::<Ledger>();
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Get(pub(crate) String);

impl Query<Store> for Get {
    const NAME: &str = "get";
    type Reply = Option<String>;

    fn run(self, store: &Store) -> Option<String> {
        store.values.get(&self.0).cloned()
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct GetAll(pub(crate) Vec<String>);

impl Query<Store> for GetAll {
    const NAME: &str = "get-all";
    type Reply = Vec<Option<String>>;

    fn run(self, store: &Store) -> Self::Reply {
        self.0.iter().map(|key| store.values.get(key).cloned()).collect()
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Sequence;

impl Query<Store> for Sequence {
    const NAME: &str = "sequence";
    type Reply = u64;

    fn run(self, store: &Store) -> u64 {
        store.sequence
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Ledger;

impl Query<Store> for Ledger {
    const NAME: &str = "ledger";
    type Reply = Vec<u64>;

    fn run(self, store: &Store) -> Vec<u64> {
        store.ledger.clone()
    }
}
