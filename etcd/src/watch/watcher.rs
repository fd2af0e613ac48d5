//! One watcher, and how far it has got.

use std::sync::Arc;

use super::batch::Batch;
use super::index::Index;
use super::selection::Selection;
use crate::store::history::History;
use crate::wire::watch::WatchCreateRequest;

/// A batch ends with the first revision that exceeds one of these. A revision that exceeds one by itself, before its last record, is *large*.
pub(super) const BATCH_BYTES: usize = 256 << 10;
const BATCH_RECORDS: usize = 8192;

pub(super) struct Watcher {
    pub(super) selection: Selection,
    pub(super) start_revision: i64,
    /// The watcher has got all its events before this revision.
    pub(super) next: i64,
    pub(super) progress_notify: bool,
    /// Whether it has had no event since the last periodic progress notification was due.
    pub(super) is_quiet: bool,
}

pub(super) enum Read {
    /// It may be empty.
    Batch(Arc<Batch>),
    /// The watcher has moved past this large revision, which the caller must read.
    Large(i64),
    /// Some events are lost to a compaction.
    Compacted,
}

/// How far a read has got.
#[derive(Clone, Copy, Default)]
struct Cost {
    bytes: usize,
    records: usize,
}

impl Watcher {
    pub(super) fn new(request: &WatchCreateRequest, fragment_bytes: usize) -> Self {
        let selection = Selection::new(request, fragment_bytes);
        let &WatchCreateRequest { start_revision, progress_notify, .. } = request;
        Self { selection, start_revision, next: start_revision, progress_notify, is_quiet: true }
    }

    /// Reads the next events with a bounded effort.
    pub(super) fn read(&mut self, history: &History, index: &Index) -> Read {
        if self.next < history.swept.max(self.selection.floor) {
            return Read::Compacted;
        }
        let (mut changes, mut cost, mut visited) = (Vec::new(), Cost::default(), 0);
        let (mut revision, mut changes_before, mut cost_before) = (self.next, 0, cost);
        let is_complete = index.walk(history, (self.next, self.selection.keys()), |record, effort| {
            visited += 1;
            cost.records = effort.max(visited);
            if revision < record.kv.mod_revision {
                (revision, changes_before, cost_before) = (record.kv.mod_revision, changes.len(), cost);
                if cost.fills_batch_since(Cost::default()) {
                    return false;
                }
            } else if cost.fills_batch_since(cost_before) {
                return false;
            }
            changes.extend(self.selection.change(history, record).inspect(|it| cost.bytes += it.bytes()));
            true
        });
        if is_complete {
            self.next = self.next.max(history.revision + 1);
        } else if changes_before == 0 && cost.fills_batch_since(cost_before) {
            self.next = revision + 1;
            return Read::Large(revision);
        } else {
            changes.truncate(changes_before);
            self.next = revision;
        }
        Read::Batch(Batch::new(changes, self.selection.fragment_bytes))
    }
}

impl Cost {
    fn fills_batch_since(self, start: Self) -> bool {
        self.bytes - start.bytes >= BATCH_BYTES || self.records - start.records >= BATCH_RECORDS
    }
}
