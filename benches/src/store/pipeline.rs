//! Keeps a window of batches in flight in a [`LogStore`].

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use synod_transport::ids::{LogIndex, Position, Term, WriteId};
use synod_transport::log::{Entry, EntryKind};
use synod_transport::store::{Batch, LogStore};

use super::outcome::{ENTRY_BYTES, Tally};

/// How long a store may take for a receipt.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Pipeline<S> {
    store: S,
    window: u64,
    /// The newest write that was submitted, and that is durable. Write `n` appends entry `n`.
    submitted: u64,
    durable: u64,
    /// When each write in flight was submitted.
    in_flight: VecDeque<Instant>,
    entries: Vec<Entry>,
    waker: Waker,
}

impl<S: LogStore> Pipeline<S> {
    pub(super) fn new(store: S, window: u64) -> Self {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        Self {
            store,
            window,
            submitted: 0,
            durable: 0,
            in_flight: VecDeque::new(),
            entries: Vec::new(),
            waker,
        }
    }

    /// Returns once the time is over and everything is durable. A receipt counts as a sync.
    pub(super) fn write_for(&mut self, duration: Duration) -> Result<Tally> {
        let mut tally = Tally::start();
        let mut now = tally.began;
        while now - tally.began < duration || self.durable < self.submitted {
            if now - tally.began < duration {
                self.fill_window(now)?;
            }
            let through = self.next_receipt(now)?;
            let is_valid = self.durable < through && through <= self.submitted;
            ensure!(is_valid, "a receipt for write {through}, after {} of {}", self.durable, self.submitted);
            now = Instant::now();
            for _ in self.durable..through {
                tally.waits.push(now - self.in_flight.pop_front().context("a write in flight")?);
                tally.entries += 1;
            }
            tally.syncs += 1;
            self.durable = through;
        }
        Ok(tally)
    }

    fn fill_window(&mut self, now: Instant) -> Result<()> {
        while self.submitted - self.durable < self.window && self.store.has_room() {
            self.submitted += 1;
            let position = Position { term: Term::new(1), index: LogIndex::new(self.submitted) };
            let payload = Bytes::from_static(&[7; ENTRY_BYTES]);
            self.entries.push(Entry { position, kind: EntryKind::Command, payload });
            self.in_flight.push_back(now);
            self.store.submit(Batch {
                id: WriteId::new(self.submitted),
                truncate_from: None,
                append: &mut self.entries,
                hard_state: None,
                purge_through: None,
            })?;
        }
        ensure!(self.durable < self.submitted, "the store has no room, although everything is durable");
        Ok(())
    }

    fn next_receipt(&mut self, since: Instant) -> Result<u64> {
        loop {
            if let Poll::Ready(receipt) = self.store.poll_durable(&mut Context::from_waker(&self.waker)) {
                return Ok(receipt?.through().get());
            }
            thread::park_timeout(TIMEOUT);
            ensure!(
                since.elapsed() < TIMEOUT,
                "no receipt within {TIMEOUT:?}; does the store wake its waker?"
            );
        }
    }
}

/// Wakes a thread that has parked itself.
pub struct Unpark(pub Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
