//! What a node really runs, as opposed to what the catalog assigns to it.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use synod_service::CowMap;

use crate::base::message::catalog_change::{Key, MemberId};
use crate::base::message::health::{DEFAULT_GROUP, NodeHealth};

/// The replicas that one node runs, and their states. It travels in CBOR, so later versions can add fields.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Inventory {
    /// Changes whenever any other field does, and never repeats.
    pub(crate) version: u64,
    /// The ids that the node had before a repair.
    pub(crate) former: Vec<u64>,
    /// The id of its shared log, if it hosts groups.
    pub(crate) host: Option<u64>,
    /// A replica that is missing here hasn't started yet.
    pub(crate) replicas: CowMap<Key, Item>,
    /// The groups whose replica runs and votes, but can't apply its next command.
    pub(crate) stalled: BTreeSet<u64>,
    /// Whether the node's replica of the default group is stalled.
    pub(crate) is_default_stalled: bool,
}

/// One replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Item {
    Running(Membership),
    /// It has stopped for a fault in the program. Its data is intact.
    Failed,
    Damaged,
}

/// What a running replica knows about its group.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub(crate) struct Membership {
    /// The index of the log entry with the replica's latest configuration.
    pub(crate) index: u64,
    /// Each of these sets needs a majority. There are several in a joint configuration, and while the latest one may still be rolled back.
    pub(crate) voters: Vec<Vec<MemberId>>,
    /// A number that grows while the replica catches up as a learner.
    pub(crate) progress: u64,
}

/// This node's inventory.
pub(crate) struct LocalInventory(Mutex<Inventory>);

impl LocalInventory {
    pub(super) fn new(incarnation: u64, former: Vec<u64>) -> Self {
        Self(Mutex::new(Inventory { version: incarnation << 40, former, ..Inventory::default() }))
    }

    pub(crate) fn get(&self) -> Inventory {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_host(&self, host: u64) {
        self.change(|it| it.host = Some(host));
    }

    pub(crate) fn set(&self, key: Key, item: Option<Item>) {
        self.change(|it| match item {
            Some(item) => drop(it.replicas.insert(key, item)),
            None => drop(it.replicas.remove(&key)),
        });
    }

    /// The inventory with the stalled replicas from this health.
    pub(super) fn with_health(&self, health: NodeHealth) -> Inventory {
        let (known, mut stalled) = (self.get(), health.stalled);
        let is_default_stalled = stalled.remove(&DEFAULT_GROUP);
        if (known.is_default_stalled, &known.stalled) != (is_default_stalled, &stalled) {
            self.change(|it| (it.is_default_stalled, it.stalled) = (is_default_stalled, stalled));
        }
        self.get()
    }

    /// Updates the membership of a running replica. Does nothing if the replica has been told to stop.
    pub(crate) fn update(&self, key: Key, membership: Membership) {
        self.change(|it| {
            if let Some(Item::Running(known)) = it.replicas.get_mut(&key) {
                *known = membership;
            }
        });
    }

    fn change(&self, change: impl FnOnce(&mut Inventory)) {
        let mut inventory = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        inventory.version = inventory.version.wrapping_add(1);
        change(&mut inventory);
    }
}
