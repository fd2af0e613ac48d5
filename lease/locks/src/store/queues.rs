//! What the waiters of one process share about one key. Otherwise each of them would read and decode the whole queue.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_lease::cas::StoredClaims;
use synod_lease::table::Id;
use tokio::time::Instant;

use crate::grants::POLL;

/// How often the first waiter reads a key whose locks are changing hands.
const QUICK_POLL: Duration = Duration::from_millis(5);

pub(super) struct Queues {
    /// For each waiting claim, how many wait before it.
    places: BTreeMap<Id, u32>,
    read_at: Instant,
    changed_at: Instant,
}

impl Queues {
    /// Replaces the previous queues with those of a record that was just read or written.
    pub(super) fn update<'a>(queues: &'a mut Option<Self>, record: &StoredClaims) -> &'a Self {
        let (table, mut places, now) = (record.table(), BTreeMap::new(), Instant::now());
        for name in table.names(None) {
            let waiting = table.claims(name).filter(|(_, entry)| entry.token().is_none());
            places.extend(waiting.map(|(id, _)| id).zip(0..));
        }
        let changed_at = queues.take().filter(|old| old.places == places).map_or(now, |old| old.changed_at);
        queues.insert(Self { places, read_at: now, changed_at })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// How long a claim can wait before the key has to be read again. `None` if it doesn't wait any more.
    pub(super) fn pause(&self, id: Id) -> Option<Duration> {
        let place = self.places.get(&id)?;
        let is_moving = self.changed_at.elapsed() < POLL;
        let interval = if is_moving { POLL.min(QUICK_POLL * (place + 1)) } else { POLL };
        Some(interval.saturating_sub(self.read_at.elapsed()))
    }
}
