//! All versions of all keys, in the order of their revisions. Watches read their events here, so no restart or election can lose one.

use std::sync::Arc;

use synod::CowMap;

use crate::error::{COMPACTED, FUTURE_REVISION, Refusal};
use crate::wire::kv::KeyValue;

/// A revision, and a number that orders the changes within it. No record has the default.
pub(crate) type Position = (i64, u64);

/// One version of a key, or its deletion.
#[derive(Debug)]
pub(crate) struct KeyVersion {
    pub(crate) kv: KeyValue,
    pub(crate) sequence: u64,
    /// The record that this one has replaced. It may have been swept.
    pub(crate) previous: Position,
}

/// A clone takes constant time.
#[derive(Clone)]
pub(crate) struct History {
    /// Invariant: has every change from the revision `swept` on, and each key's version at that revision.
    pub(crate) records: CowMap<Position, Arc<KeyVersion>>,
    pub(crate) revision: i64,
    /// Requests for earlier revisions are refused. As in etcd, it is -1 before the first compaction.
    pub(crate) compacted: i64,
    /// Invariant: at most `compacted`. Running watches can still read the changes between the two.
    pub(crate) swept: i64,
}

impl KeyVersion {
    pub(crate) fn position(&self) -> Position {
        (self.kv.mod_revision, self.sequence)
    }
}

impl Default for History {
    fn default() -> Self {
        Self { records: CowMap::new(), revision: 1, compacted: -1, swept: -1 }
    }
}

impl History {
    /// The revision that a request means: its own, or the current one if it names none.
    pub(crate) fn resolve(&self, revision: i64) -> Result<i64, Refusal> {
        match revision {
            ..=0 => Ok(self.revision),
            _ if revision > self.revision => Err(FUTURE_REVISION),
            _ if revision < self.compacted => Err(COMPACTED),
            _ => Ok(revision),
        }
    }

    /// The changes from this revision on.
    pub(crate) fn since(&self, revision: i64) -> impl Iterator<Item = &KeyVersion> {
        self.from((revision, 0)).map(|record| &**record)
    }

    pub(crate) fn from(&self, position: Position) -> impl Iterator<Item = &Arc<KeyVersion>> {
        self.records.range(position..=(self.revision, u64::MAX)).map(|(_, record)| record)
    }

    /// Whether a revision has the 16 digits that only a restore by release 2078c7b4 gives, while this history is from a later restore.
    pub(crate) fn is_from_lost_cluster(&self, revision: i64) -> bool {
        (10i64.pow(15)..10i64.pow(16)).contains(&revision)
            && (10i64.pow(12)..10i64.pow(14)).contains(&self.compacted)
    }

    /// The key as it was at a revision, given one of its records that is at least as recent.
    pub(crate) fn at<'a>(&'a self, record: &'a KeyVersion, revision: i64) -> Option<&'a KeyValue> {
        if record.kv.mod_revision > revision {
            return self.before(record, revision + 1).map(|it| &it.kv);
        }
        Some(&record.kv).filter(|kv| !kv.is_deletion())
    }

    /// The key's version just before a revision, given one of its records from that revision or a later one.
    pub(crate) fn before(&self, record: &KeyVersion, revision: i64) -> Option<&Arc<KeyVersion>> {
        let mut earlier = self.records.get(&record.previous)?;
        while earlier.kv.mod_revision >= revision {
            earlier = self.records.get(&earlier.previous)?;
        }
        Some(earlier).filter(|it| !it.kv.is_deletion())
    }
}
