//! Drives [`synod_lease::cas`] on one key of a store.
//!
//! One task at a time executes all waiting requests of this process in one swap. So they don't conflict with each other, and a renewal never
//! waits for more than the swap that is under way. That task also finishes a call whose caller has left, which spares a new connection.
//!
//! An operation takes one round trip if this client has read the key in the last ten seconds from a nearby
//! server, and nobody else has written it since. Otherwise it takes two or three. A client that has lost two
//! swaps in a row reserves the key for a few round trips, so that nearer clients can't starve it. Clients of
//! releases 4 and 5 ignore reservations.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use synod_lease::cas::{Moment, Observer};
use synod_lease::holder::Reading;
use synod_lease::table::{Id, Operation};
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::task::yield_now;
use tokio::time::sleep;

use super::contents::Contents;
use super::interface::{LockStore, MAX_RESERVATION, Stored, in_time};
use super::queues::Queues;
use super::request::{Action, Basis, Outcome, Request, plan};
use super::split::{has_moved, is_crowded, split};
use crate::clock;
use crate::environment::Environment;
use crate::error::LockError;
use crate::grants::unavailable;

/// How many acquisitions, items and saved values one swap has at most. Renewals and releases have no limit.
const MAX_ADDITIONS: usize = 64;
/// After how many conflicts the key is reserved.
const CONFLICTS_BEFORE_RESERVING: u32 = 2;
/// How often a batch starts again because others were faster, before its callers have to pause.
const MAX_CONFLICTS: u32 = 16;
/// For how long after a read a batch begins with the value that this process has seen last, if nobody else seems to use the key.
const GUESS_AGE: Duration = Duration::from_secs(10);
/// The same for a key with waiters or conflicts, counted from this process's last read or swap.
const BUSY_GUESS_AGE: Duration = Duration::from_millis(2);
/// The slowest read that serves for that. Tokens then lag behind the store's clock by its duration, which matters if that value is restored.
const GUESS_ERROR: Duration = Duration::from_millis(10);
/// The largest value that is kept for that, in bytes, unless it has waiters.
const GUESS_SIZE: usize = 4096;

pub(super) struct Shard {
    pub(super) key: u8,
    pub(super) store: Arc<dyn LockStore>,
    /// Limits the additions that all subkeys have under way.
    admission: Option<Arc<Semaphore>>,
    inbox: Mutex<Inbox>,
    known: Mutex<Known>,
    /// Notified when a waiting claim has moved.
    pub(super) moved: Notify,
    /// Notify this to cancel the current call to the store, which then opens a new connection.
    pub(super) stalled: Notify,
}

#[derive(Default)]
struct Inbox {
    requests: VecDeque<Pending>,
    has_task: bool,
}

struct Pending {
    request: Arc<Request>,
    answer: oneshot::Sender<Result<Option<Outcome>, LockError>>,
}

enum Attempt {
    Done(Vec<Outcome>),
    /// The batch must start again.
    Again,
    /// The locks are in another shard now.
    Moved,
}

#[derive(Default)]
struct Known {
    observer: Observer,
    queues: Queues,
    has_claims: bool,
    /// If nobody else has written since, a batch needs one round trip instead of two.
    guess: Option<Guess>,
}

/// The last read, with the value that this process has written since.
struct Guess {
    read: Read,
    /// When the last read or swap ended, if others use the key too.
    busy_at: Option<Reading>,
}

struct Read {
    stored: Stored,
    sent: Reading,
    moment: Moment,
}

/// The swaps that a batch has lost.
#[derive(Clone, Copy)]
struct Conflicts {
    count: u32,
    /// The store's time at the first one.
    since: Duration,
    round_trip: Duration,
}

impl Shard {
    pub(super) fn new(key: u8, store: Arc<dyn LockStore>) -> Self {
        let (inbox, known) = (Mutex::default(), Mutex::default());
        Self { key, store, admission: None, inbox, known, moved: Notify::new(), stalled: Notify::new() }
    }

    /// A shard that goes on with what this one knows of the leases.
    pub(super) fn for_subkey(
        &self,
        subkey: u8,
        store: Arc<dyn LockStore>,
        admission: Arc<Semaphore>,
    ) -> Self {
        let known = Known { observer: lock(&self.known).observer.clone(), ..Known::default() };
        Self { known: Mutex::new(known), admission: Some(admission), ..Self::new(subkey, store) }
    }

    /// Keeps what the shard of a subkey has learned, before that is dropped.
    pub(super) fn absorb(&self, subkey: &Self) {
        lock(&self.known).observer.absorb(&lock(&subkey.known).observer, clock::read());
    }

