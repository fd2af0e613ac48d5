//! The sequential specification: which keys exist at each revision, and what a write does to them.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_etcd::internal::KeyValue;

use super::journal::{Action, Keys, Write, copy_of};

pub(super) struct Model<'a> {
    /// All changes, in order. A deletion has version zero.
    pub(super) changes: &'a [KeyValue],
    by_key: BTreeMap<&'a Bytes, Vec<&'a KeyValue>>,
}

impl<'a> Model<'a> {
    pub(super) fn new(changes: &'a [KeyValue]) -> Self {
        let mut by_key = BTreeMap::<_, Vec<_>>::new();
        changes.iter().for_each(|kv| by_key.entry(&kv.key).or_default().push(kv));
        Self { changes, by_key }
    }

    pub(super) fn get(&self, key: &Bytes, revision: i64) -> Option<&'a KeyValue> {
        let versions = self.by_key.get(key)?;
        let latest = versions.partition_point(|kv| kv.mod_revision <= revision).checked_sub(1)?;
        versions.get(latest).copied().filter(|kv| kv.version != 0)
    }

    pub(super) fn range(&self, keys: &Keys, revision: i64) -> Vec<&'a KeyValue> {
        self.by_key
            .range::<&Bytes, _>(&keys.0..&keys.1)
            .filter_map(|(key, _)| self.get(key, revision))
            .collect()
    }

    pub(super) fn since(&self, revision: i64) -> impl Iterator<Item = &'a KeyValue> {
        self.changes.iter().skip(self.changes.partition_point(|kv| kv.mod_revision < revision))
    }

    /// The changes that a write makes if it is executed right after this revision.
    pub(super) fn effect(&self, Write { key, action, .. }: &Write, after: i64) -> Vec<KeyValue> {
        let change =
            |key: &Bytes| KeyValue { key: key.clone(), mod_revision: after + 1, ..KeyValue::default() };
        let put = |key: &Bytes, value: &Bytes, lease| {
            let (create_revision, version) =
                self.get(key, after).map_or((after + 1, 1), |old| (old.create_revision, old.version + 1));
            KeyValue { create_revision, version, value: value.clone(), lease, ..change(key) }
        };
        match action {
            Action::Put { value, lease } => vec![put(key, value, *lease)],
            Action::Swap { expected, value }
                if self.get(key, after).map_or(0, |it| it.mod_revision) == *expected =>
            {
                vec![put(key, value, 0), put(&copy_of(key), value, 0)]
            }
            Action::Swap { .. } => Vec::new(),
            Action::Delete => {
                self.range(&Keys::of(key), after).into_iter().map(|kv| change(&kv.key)).collect()
            }
        }
    }
}
