//! Contacts seeds and lost members, detects when the views of two nodes differ, and announces this node's departure.

use core::time::Duration;

use synod_transport::ids::{NodeId, Tag};
use synod_transport::time::Instant;

use super::message::Body;
use super::state::{Gossip, News, Out, Phase};

/// How many members get a dedicated message with the pending updates, five times per period.
const NEWS_RECEIVERS: usize = 2;
/// How many members a leaving node notifies directly.
const GOODBYES: usize = 3;

impl Gossip {
    /// Pings a random seed or lost member, to join the group or to heal a partition. A node that is alone also sends its digest to all seeds.
    /// The attempts never end, but back off exponentially, up to a limit.
    pub(super) fn knock(&mut self, now: Instant, effects: &mut Out) {
        let period = self.options.period;
        let is_alone = self.table.live() <= 1;
        let wait = if is_alone || self.table.gone() > 0 { self.knock_pause } else { period * 64 };
        self.knock_pause = (self.knock_pause * 2).min(period * 16);
        self.next_knock = now.plus(wait / 2 + self.part_of(wait));
        if is_alone {
            for seed in self.options.seeds.clone() {
                self.own_news = self.own_news.max(1);
                self.send_digest(seed, effects);
            }
        }
        let count = (self.table.gone() + self.options.seeds.len()) as u64;
        let chosen = usize::try_from(self.rng.below(count)).unwrap_or(0);
        let mut doors = self.table.gone_ids().chain(self.options.seeds.iter().copied());
        let door = doors.nth(chosen).filter(|door| *door != self.options.id);
        drop(doors);
        if let Some(door) = door {
            self.own_news = self.own_news.max(1);
            self.send(door, Body::Ping { probe: 0 }, effects);
        }
    }

    /// Most messages carry news, but a quiet group sends few messages. So news that are still waiting are also sent on their own.
    pub(super) fn send_news(&mut self, now: Instant, effects: &mut Out) {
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

    pub(super) fn knock_soon(&mut self, now: Instant) {
        let pause = self.options.period * 2;
        self.knock_pause = pause;
        self.next_knock = self.next_knock.min(now.plus(pause / 2 + self.part_of(pause)));
    }

    /// Compares a peer's fingerprint with this node's. They differ while updates are spreading. If the difference lasts longer than that should
    /// take, an update was probably lost, so this starts a sync.
    pub(super) fn compare(&mut self, now: Instant, with: NodeId, theirs: u64, effects: &mut Out) {
        if theirs == self.fingerprint() {
            self.differs_since = None;
            return;
        }
        let since = *self.differs_since.get_or_insert(now);
        let spreading = self.options.period * (self.table.live().max(1).ilog2() + 2);
        if now.since(since) >= spreading {
            self.differs_since = Some(now);
            self.send_digest(with, effects);
        }
    }

    /// Handles the ack of a seed or a lost member. If its fingerprint differs, it may have been partitioned away, so this starts a sync at once.
    pub(super) fn on_door_opened(&mut self, by: NodeId, theirs: u64, effects: &mut Out) {
        if theirs != self.fingerprint() {
            self.send_digest(by, effects);
        }
    }

    /// Tells some members directly that this node leaves.
    pub(super) fn say_goodbye(&mut self, now: Instant, tag: Tag, effects: &mut Out) {
        let probe = self.new_probe_id();
        let had_held_writes = !self.writes.held.is_empty();
        self.phase = Phase::Leaving { tag, probe, until: now.plus(self.options.period), had_held_writes };
        let others = self.some_others(GOODBYES, self.options.id);
        if others.is_empty() {
            self.finish_leaving(effects);
        }
        for other in &others {
            if had_held_writes {
                // Sync first, so that the previous values of the held keys arrive before the ack of the goodbye.
                self.send_digest(*other, effects);
            }
            self.send_own_writes(*other, effects);
            self.send(*other, Body::Ping { probe }, effects);
        }
        self.told_goodbye = others;
    }

    pub(super) fn finish_leaving(&mut self, effects: &mut Out) {
        let phase = core::mem::replace(&mut self.phase, Phase::Gone);
        let Phase::Leaving { tag, had_held_writes, .. } = phase else { return };
        if had_held_writes {
            self.release_writes();
            for other in &self.told_goodbye {
                self.send_own_writes(*other, effects);
            }
        }
        effects.report(Some(tag), News::Done);
    }

    /// A random part of a duration.
    pub(super) fn part_of(&mut self, duration: Duration) -> Duration {
        Duration::from_nanos(self.rng.below(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}
