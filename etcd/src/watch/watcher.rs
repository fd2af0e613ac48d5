//! One watcher: which events it wants, and how far it has got.

use bytes::Bytes;
use prost::Message as _;

use super::index::Index;
use crate::store::history::{History, KeyVersion};
use crate::store::range::KeyRange;
use crate::wire::watch::{Event, EventType, Filter, WatchCreateRequest};

/// A response ends with the first revision that exceeds one of these. A revision is never split, except into fragments.
pub(super) const BATCH_BYTES: usize = 256 << 10;
const BATCH_RECORDS: usize = 8192;

pub(super) struct Watcher {
    pub(super) request: WatchCreateRequest,
    /// The watcher has got all its events before this revision.
    pub(super) next: i64,
    /// The compacted revision at its creation. Earlier values are never shown, even if they are still in memory.
    pub(super) floor: i64,
    /// Whether it has had no event since the last periodic progress notification was due.
    pub(super) is_quiet: bool,
}

impl Watcher {
    pub(super) fn new(mut request: WatchCreateRequest) -> Self {
        // An empty key means the smallest one. The keys are copied, so that they don't keep the connection's buffer alive.
        request.key = Bytes::copy_from_slice(if request.key.is_empty() { &[0] } else { &request.key });
        request.range_end = Bytes::copy_from_slice(&request.range_end);
        Self { next: request.start_revision, floor: 0, is_quiet: true, request }
    }

    pub(super) fn keys(&self) -> KeyRange<'_> {
        KeyRange::new(&self.request.key, &self.request.range_end)
    }

    /// The next events, which may be none. `None` if some are lost to a compaction.
    pub(super) fn read(&mut self, history: &History, index: &Index) -> Option<Vec<Event>> {
        if self.next < history.swept.max(self.floor) {
            return None;
        }
        let (mut events, mut bytes, mut revision) = (Vec::new(), 0, self.next);
        let is_complete = index.walk(history, (self.next, self.keys()), |record, effort| {
            let is_next_revision = std::mem::replace(&mut revision, record.kv.mod_revision) < revision;
            if is_next_revision && (bytes >= BATCH_BYTES || effort >= BATCH_RECORDS) {
                return false;
            }
            if let Some(event) = self.event(history, record) {
                bytes += event.encoded_len();
                events.push(event);
            }
            true
        });
        self.next = if is_complete { self.next.max(history.revision + 1) } else { revision };
        Some(events)
    }

    fn event(&self, history: &History, record: &KeyVersion) -> Option<Event> {
        let (kind, filter) = match record.kv.is_deletion() {
            true => (EventType::Delete, Filter::NoDelete),
            false => (EventType::Put, Filter::NoPut),
        };
        if !self.keys().contains(&record.kv.key) || self.request.filters.contains(&(filter as i32)) {
            return None;
        }
        let revision = record.kv.mod_revision;
        let has_previous =
            self.request.prev_kv && revision > self.floor && record.kv.create_revision != revision;
        let prev_kv = has_previous.then(|| history.at(record, revision - 1)).flatten().cloned();
        Some(Event { kind: kind as i32, kv: Some(record.kv.clone()), prev_kv })
    }
}
