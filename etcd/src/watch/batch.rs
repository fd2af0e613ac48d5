//! Events on their way to a client. They refer to the history's records, and are encoded only as the client reads them.

use std::ops::Range;
use std::sync::Arc;

use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, int32, key_len, message};
use tokio::runtime::Handle;

use crate::store::history::KeyVersion;
use crate::wire::watch::{Event, EventType, WatchResponse};

// The numbers of the field `events` in a `WatchResponse`, and of the fields of an `Event`.
const EVENTS: u32 = 11;
const KIND: u32 = 1;
const KV: u32 = 2;
const PREV_KV: u32 = 3;

/// Freeing more events than this takes too long for a task.
const MAX_FREED_EVENTS: usize = 1 << 15;

/// A response of a watch stream.
pub(crate) struct Update {
    /// All fields but the events.
    pub(crate) head: WatchResponse,
    pub(crate) events: Events,
}

/// The events of one response.
#[derive(Clone, Default)]
pub(crate) struct Events {
    batch: Option<Arc<Batch>>,
    unread: Range<usize>,
    /// The length of all of them as a field in protobuf.
    pub(crate) bytes: usize,
}

/// A watcher's events of some whole revisions, divided into the fragments that it has asked for.
pub(super) struct Batch {
    changes: Vec<Change>,
    /// The changes of each fragment, which has at least one, and their encoded length.
    fragments: Vec<(Range<usize>, usize)>,
}

pub(super) struct Change {
    record: Arc<KeyVersion>,
    previous: Option<Arc<KeyVersion>>,
    /// The encoded length of its `Event`.
    length: usize,
}

impl From<WatchResponse> for Update {
    fn from(head: WatchResponse) -> Self {
        Self { head, events: Events::default() }
    }
}

impl Events {
    pub(crate) fn remaining(&self) -> usize {
        self.unread.len()
    }

    /// The revision with which the next fragment begins, if there is one.
    pub(super) fn continued_at(&self) -> Option<i64> {
        Some(self.batch.as_ref()?.changes.get(self.unread.end)?.record.kv.mod_revision)
    }

    /// Adds the next event in protobuf, and returns whether there was one.
    pub(crate) fn encode_next(&mut self, buffer: &mut Vec<u8>) -> bool {
        self.read_next(|it| it.encode(buffer)).is_some()
    }

    fn read_next<R>(&mut self, read: impl FnOnce(&Change) -> R) -> Option<R> {
        let result = self.batch.as_ref()?.changes.get(self.unread.next()?).map(read);
        if self.unread.is_empty() {
            self.batch = None;
        }
        result
    }
}

impl Iterator for Events {
    type Item = Event;

    fn next(&mut self) -> Option<Event> {
        self.read_next(Change::event)
    }
}

impl Batch {
    /// Only a fragment with a single event exceeds `fragment_bytes`.
    pub(super) fn new(changes: Vec<Change>, fragment_bytes: usize) -> Arc<Self> {
        let mut fragments: Vec<(Range<usize>, usize)> = Vec::new();
        for (at, change) in changes.iter().enumerate() {
            match fragments.last_mut() {
                Some((range, bytes)) if bytes.saturating_add(change.bytes()) <= fragment_bytes => {
                    range.end += 1;
                    *bytes = bytes.saturating_add(change.bytes());
                }
                _ => fragments.push((at..at + 1, change.bytes())),
            }
        }
        Arc::new(Self { changes, fragments })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    pub(super) fn fragments(self: &Arc<Self>) -> impl Iterator<Item = Events> {
        let events = |(unread, bytes)| Events { batch: Some(Arc::clone(self)), unread, bytes };
        self.fragments.iter().cloned().map(events)
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        if self.changes.len() <= MAX_FREED_EVENTS {
            return;
        }
        if let Ok(runtime) = Handle::try_current() {
            let changes = std::mem::take(&mut self.changes);
            runtime.spawn_blocking(move || drop(changes));
        }
    }
}

impl Change {
    pub(super) fn new(record: &Arc<KeyVersion>, previous: Option<&Arc<KeyVersion>>) -> Self {
        let kind =
            if record.kv.is_deletion() { int32::encoded_len(KIND, &(EventType::Delete as i32)) } else { 0 };
        let prev_kv = previous.map_or(0, |it| message::encoded_len(PREV_KV, &it.kv));
        let length = kind + message::encoded_len(KV, &record.kv) + prev_kv;
        Self { record: Arc::clone(record), previous: previous.cloned(), length }
    }

    /// How much `encode` adds.
    pub(super) fn bytes(&self) -> usize {
        key_len(EVENTS) + encoded_len_varint(self.length as u64) + self.length
    }

    /// Adds an element of the field `events`, without the cost of building an `Event`.
    fn encode(&self, buffer: &mut Vec<u8>) {
        encode_key(EVENTS, WireType::LengthDelimited, buffer);
        encode_varint(self.length as u64, buffer);
        if self.record.kv.is_deletion() {
            int32::encode(KIND, &(EventType::Delete as i32), buffer);
        }
        message::encode(KV, &self.record.kv, buffer);
        if let Some(previous) = &self.previous {
            message::encode(PREV_KV, &previous.kv, buffer);
        }
    }

    fn event(&self) -> Event {
        let kind = if self.record.kv.is_deletion() { EventType::Delete } else { EventType::Put };
        let prev_kv = self.previous.as_ref().map(|it| it.kv.clone());
        Event { kind: kind as i32, kv: Some(self.record.kv.clone()), prev_kv }
    }
}
