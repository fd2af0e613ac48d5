//! Group commit: many threads share one write and one sync.
//!
//! A sync takes milliseconds, whether it covers one batch or a thousand. So batches gather while a sync runs, and the
//! next sync makes all of them durable together.
//!
//! ```text
//!  submit ──▶ gathering ──start_group──▶ being written ──write_group──▶ finish_group ──▶ durable
//!             (locked)     (locked)      (unlocked: other batches gather)  (locked)
//! ```
//!
//! There is no thread of its own. A thread that wants to wait while no group is being written writes the next group
//! itself, for everyone who has submitted by then. A failure is final and reaches everyone.

use std::sync::PoisonError;
use std::task::Waker;

use synod_transport::store::StoreError;

use crate::sync::{Condvar, Mutex, MutexGuard};

/// Batches that gather while the lock is held and are written while it isn't.
pub(crate) trait Gathering {
    /// Batches that are written together.
    type Group;

    /// Takes the batches that have gathered. Returns `None` if there are none, or if a group is being written.
    fn start_group(&mut self) -> Option<Self::Group>;

    /// Returns once the group is durable. The lock is not held.
    fn write_group(group: &mut Self::Group) -> Result<(), String>;

    /// Called once the group is durable.
    fn finish_group(&mut self, group: Self::Group);
}

/// The queue in front of a device.
pub(crate) struct CommitQueue<G> {
    state: Mutex<State<G>>,
    /// Notified when a group is durable or the log has failed. Threads that wait for group `n` use `n % 2`.
    synced: [Condvar; 2],
    /// Notified for the sync thread, when there are new batches or the store closes.
    work: Condvar,
    window_bytes: usize,
}

struct State<G> {
    gathering: G,
    /// Number of the newest batch that was submitted, that belongs to a started group, and that is durable.
    submitted: u64,
    started: u64,
    durable: u64,
    /// Groups started.
    groups: u64,
    /// Bytes of the batches that are not durable yet.
    gathering_bytes: usize,
    writing_bytes: usize,
    failed: Option<String>,
    waker: Option<Waker>,
    is_closing: bool,
    sync_thread_ended: bool,
}

impl<G: Gathering> CommitQueue<G> {
    pub(crate) fn new(gathering: G, window_bytes: usize) -> Self {
        let state = State {
            gathering,
            submitted: 0,
            started: 0,
            durable: 0,
            groups: 0,
            gathering_bytes: 0,
            writing_bytes: 0,
            failed: None,
            waker: None,
            is_closing: false,
            sync_thread_ended: false,
        };
        let synced = [Condvar::new(), Condvar::new()];
        Self { state: Mutex::new(state), synced, work: Condvar::new(), window_bytes }
    }

    fn lock(&self) -> MutexGuard<'_, State<G>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `f` while the lock is held.
    pub(crate) fn with<T>(&self, f: impl FnOnce(&mut G) -> T) -> T {
        f(&mut self.lock().gathering)
    }

    /// How many batches were submitted and how many groups were started.
    pub(crate) fn counts(&self) -> (u64, u64) {
        let state = self.lock();
        (state.submitted, state.groups)
    }

    pub(crate) fn has_room(&self) -> bool {
        let state = self.lock();
        state.failed.is_some() || state.waiting_bytes() < self.window_bytes
    }

    /// Lets `take` add a batch and return its size in bytes. It receives the batch's number and whether there is room.
    /// Returns the number: 1, 2, 3, …
    pub(crate) fn submit(
        &self,
        take: impl FnOnce(&mut G, u64, Result<(), StoreError>) -> Result<usize, StoreError>,
    ) -> Result<u64, StoreError> {
        let mut state = self.lock();
        state.check_alive()?;
        let has_room = state.waiting_bytes() < self.window_bytes;
        let number = state.submitted + 1;
        let room = if has_room { Ok(()) } else { Err(StoreError::Full) };
        state.gathering_bytes += take(&mut state.gathering, number, room)?;
        state.submitted = number;
        drop(state);
        self.work.notify_one();
        Ok(number)
    }

    /// Returns once batch `number` is durable. If no group is being written, this thread writes the next one.
    pub(crate) fn sync(&self, number: u64) -> Result<(), StoreError> {
        let mut state = self.lock();
        loop {
            if state.durable >= number {
                return Ok(());
            }
            state.check_alive()?;
            if number > state.submitted {
                return Err(StoreError::Misuse("a ticket of another log"));
            }
            if let Some(group) = state.start_group() {
                drop(state);
                state = self.write_group(group);
            } else {
                // Another thread is writing our group, or the one before.
                let group = if number <= state.started { state.groups } else { state.groups + 1 };
                state = self.synced(group).wait(state).unwrap_or_else(PoisonError::into_inner);
            }
        }
    }