    /// Whether the record had claims when it was last seen.
    pub(super) fn has_claims(&self) -> bool {
        lock(&self.known).has_claims
    }

    /// Returns `None` if the lock has moved to another shard.
    pub(super) async fn execute(
        self: &Arc<Self>,
        request: &Arc<Request>,
    ) -> Result<Option<Outcome>, LockError> {
        let _permit = match self.admission.as_ref().filter(|_| request.effect().is_limited()) {
            Some(admission) => Some(admission.acquire().await.map_err(|error| unavailable(&error))?),
            None => None,
        };
        let (answer, answered) = oneshot::channel();
        let has_task = {
            let mut inbox = lock(&self.inbox);
            inbox.requests.push_back(Pending { request: Arc::clone(request), answer });
            std::mem::replace(&mut inbox.has_task, true)
        };
        if !has_task {
            tokio::spawn(Task { shard: Arc::clone(self), batch: Vec::new(), is_finished: false }.run());
        }
        answered.await.map_err(|_| unavailable(&"the runtime is shutting down"))?
    }

    /// How long a queued claim can sleep before the key must be read. `None` if the claim must be renewed, also to confirm its grant.
    pub(super) fn pause(&self, id: Id) -> Option<Duration> {
        let known = lock(&self.known);
        known.queues.pause(id).filter(|_| !known.observer.is_due(id, clock::read()))
    }

    async fn attempt(
        &self,
        batch: &[&Request],
        conflicts: &mut Option<Conflicts>,
    ) -> Result<Attempt, LockError> {
        if let Some(conflicts) = *conflicts {
            self.give_way(conflicts).await?;
        }
        let sent = clock::read();
        let only_polls = batch.iter().all(|request| matches!(request.action, Action::Poll));
        let guess = lock(&self.known).guess.take().filter(|guess| !only_polls && guess.is_likely(sent));
        let guessed = guess.as_ref().map(|Guess { read, .. }| read.moment.extrapolate(read.sent, sent));
        let mut read = match guess {
            Some(guess) => guess.read,
            None => self.read().await?,
        };
        if has_moved(&read.stored) {
            return Ok(Attempt::Moved);
        }
        let now = guessed.unwrap_or(read.moment).with_max_ttl(self.store.max_ttl());
        let basis = Basis { key: self.key, stored: &read.stored, now, capacity: self.store.capacity() };
        let plan = plan(&mut lock(&self.known).observer, basis, batch)?;
        let has_written = match plan.value {
            // Only a swap confirms a guess.
            None if guessed.is_some() => return Ok(Attempt::Again),
            None => false,
            Some(value) => {
                if !in_time(self.write(&mut read.stored, value, &plan.contents)).await? {
                    let first = Conflicts { count: 0, since: now.store, round_trip: read.duration() };
                    conflicts.get_or_insert(first).count += 1;
                    return Ok(Attempt::Again);
                }
                true
            }
        };
        let mut known = lock(&self.known);
        for (request, outcome) in batch.iter().zip(&plan.outcomes) {
            if let (Action::Apply(Operation::Acquire(_) | Operation::Renew(_)), Ok(Some(claim))) =
                (&request.action, outcome)
            {
                known.observer.stored(sent, *claim);
            }
        }
        known.has_claims = !plan.contents.record.table().is_empty();
        if known.queues.update(&plan.contents.record, now) {
            self.moved.notify_waiters();
        }
        let has_waiters = !known.queues.is_empty();
        let is_small = read.stored.value.as_ref().is_none_or(|value| value.len() <= GUESS_SIZE);
        if read.duration() <= GUESS_ERROR && (is_small || has_waiters) {
            let is_busy = has_waiters || conflicts.is_some() || !has_written;
            known.guess = Some(Guess { read, busy_at: is_busy.then(clock::read) });
        }
        conflicts.take_if(|_| has_written);
        Ok(Attempt::Done(plan.outcomes))
    }

    /// Swaps in `value`, which encodes `contents`, or splits the key. If that succeeds, `stored` is what the key has now.
    async fn write(
        &self,
        stored: &mut Stored,
        value: Vec<u8>,
        contents: &Contents,
    ) -> Result<bool, LockError> {
        if stored.may_split
            && is_crowded(contents)
            && let Some(subkeys) = self.store.subkeys(self.key)
        {
            return split(&*subkeys, self.key, stored, contents).await;
        }
        let has_swapped = self.store.compare_and_swap(self.key, stored, &value).await?;
        stored.value = Some(value);
        Ok(has_swapped)
    }

    /// The waiters that have become due during a batch need no read of their own.
    fn answer_polls(&self) {
        let mut inbox = lock(&self.inbox);
        for pending in std::mem::take(&mut inbox.requests) {
            match pending.request.action {
                // The caller may have left.
                Action::Poll => drop(pending.answer.send(Ok(Some(Ok(None))))),
                _ => inbox.requests.push_back(pending),
            }
        }
    }

