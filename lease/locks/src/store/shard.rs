//! Drives [`synod_lease::cas`] on one key of a store.

use std::time::Duration;

use synod_lease::cas::{CasError, Moment, Observer, StoredClaims};
use synod_lease::holder::Reading;
use synod_lease::table::{Claim, Id};
use tokio::sync::{Mutex, Notify};
use tokio::time::sleep;

use super::contents::{Contents, key_of};
use super::interface::{LockStore, Stored, in_time};
use super::limits::{Effect, check_growth};
use super::queues::Queues;
use crate::clock;
use crate::environment::Environment;
use crate::error::LockError;

/// How often an operation starts again because others were faster, before the caller has to pause.
const MAX_CONFLICTS: u32 = 16;
/// For how long after a read an update begins with the value that this process has written last.
const GUESS_AGE: Duration = Duration::from_secs(10);
/// The slowest read that serves for that. Tokens then lag behind the store's clock by its duration, which matters if that value is restored.
const GUESS_ERROR: Duration = Duration::from_millis(10);
/// The largest value that is kept for that, in bytes.
const GUESS_SIZE: usize = 4096;

#[derive(Default)]
pub(super) struct Shard {
    /// Held during each update, so that the tasks of one process don't conflict.
    known: Mutex<Known>,
    pub(super) written: Notify,
}

#[derive(Default)]
struct Known {
    observer: Observer,
    queues: Option<Queues>,
    /// The last read, with the value that was written since. If nobody else has written, an update needs one round trip instead of two.
    guess: Option<Read>,
}

struct Read {
    stored: Stored,
    sent: Reading,
    moment: Moment,
}

/// One lock in a store.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) store: &'a dyn LockStore,
    pub(super) name: &'a str,
    /// Whether the store's clock ends the leases on this lock.
    pub(super) trusts_clock: bool,
    /// Whether a store that looks new is taken for new.
    pub(super) trusts_new: bool,
}

/// Changes the contents of a key, or leaves them as they are and says why.
pub(super) type Change<'a> = dyn Fn(&mut Observer, &mut Contents, Moment) -> Outcome + Sync + 'a;
type Outcome = Result<Claim, CasError>;

impl Shard {
    pub(super) async fn update(
        &self,
        target: Target<'_>,
        effect: Effect,
        change: &Change<'_>,
    ) -> Result<Outcome, LockError> {
        let (key, known) = (key_of(target.name), &mut *self.known.lock().await);
        for conflicts in 0..MAX_CONFLICTS {
            let sent = clock::read();
            let guess = known.guess.take().filter(|read| sent.fastest_since(read.sent) < GUESS_AGE);
            let guessed = guess.as_ref().map(|read| read.moment.extrapolate(read.sent, sent));
            let mut read = match guess {
                Some(guess) => guess,
                None => target.read().await?,
            };
            let now = target.moment(&read, guessed);
            let (answer, write) = known.plan(target, &read.stored, now, effect, change)?;
            let Some((record, value)) = write else {
                match guessed {
                    Some(_) => continue,
                    None => return Ok(answer),
                }
            };
            if in_time(target.store.compare_and_swap(key, &read.stored, &value)).await? {
                if let (Ok(claim), Effect::Claims | Effect::Renews) = (&answer, effect) {
                    known.observer.stored(sent, *claim);
                }
                let is_contended = !Queues::update(&mut known.queues, &record).is_empty();
                let is_exact = read.moment.client.fastest_since(read.sent) <= GUESS_ERROR;
                if conflicts == 0 && !is_contended && is_exact && value.len() <= GUESS_SIZE {
                    read.stored.value = Some(value);
                    known.guess = Some(read);
                }
                self.written.notify_waiters();
                return Ok(answer);
            }
            back_off(conflicts).await?;
        }
        let why = format!(
            "{MAX_CONFLICTS} swaps of key {key} have failed in a row: other clients were faster, or a policy or a trigger drops the writes"
        );
        Err(LockError::Unavailable(why))
    }