    fn synced(&self, group: u64) -> &Condvar {
        let [even, odd] = &self.synced;
        if group % 2 == 0 { even } else { odd }
    }

    /// Makes a group durable, then wakes everyone who waits for it.
    fn write_group(&self, (mut group, last): (G::Group, u64)) -> MutexGuard<'_, State<G>> {
        let guard = FailOnPanic { queue: self, is_written: false };
        let result = G::write_group(&mut group);
        let mut state = guard.lock();
        match result {
            Ok(()) => state.finish_group(group, last),
            Err(error) => state.failed = Some(error),
        }
        self.wake_waiting(&mut state);
        state
    }

    fn wake_waiting(&self, state: &mut State<G>) {
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
        if state.failed.is_some() {
            self.synced.iter().for_each(Condvar::notify_all);
            self.work.notify_all();
        } else {
            self.synced(state.groups).notify_all();
            // One thread of the next group is enough: it writes for the others.
            self.synced(state.groups + 1).notify_one();
        }
    }

    /// The sync thread: writes groups until the store closes.
    pub(crate) fn write_until_closed(&self) {
        let mut state = self.lock();
        while state.failed.is_none() {
            if let Some(group) = state.start_group() {
                drop(state);
                state = self.write_group(group);
            } else if state.is_closing {
                break;
            } else {
                state = self.work.wait(state).unwrap_or_else(PoisonError::into_inner);
            }
        }
    }

    /// Lets the sync thread look for a group, although no batch was submitted.
    pub(crate) fn wake_sync_thread(&self) {
        self.work.notify_all();
    }

    /// Tells the sync thread to write the batches that have gathered, and then to end.
    pub(crate) fn close(&self) {
        self.lock().is_closing = true;
        self.work.notify_all();
    }

    /// Called when the sync thread has ended, or was never started. No group is written from now on.
    pub(crate) fn sync_thread_ended(&self) {
        let mut state = self.lock();
        state.sync_thread_ended = true;
        if state.durable < state.submitted || !state.is_closing {
            let reason = || "the sync thread has ended".to_owned();
            state.failed.get_or_insert_with(reason);
        }
        self.wake_waiting(&mut state);
        self.work.notify_all();
    }

    /// Waits until the sync thread has ended.
    pub(crate) fn join(&self) -> Result<(), StoreError> {
        let mut state = self.lock();
        while !state.sync_thread_ended {
            state = self.work.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        state.check_alive()
    }

    /// Returns the number of the newest durable batch if it is above `reported`. Otherwise keeps the waker.
    pub(crate) fn poll(&self, reported: u64, waker: &Waker) -> Result<Option<u64>, StoreError> {
        let mut state = self.lock();
        if state.durable > reported && state.failed.is_none() {
            return Ok(Some(state.durable));
        }
        state.check_alive()?;
        if !state.waker.as_ref().is_some_and(|kept| kept.will_wake(waker)) {
            state.waker = Some(waker.clone());
        }
        Ok(None)
    }
}

impl<G: Gathering> State<G> {
    fn check_alive(&self) -> Result<(), StoreError> {
        self.failed.as_ref().map_or(Ok(()), |reason| Err(StoreError::Fatal(reason.clone())))
    }

    fn waiting_bytes(&self) -> usize {
        self.gathering_bytes + self.writing_bytes
    }

    /// The next group and the number of its last batch.
    fn start_group(&mut self) -> Option<(G::Group, u64)> {
        let group = self.gathering.start_group()?;
        self.groups += 1;
        self.started = self.submitted;
        self.writing_bytes = std::mem::take(&mut self.gathering_bytes);
        Some((group, self.submitted))
    }

    fn finish_group(&mut self, group: G::Group, last: u64) {
        self.gathering.finish_group(group);
        self.durable = last;
        self.writing_bytes = 0;
    }
}

/// Makes the log fail if the thread that writes a group panics.
struct FailOnPanic<'a, G: Gathering> {
    queue: &'a CommitQueue<G>,
    is_written: bool,
}

impl<'a, G: Gathering> FailOnPanic<'a, G> {
    fn lock(mut self) -> MutexGuard<'a, State<G>> {
        self.is_written = true;
        self.queue.lock()
    }
}

impl<G: Gathering> Drop for FailOnPanic<'_, G> {
    fn drop(&mut self) {
        if !self.is_written {
            let mut state = self.queue.lock();
            state.failed = Some("a thread panicked while writing".to_owned());
            self.queue.wake_waiting(&mut state);
        }
    }
}
