//! When the waiters of one process read their key. They share each read, because it returns the whole queue.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_lease::cas::{Moment, StoredClaims};
use synod_lease::table::Id;
use tokio::time::Instant;

use crate::grants::POLL;

/// How often the first waiter reads a key whose locks are changing hands.
const QUICK_POLL: Duration = Duration::from_millis(5);
/// How often a key is read at least. A standby then takes over within a second.
const IDLE_POLL: Duration = Duration::from_millis(850);

/// The interval between reads of something that hasn't changed for this long. It adds at most a quarter to a wait.
pub(super) fn idle_interval(unchanged_for: Duration) -> Duration {
    (unchanged_for / 4).min(IDLE_POLL)
}

#[derive(Default)]
pub(super) struct Queues {
    waiting: BTreeMap<Id, Waiter>,
    read_at: Option<Instant>,
}

struct Waiter {
    /// How many claims wait before this one.
    place: u32,
    /// When it got that place.
    since: Instant,
    /// How long after the last read the next one is due.
    interval: Duration,
}

impl Queues {
    /// Replaces the queues with those of a record that was just read or written. Returns whether a waiting claim has moved or ended.
    pub(super) fn update(&mut self, record: &StoredClaims, moment: Moment) -> bool {
        let (table, now) = (record.table(), Instant::now());
        let (earlier, mut unmoved) = (std::mem::take(&mut self.waiting), 0);
        let mut next_read = moment;
        next_read.store += IDLE_POLL;
        for name in table.names(None) {
            let is_expiring =
                table.claims(name).next().is_some_and(|(id, _)| record.seems_over(id, next_read));
            let waiting = table.claims(name).filter(|(_, entry)| entry.token().is_none());
            for ((id, entry), place) in waiting.zip(0..) {
                let before = earlier.get(&id).filter(|waiter| waiter.place == place);
                unmoved += usize::from(before.is_some());
                let since = before.map_or(now, |waiter| waiter.since);
                // Other clients skip a waiter that hasn't confirmed its grant within an eighth of its TTL, or half a second.
                let longest = if is_expiring { 2 * POLL } else { (entry.ttl() / 16).max(5 * POLL) };
                let interval =
                    idle_interval(now - since).min(longest).max(POLL.min(QUICK_POLL * (place + 1)));
                self.waiting.insert(id, Waiter { place, since, interval });
            }
        }
        self.read_at = Some(now);
        unmoved < earlier.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// How long a claim can wait before the key has to be read again. `None` if it doesn't wait any more.
    pub(super) fn pause(&self, id: Id) -> Option<Duration> {
        Some(self.waiting.get(&id)?.interval.saturating_sub(self.read_at?.elapsed()))
    }
}
