//! Which key or subkey a client tries first for a lock. That is only a hint, which the store corrects.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Semaphore;

use super::contents::{key_of, subkey_of};
use super::interface::{LockStore, Subkeys};
use super::shard::Shard;
use crate::error::LockError;

/// Once a key has this many subkeys in memory, those without claims are forgotten.
const KEPT_SUBKEYS: usize = 8;
/// How many acquisitions, items and saved values are under way in all subkeys. More would delay the renewals on the same connection.
const MAX_ADDITIONS: usize = 1024;

pub(super) struct Routes {
    store: Arc<dyn LockStore>,
    keys: Mutex<BTreeMap<u8, Key>>,
    admission: Arc<Semaphore>,
}

struct Key {
    shard: Arc<Shard>,
    split: Option<Split>,
}

struct Split {
    store: Arc<dyn Subkeys>,
    shards: BTreeMap<u8, Arc<Shard>>,
}

impl Routes {
    pub(super) fn new(store: Arc<dyn LockStore>) -> Self {
        Self { store, keys: Mutex::default(), admission: Arc::new(Semaphore::new(MAX_ADDITIONS)) }
    }

    pub(super) fn shard(&self, name: &str) -> Arc<Shard> {
        let (key, subkey, mut keys) = (key_of(name), subkey_of(name), self.lock());
        let new = || Key { shard: Arc::new(Shard::new(key, Arc::clone(&self.store))), split: None };
        let Key { shard, split } = keys.entry(key).or_insert_with(new);
        let Some(Split { store, shards }) = split else { return Arc::clone(shard) };
        if shards.len() >= KEPT_SUBKEYS && !shards.contains_key(&subkey) {
            let idle = shards.extract_if(.., |_, it| Arc::strong_count(it) == 1 && !it.has_claims());
            idle.for_each(|(_, it)| shard.absorb(&it));
        }
        let new = || Arc::new(shard.for_subkey(subkey, store.clone(), Arc::clone(&self.admission)));
        Arc::clone(shards.entry(subkey).or_insert_with(new))
    }

    /// Notes that a lock has moved away from this shard.
    pub(super) fn moved(&self, name: &str, from: &Arc<Shard>) -> Result<(), LockError> {
        let (key, mut keys) = (key_of(name), self.lock());
        match keys.get_mut(&key) {
            Some(Key { shard, split }) if !Arc::ptr_eq(shard, from) => {
                split.take().iter().flat_map(|it| it.shards.values()).for_each(|it| shard.absorb(it));
            }
            Some(Key { split: split @ None, .. }) => {
                *split = Some(Split { store: self.subkeys(key)?, shards: BTreeMap::new() });
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn subkeys(&self, key: u8) -> Result<Arc<dyn Subkeys>, LockError> {
        self.store.subkeys(key).ok_or_else(|| {
            LockError::Unusable(format!(
                "key {key} is split, so this store must forward `LockStore::subkeys`"
            ))
        })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u8, Key>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
