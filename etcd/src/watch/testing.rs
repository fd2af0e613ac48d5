//! Histories and events for unit tests.

use std::sync::Arc;

use super::batch::{Batch, Change, Events};
use crate::store::history::{History, KeyVersion};
use crate::wire::kv::KeyValue;

/// Revision 2 deletes this many keys.
pub(super) fn deletion(keys: u64) -> History {
    let mut history = History { revision: 2, ..History::default() };
    for sequence in 1..=keys {
        let kv = KeyValue { key: format!("{sequence:05}").into(), mod_revision: 2, ..KeyValue::default() };
        history.records.insert((2, sequence), Arc::new(KeyVersion { kv, sequence, previous: (0, 0) }));
    }
    history
}

pub(crate) fn events(count: u64) -> Events {
    let changes = deletion(count).from((0, 0)).map(|it| Change::new(it, None)).collect();
    Batch::new(changes, usize::MAX).fragments().next().unwrap_or_default()
}
