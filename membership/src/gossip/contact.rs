//! Sends news that no other message has carried, and detects when the views of two nodes differ.

use core::time::Duration;

use synod_traits::ids::NodeId;
use synod_traits::time::Instant;

use super::message::Body;
use super::state::{Gossip, MAX_DIRECT, Out};

/// How many members get a dedicated message with the pending updates, five times per period.
const NEWS_RECEIVERS: usize = 2;

impl Gossip {
    /// Most messages carry news, but a quiet group sends few messages. So news that are still waiting are also sent on their own.
    pub(super) fn send_news(&mut self, now: Instant, effects: &mut Out) {
        if self.must_broadcast && now >= self.next_broadcast {
            self.broadcast(now, effects);
        }
        self.broadcast_writes(now, effects);
        if now >= self.next_news {
            self.next_news = Instant::MAX;
            for other in self.some_others(NEWS_RECEIVERS, self.options.id) {
                self.send(other, Body::News, effects);
            }
        }
        if self.next_news == Instant::MAX && self.has_news() {
            self.next_news = now.plus(self.options.period / 5);
        }
    }

    /// Sends this node's record to each member of a small group, because gossip may miss one for several periods.
    fn broadcast(&mut self, now: Instant, effects: &mut Out) {
        (self.must_broadcast, self.next_broadcast) = (false, now.plus(self.options.period / 2));
        if self.table.live() <= MAX_DIRECT {
            for other in self.table.live_ids().iter().filter(|id| **id != self.options.id) {
                self.send_own_record(*other, Body::News, effects);
            }
        }
    }

    /// Compares a peer's fingerprint with this node's. They differ while updates are spreading. If the difference lasts longer than that should
    /// take, an update was probably lost, so this starts a sync.
    pub(super) fn compare(&mut self, now: Instant, with: NodeId, theirs: u64, effects: &mut Out) {
        if theirs == self.fingerprint() {
            self.differs_since = None;
            return;
        }
        self.compare_values(now, with, effects);
        let since = *self.differs_since.get_or_insert(now);
        let spreading = self.options.period * (self.table.live().max(1).ilog2() + 2);
        if now.since(since) >= spreading {
            self.differs_since = Some(now);
            self.send_digest(with, effects);
        }
    }

    /// A random part of a duration.
    pub(super) fn part_of(&mut self, duration: Duration) -> Duration {
        Duration::from_nanos(self.rng.below(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}
