//! Which events a watcher wants.

use std::sync::Arc;

use bytes::Bytes;

use super::batch::Change;
use crate::store::history::{History, KeyVersion};
use crate::store::range::KeyRange;
use crate::wire::watch::{Filter, WatchCreateRequest};

/// All that determines a watcher's batch for a revision.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Selection {
    pub(super) key: Bytes,
    pub(super) range_end: Bytes,
    puts: bool,
    deletions: bool,
    prev_kv: bool,
    /// The compacted revision at the watcher's creation. Earlier values are never shown, even if they are still in memory.
    pub(super) floor: i64,
    pub(super) fragment_bytes: usize,
}

impl Selection {
    pub(super) fn new(request: &WatchCreateRequest, fragment_bytes: usize) -> Self {
        Self {
            // An empty key means the smallest one. The keys are copied, so that they don't keep the connection's buffer alive.
            key: Bytes::copy_from_slice(if request.key.is_empty() { &[0] } else { &request.key }),
            range_end: Bytes::copy_from_slice(&request.range_end),
            puts: !request.filters.contains(&(Filter::NoPut as i32)),
            deletions: !request.filters.contains(&(Filter::NoDelete as i32)),
            prev_kv: request.prev_kv,
            floor: 0,
            fragment_bytes: if request.fragment { fragment_bytes } else { usize::MAX },
        }
    }

    pub(super) fn keys(&self) -> KeyRange<'_> {
        KeyRange::new(&self.key, &self.range_end)
    }

    /// Selects the same of this revision, but no longer depends on when the watcher was created.
    pub(super) fn normalized_for(self, revision: i64) -> Self {
        Self { prev_kv: self.prev_kv && revision > self.floor, floor: 0, ..self }
    }

    pub(super) fn change(&self, history: &History, record: &Arc<KeyVersion>) -> Option<Change> {
        let is_wanted = if record.kv.is_deletion() { self.deletions } else { self.puts };
        if !is_wanted || !self.keys().contains(&record.kv.key) {
            return None;
        }
        let revision = record.kv.mod_revision;
        let has_previous = self.prev_kv && revision > self.floor && record.kv.create_revision != revision;
        Some(Change::new(record, has_previous.then(|| history.before(record, revision)).flatten()))
    }
}
