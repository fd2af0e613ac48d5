//! Commands that wait, because their register has a round already.
//!
//! A read can't join a running round, whose answers may be older than a write that ended before the read began. So all reads that wait share
//! the next one.

use bytes::Bytes;
use synod_traits::ids::Tag;
use synod_traits::machine::{Event, Refusal};
use synod_traits::quorum::ConfigurationHistory;
use synod_traits::time::Instant;

use super::pace::SILENCE_TIMEOUT;
use super::round::Waiting;
use super::{Change, EffectsOf, News, Registers};

/// How many commands may wait on one node.
const MAX_WAITING: usize = 4096;

impl<H: ConfigurationHistory + Clone + Eq> Registers<H> {
    /// Starts a caller's command, or queues it behind those of other callers.
    pub(super) fn submit(
        &mut self,
        now: Instant,
        tag: Tag,
        key: Bytes,
        change: Change,
        out: &mut EffectsOf<H>,
    ) {
        if !self.is_taken(&key) && !self.waiting.queues.contains_key(&key) {
            self.start(now, Some(tag), Vec::new(), key, change, out);
        } else if self.waiting.len < MAX_WAITING {
            self.waiting.len += 1;
            self.waiting.queues.entry(key).or_default().push_back((tag, change, now));
        } else {
            out.events.push(Event::Refused { tag, reason: Refusal::Busy });
        }
    }

    /// Starts the next round of a register, if its last one has ended.
    pub(super) fn start_waiting(&mut self, now: Instant, key: &Bytes, out: &mut EffectsOf<H>) {
        if !self.waiting.queues.contains_key(key) || self.is_taken(key) {
            return;
        }
        let Some(mut queue) = self.waiting.queues.remove(key) else { return };
        self.waiting.len -= queue.len();
        if !self.is_member() {
            return queue.into_iter().for_each(|(tag, ..)| out.report(Some(tag), News::NotMember));
        }
        let Some((tag, change, _)) = queue.pop_front() else { return };
        let mut readers = Vec::new();
        if change == Change::Read {
            readers.extend(queue.iter().filter(|it| it.1 == Change::Read).map(|it| it.0));
            queue.retain(|it| it.1 != Change::Read);
        }
        self.start(now, Some(tag), readers, key.clone(), change, out);
        self.waiting.len += queue.len();
        self.waiting.queues.extend((!queue.is_empty()).then(|| (key.clone(), queue)));
    }

    /// Starts the commands whose round has given up, and refuses those that have waited for too long. Returns whether any still wait.
    pub(super) fn review_waiting(&mut self, now: Instant, out: &mut EffectsOf<H>) -> bool {
        let Waiting { queues, len } = &mut self.waiting;
        queues.retain(|_, queue| {
            while let Some((tag, ..)) = queue.pop_front_if(|it| now.since(it.2) >= SILENCE_TIMEOUT) {
                *len -= 1;
                out.events.push(Event::Refused { tag, reason: Refusal::Busy });
            }
            !queue.is_empty()
        });
        for key in Vec::from_iter(queues.keys().cloned()) {
            self.start_waiting(now, &key, out);
        }
        self.waiting.len > 0
    }

    /// Whether a caller's round runs. Such a round may replace one that copies the register, because it copies the register too.
    fn is_taken(&self, key: &Bytes) -> bool {
        self.rounds.get(key).is_some_and(|round| round.tag.is_some())
    }
}
