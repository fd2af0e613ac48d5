//! Bounds the memory that slow readers of large responses hold.
//!
//! Such a response is encoded as its client reads it, and shares its keys and values with the state. That leaves two costs: its own list of
//! them, and whatever it keeps alive after the state has dropped it. A response that is cut off frees both, although nobody polls it.
//!
//! A list takes about 100 bytes per key. Once the lists add up to the budget, further large reads wait. A
//! response is also cut off if it would keep more than the budget alive after a compaction or a snapshot from
//! the leader.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::error::{Refusal, SLOW_READER};

/// A smaller response is encoded at once.
pub(crate) const LARGE_BYTES: usize = 128 << 10;
/// The limit for each of the two costs.
const BUDGET_BYTES: usize = 128 << 20;
/// A client that has read nothing for this long gives way to others.
const STALLED: Duration = Duration::from_secs(5);

type Chunks = Box<dyn Iterator<Item = Bytes> + Send>;

#[derive(Default)]
pub(crate) struct Outbox(Mutex<Vec<Entry>>);

struct Entry {
    response: Weak<Mutex<Sending>>,
    own_bytes: usize,
    shared_bytes: usize,
    /// How much the state has dropped since the response was made.
    freed_bytes: u64,
}

struct Sending {
    /// `None` once the response is cut off.
    chunks: Option<Chunks>,
    read_at: Instant,
}

impl Outbox {
    pub(crate) fn send(
        &self,
        chunks: Chunks,
        own_bytes: usize,
        shared_bytes: usize,
    ) -> impl Iterator<Item = Result<Bytes, Refusal>> + use<> {
        let response = Arc::new(Mutex::new(Sending { chunks: Some(chunks), read_at: Instant::now() }));
        self.open().push(Entry {
            response: Arc::downgrade(&response),
            own_bytes,
            shared_bytes,
            freed_bytes: 0,
        });
        std::iter::from_fn(move || {
            let mut response = lock(&response);
            response.read_at = Instant::now();
            response.chunks.as_mut().map(Iterator::next).ok_or(SLOW_READER).transpose()
        })
    }

    /// Whether another response may begin. Cuts off stalled ones if that is necessary.
    pub(super) fn make_room(&self) -> bool {
        let is_stalled =
            |it: &Entry| it.response.upgrade().is_none_or(|it| lock(&it).read_at.elapsed() >= STALLED);
        self.cut(|it| it.own_bytes, is_stalled)
    }

    /// Notes that the state has dropped this much, and cuts off the responses that may keep too much of it alive.
    pub(super) fn note_freed(&self, bytes: u64) {
        self.open().iter_mut().for_each(|it| it.freed_bytes = it.freed_bytes.saturating_add(bytes));
        let is_outdated = |it: &Entry| it.freed_bytes > BUDGET_BYTES as u64;
        self.cut(|it| if is_outdated(it) { it.shared_bytes } else { 0 }, is_outdated);
    }

    /// Cuts off responses, the oldest first, until the rest is within the budget. Returns whether it is.
    fn cut(&self, cost: impl Fn(&Entry) -> usize, may_cut: impl Fn(&Entry) -> bool) -> bool {
        let mut entries = self.open();
        let mut total: u64 = entries.iter().map(|it| cost(it) as u64).sum();
        entries.retain(|entry| {
            let is_cut = total > BUDGET_BYTES as u64 && may_cut(entry);
            if is_cut {
                total -= cost(entry) as u64;
                entry.response.upgrade().inspect(|it| lock(it).chunks = None);
                metrics::counter!("synod_refusals_total", "reason" => "etcd_slow_reader").increment(1);
            }
            !is_cut
        });
        total <= BUDGET_BYTES as u64
    }

    fn open(&self) -> MutexGuard<'_, Vec<Entry>> {
        let mut entries = lock(&self.0);
        entries.retain(|it| it.response.strong_count() > 0);
        entries
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_response_is_cut_off_only_if_it_stalls_while_others_wait_or_keeps_old_data() {
        let outbox = Outbox::default();
        let send = || outbox.send(Box::new(std::iter::repeat(Bytes::new())), BUDGET_BYTES, 2 * BUDGET_BYTES);
        let (mut slow, mut stalled) = (send(), send());
        assert!(!outbox.make_room());
        tokio::time::advance(STALLED).await;
        slow.next();
        assert!(outbox.make_room());
        assert_eq!(stalled.next(), Some(Err(SLOW_READER)));
        outbox.note_freed(BUDGET_BYTES as u64);
        assert_eq!(slow.next(), Some(Ok(Bytes::new())));
        outbox.note_freed(1);
        assert_eq!(slow.next(), Some(Err(SLOW_READER)));
    }
}