    async fn read(&self) -> Result<Read, LockError> {
        let sent = clock::read();
        let stored = in_time(self.store.read(self.key)).await?;
        Ok(Read { sent, moment: stored.moment(), stored })
    }

    /// The first conflict costs nothing. Later ones cost a random pause of up to 32 ms, and a reservation.
    async fn give_way(&self, Conflicts { count, since, round_trip }: Conflicts) -> Result<(), LockError> {
        if count >= MAX_CONFLICTS {
            return Err(LockError::Unavailable(format!(
                "{MAX_CONFLICTS} swaps of key {} have failed in a row: other clients were faster or have reserved it, or a policy or a trigger drops the writes",
                self.key
            )));
        }
        if count >= CONFLICTS_BEFORE_RESERVING {
            sleep(Duration::from_millis(Environment::default().random()? % (1 << (count - 1).min(5)))).await;
            // The read and the swap may each wait for another key's request on the connection.
            self.reserve(since, (5 * round_trip + Duration::from_millis(50)).min(MAX_RESERVATION)).await;
        }
        Ok(())
    }

    /// Ends the reservation of a batch that has needed no swap after all.
    async fn end_reservation(&self, conflicts: Option<Conflicts>) {
        if let Some(Conflicts { count: CONFLICTS_BEFORE_RESERVING.., since, .. }) = conflicts {
            self.reserve(since, Duration::ZERO).await;
        }
    }

    async fn reserve(&self, since: Duration, duration: Duration) {
        if let Err(error) = in_time(self.store.reserve(self.key, since, duration)).await {
            tracing::debug!(
                "the reservation of key {} wasn't changed, so a swap may fail again: {error}",
                self.key
            );
        }
    }
}

impl Guess {
    fn is_likely(&self, now: Reading) -> bool {
        now.fastest_since(self.read.sent) < GUESS_AGE
            && self.busy_at.is_none_or(|at| now.fastest_since(at) < BUSY_GUESS_AGE)
    }
}

impl Read {
    fn duration(&self) -> Duration {
        self.moment.client.fastest_since(self.sent)
    }
}

/// Executes requests until the inbox is empty.
struct Task {
    shard: Arc<Shard>,
    batch: Vec<Pending>,
    is_finished: bool,
}

impl Task {
    async fn run(mut self) {
        // A release wakes both its caller and the next holder. Let their requests share a swap.
        if !lock(&self.shard.known).queues.is_empty() {
            yield_now().await;
        }
        let mut conflicts = None;
        while self.refill() {
            let batch = Vec::from_iter(self.batch.iter().map(|pending| &*pending.request));
            let attempt = tokio::select! {
                biased;
                attempt = self.shard.attempt(&batch, &mut conflicts) => attempt,
                () = self.shard.stalled.notified() => Ok(Attempt::Again),
            };
            let answers = match attempt {
                Ok(Attempt::Again) => continue,
                Ok(Attempt::Moved) => vec![Ok(None); batch.len()],
                Ok(Attempt::Done(outcomes)) => {
                    self.shard.answer_polls();
                    outcomes.into_iter().map(Some).map(Ok).collect()
                }
                Err(error) => {
                    conflicts = None;
                    vec![Err(error); batch.len()]
                }
            };
            for (pending, answer) in self.batch.drain(..).zip(answers) {
                // The caller may have left.
                drop(pending.answer.send(answer));
            }
            self.shard.end_reservation(conflicts.take()).await;
        }
        self.shard.end_reservation(conflicts).await;
    }

    /// Takes the next batch, which precedes its read: a lease counts from before the request. Returns false if nobody waits.
    fn refill(&mut self) -> bool {
        let mut inbox = lock(&self.shard.inbox);
        let (requests, mut additions) = (std::mem::take(&mut inbox.requests), 0);
        for pending in std::mem::take(&mut self.batch).into_iter().chain(requests) {
            if pending.answer.is_closed() {
                continue;
            }
            let is_addition = pending.request.effect().is_limited();
            additions += usize::from(is_addition);
            if is_addition && additions > MAX_ADDITIONS {
                inbox.requests.push_back(pending);
            } else {
                self.batch.push(pending);
            }
        }
        self.is_finished = self.batch.is_empty();
        inbox.has_task = !self.is_finished;
        inbox.has_task
    }
}

/// The task ends with its runtime. Callers on another one then ask again, which starts a new task.
impl Drop for Task {
    fn drop(&mut self) {
        if !self.is_finished {
            *lock(&self.shard.inbox) = Inbox::default();
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