    /// How long a queued claim can sleep. `None` if something has to be written: its grant, its renewal, or the end of another lease.
    pub(super) async fn pause(&self, target: Target<'_>, id: Id) -> Result<Option<Duration>, LockError> {
        let mut known = self.known.lock().await;
        if known.observer.is_due(id, clock::read()) {
            return Ok(None);
        }
        let pause = known.queues.as_ref().and_then(|queues| queues.pause(id));
        if pause != Some(Duration::ZERO) {
            return Ok(pause);
        }
        let read = target.read().await?;
        let mut record = Contents::decode(key_of(target.name), read.stored.value.as_deref())?.record;
        let before = record.clone();
        known.observe(target, &mut record, read.moment);
        Ok(Queues::update(&mut known.queues, &before).pause(id).filter(|_| record == before))
    }
}

/// A record, and the value that contains it.
type Write = (StoredClaims, Vec<u8>);

impl Known {
    /// Returns the answer to a change, and what must be stored before that answer holds.
    fn plan(
        &mut self,
        target: Target<'_>,
        stored: &Stored,
        now: Moment,
        effect: Effect,
        change: &Change<'_>,
    ) -> Result<(Outcome, Option<Write>), LockError> {
        let mut contents = Contents::decode(key_of(target.name), stored.value.as_deref())?;
        let before = contents.record.clone();
        self.observe(target, &mut contents.record, now);
        let observed = contents.record.clone();
        let mut answer = change(&mut self.observer, &mut contents, now);
        if answer.is_ok() {
            contents.saved.forget_deleted(contents.record.table());
            let (value, capacity) = (contents.encode()?, target.store.capacity());
            let has_grown = value.len() > stored.value.as_ref().map_or(0, Vec::len);
            match check_growth(&contents, target.name, effect, value.len(), capacity)
                .err()
                .filter(|_| has_grown)
            {
                None => return Ok((answer, Some((contents.record, value)))),
                // The claims of crashed processes take room until somebody has watched them.
                Some(_) if effect == Effect::Claims && has_overdue_claims(&observed, now) => {
                    (answer, contents.record) = (Err(CasError::NotYet), observed);
                }
                Some(refused) => return Ok((Err(refused.into()), None)),
            }
        }
        // Write even after a refusal if other leases have changed, because a lock delay begins only when the expiry is stored.
        if contents.record == before {
            return Ok((answer, None));
        }
        let value = contents.encode()?;
        Ok((answer, Some((contents.record, value))))
    }

    fn observe(&mut self, target: Target<'_>, record: &mut StoredClaims, now: Moment) {
        self.observer.observe(record, now);
        self.observer.end_abandoned(record, now);
        if target.trusts_clock {
            record.trust_clock(target.name, now);
        }
    }
}

impl Target<'_> {
    async fn read(self) -> Result<Read, LockError> {
        let sent = clock::read();
        let stored = in_time(self.store.read(key_of(self.name))).await?;
        Ok(Read { sent, moment: stored.moment(), stored })
    }

    fn moment(self, read: &Read, guessed: Option<Moment>) -> Moment {
        let now = guessed.unwrap_or(read.moment);
        if self.trusts_new && read.stored.looks_new { now.in_first_epoch() } else { now }
    }
}

fn has_overdue_claims(record: &StoredClaims, now: Moment) -> bool {
    let table = record.table();
    table.names(None).flat_map(|name| table.claims(name)).any(|(id, _)| record.seems_over(id, now))
}

/// The first conflict costs no pause. Later ones cost a random pause of up to 32 ms.
async fn back_off(conflicts: u32) -> Result<(), LockError> {
    if conflicts > 0 {
        let random = Environment::default().random()?;
        sleep(Duration::from_millis(random % (1 << conflicts.min(5)))).await;
    }
    Ok(())
}
