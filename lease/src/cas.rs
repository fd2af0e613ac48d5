//! Locks in a store that offers only reads and compare-and-swap, such as a database.
//!
//! This is the protocol beneath `synod_locks::Locks::on`, which most programs should use. There is no grantor. For each operation, a client
//!
//! 1. reads a [`StoredClaims`], and then its own clock,
//! 2. calls [`Observer::observe`] and [`Observer::apply`],
//! 3. writes the record if it has changed, provided that the store still has the same value *and the same epoch*, or else starts again,
//! 4. calls [`Observer::stored`].
//!
//! **A lease ends once clients have seen it unchanged for a whole TTL, on their own monotonic clocks.** A client stores how far it has got,
//! so processes that live for less than a TTL end a lease together. The store's wall clock only tells them whether that is worthwhile,
//! unless they call [`StoredClaims::trust_clock`].
//!
//! **A store may lose acknowledged writes when a new [epoch](Moment::epoch) begins.** A lost write may have granted a lock, so a
//! request isn't granted until the epoch is as old as the [longest TTL](Moment::with_max_ttl) plus the request's lock delay. That wait does
//! rely on the store's wall clock. Holders whose claims have survived keep their locks.
//!
//! **Tokens follow the store's clock**, in microseconds since 1970. So they keep growing if a record is lost, or an old one returns.
//!
//! `spec/Cas.tla` specifies this.

use core::time::Duration;
use std::collections::BTreeMap;

use crate::clock::Reading;
use crate::holder::{Holder, Options};
use crate::table::{Acquire, Claim, Entry, Id, Operation, Refused, Table, Timer, Upkeep};

/// How much of an overdue lease a client watches before it stores its progress.
const WATCH_STEP: Duration = Duration::from_millis(250);

/// When a record was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Moment {
    /// When the store's current epoch began, as the time since 1970. No write since then has been lost.
    pub epoch: Duration,
    /// The store's wall clock during the read, as the time since 1970.
    pub store: Duration,
    /// The client's clocks *after* the read.
    pub client: Reading,
    /// How much later than `store` the store's clock may be.
    uncertainty: Duration,
    /// How long before `epoch` the store has last lost a write, if the caller knows that.
    complete_for: Duration,
    is_first_epoch: bool,
    max_ttl: Duration,
}

impl Moment {
    /// Creates a moment from the store's epoch, the store's clock and the client's clocks.
    pub fn new(epoch: Duration, store: Duration, client: Reading) -> Self {
        Self {
            epoch,
            store,
            client,
            uncertainty: Duration::ZERO,
            complete_for: Duration::ZERO,
            is_first_epoch: false,
            max_ttl: Duration::ZERO,
        }
    }

    /// The moment for a client that skips step 1, and begins at `now` with the record that it has stored last. `self` is the moment of its
    /// last read, which it sent at `sent`. A refusal may then be out of date, and only a successful swap confirms the answer.
    #[must_use]
    pub fn extrapolate(self, sent: Reading, now: Reading) -> Self {
        let (least, most) = (now.slowest_since(self.client), now.fastest_since(sent));
        let uncertainty = most.saturating_add(most / 1000).saturating_sub(least);
        Self { store: self.store.saturating_add(least), client: now, uncertainty, ..self }
    }

    /// Declares the longest TTL that any client of the store may use. Without it, all users of a lock must have the same TTL.
    #[must_use]
    pub fn with_max_ttl(self, max_ttl: Duration) -> Self {
        Self { max_ttl, ..self }
    }

    /// Declares that no lease was granted before this epoch, so requests needn't wait for it to age. If that is wrong, a lock can have two
    /// holders during the first TTL.
    #[must_use]
    pub fn in_first_epoch(self) -> Self {
        Self { is_first_epoch: true, ..self }
    }

    /// Declares that the store has lost no write since this earlier epoch began, for example because it was only shut down and started.
    /// Requests then wait for that epoch to age. If that is wrong, a lock can have two holders during the first TTL.
    #[must_use]
    pub fn continuing(self, epoch: Duration) -> Self {
        Self { complete_for: self.epoch.saturating_sub(epoch), ..self }
    }
}

/// The value of one key, with the claims on any number of locks. A missing key is the default record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename = "Record"))]
pub struct StoredClaims {
    table: Table,
    /// The index of the last operation.
    index: u64,
    epoch: Duration,
    /// Bookkeeping for each claim, by its slot.
    notes: BTreeMap<u32, Note>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct Note {
    /// When the claim's TTL began, by the store's clock.
    renewed_at: Duration,
    /// The claim is from an earlier epoch, so a lost write may have ended it.
    is_doubtful: bool,
}

/// Why an operation has no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CasError {
    /// The operation was refused.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// An earlier lease may still be valid. Repeat the operation with the same observer. The wait ends within that lease's TTL plus lock delay.
    #[error("an earlier lease may still be valid")]
    NotYet,
}

impl StoredClaims {
    /// Who holds what.
    pub fn table(&self) -> &Table {
        &self.table
    }

    /// The part of this record that has the locks with these names. Ids stay valid in it, and tokens go on growing.
    #[must_use]
    pub fn filter(&self, keeps: impl Fn(&str) -> bool) -> Self {
        let mut part = self.clone();
        part.table.retain(keeps);
        part.forget_ended();
        part
    }

    /// Whether a claim's TTL is over by the store's wall clock. That clock may be wrong, so this is no proof.
    pub fn seems_over(&self, id: Id, now: Moment) -> bool {
        self.table.get(id).is_none_or(|entry| self.age(id, now) >= entry.ttl())
    }

    /// Ends the claims on a lock that [seem over](Self::seems_over). If the store's clock has stepped forward, their holders may still be
    /// working. Call it after [`Observer::observe`].
    pub fn trust_clock(&mut self, name: &str, now: Moment) {
        // The second round ends a lock delay.
        for _ in 0..2 {
            let over = self
                .table
                .claims(name)
                .filter(|(id, entry)| now.store.saturating_sub(self.latest_start(*id, now)) >= entry.ttl());
            self.expire(over.map(|(id, _)| id).collect(), now);
        }
    }

    /// How long ago a claim's TTL began, by the store's clock.
    fn age(&self, id: Id, now: Moment) -> Duration {
        self.notes.get(&id.slot).map_or(Duration::MAX, |note| now.store.saturating_sub(note.renewed_at))
    }

    /// When a claim's TTL began at the latest, by the store's clock. A doubtful claim may have been renewed in a lost write.
    fn latest_start(&self, id: Id, now: Moment) -> Duration {
        let noted = self.notes.get(&id.slot).map_or_default(|note| note.renewed_at);
        if self.is_doubtful(id) { noted.max(self.epoch.saturating_sub(now.complete_for)) } else { noted }
    }

    fn claims(&self) -> impl Iterator<Item = (Id, &Entry)> {
        self.table.names(None).flat_map(|name| self.table.claims(name))
    }

    fn is_doubtful(&self, id: Id) -> bool {
        self.notes.get(&id.slot).is_some_and(|note| note.is_doubtful)
    }

    /// Moves the record to the store's new epoch, marks granted claims as doubtful, and drops waiting ones, whose owners will ask again. A
    /// waiting claim may have been granted in a lost write, or could be granted too early in the new epoch.
    fn enter_epoch(&mut self, now: Moment) {
        self.epoch = now.epoch;
        let waiting = self.claims().filter(|(_, entry)| entry.token().is_none());
        self.expire(waiting.map(|(id, _)| id).collect(), now);
        for (slot, note) in &mut self.notes {
            note.is_doubtful = true;
            self.table.forget_elapsed(*slot);
        }
    }

    /// Ends these claims in reverse queue order, so that a lock doesn't pass to a claim that is about to end.
    fn expire(&mut self, ids: Vec<Id>, now: Moment) {
        for id in ids.into_iter().rev() {
            let Some(entry) = self.table.get(id) else { continue };
            let ended_at = self.latest_start(id, now).saturating_add(entry.ttl());
            let (index, mut changed) = (self.next_index(now), Vec::new());
            self.table.maintain(index, &elapsed(id, entry, Duration::ZERO), &mut changed);
            // If a lock delay begins here, date it back to when the lease ended by the store's clock.
            changed.retain(|slot| *slot != id.slot);
            if let Some(note) = self.notes.get_mut(&id.slot) {
                note.renewed_at = ended_at.min(now.store);
            }
            self.note(index, changed, now);
        }
    }

    fn next_index(&self, now: Moment) -> u64 {
        let floor = now.store.max(now.epoch);
        self.index.max(u64::try_from(floor.as_micros()).unwrap_or(u64::MAX)).saturating_add(1)
    }

    /// Records that the operation at `index` has started the TTLs of the claims in these slots.
    fn note(&mut self, index: u64, changed: Vec<u32>, now: Moment) {
        self.index = index;
        let note = Note { renewed_at: now.store.saturating_add(now.uncertainty), is_doubtful: false };
        self.notes.extend(changed.into_iter().map(|slot| (slot, note)));
        self.forget_ended();
    }

    /// Keeps the record as small as its claims, however many it once had.
    fn forget_ended(&mut self) {
        self.table.shrink();
        self.notes.retain(|slot, _| self.table.entry(*slot).is_some());
    }
}

/// Says that a claim has at most this much time left.
fn elapsed(id: Id, entry: &Entry, left: Duration) -> Upkeep {
    Upkeep::Elapsed { grantor: 0, left: vec![(Timer { slot: id.slot, renewed: entry.renewed() }, left)] }
}

/// How soon the owner of a waiting claim must notice its grant.
fn confirm_timeout(entry: &Entry) -> Duration {
    (entry.ttl() / 8).clamp(Duration::from_millis(500), Duration::from_secs(2))
}

/// A claim that this client has seen unchanged. It has at most `left` from `since` on.
#[derive(Clone, Copy, Debug)]
struct Seen {
    renewed: u64,
    since: Reading,
    left: Duration,
}

impl Seen {
    /// Returns how much time the claim has left. Another client may have watched it for longer.
    fn update(&mut self, stored: Duration, now: Reading) -> Duration {
        let own = self.left.saturating_sub(now.slowest_since(self.since));
        if stored < own {
            (self.since, self.left) = (now, stored);
        }
        own.min(stored)
    }
}

/// What one client knows about one record.
#[derive(Clone, Debug, Default)]
pub struct Observer {
    /// The current epoch, and since when this client knows it.
    epoch: Option<(Duration, Reading)>,
    seen: BTreeMap<Id, Seen>,
    /// The claims that this client has made or renewed.
    own: BTreeMap<Id, Holder>,
}

impl Observer {
    /// Looks at a record as the store had it, and ends the leases that have been unchanged for their TTL.
    pub fn observe(&mut self, record: &mut StoredClaims, now: Moment) {
        if self.epoch.is_none_or(|(epoch, _)| epoch != now.epoch) {
            self.epoch = Some((now.epoch, now.client));
            // A claim that looks unchanged may have been renewed in a lost write.
            self.seen.clear();
        }
        if record.epoch != now.epoch {
            record.enter_epoch(now);
        }
        self.seen.retain(|id, seen| record.table.get(*id).is_some_and(|it| it.renewed() == seen.renewed));
        self.own.retain(|id, _| record.table.get(*id).is_some());
        let (mut over, mut progress) = (Vec::new(), Vec::new());
        for (id, entry) in record.claims() {
            let first = Seen { renewed: entry.renewed(), since: now.client, left: entry.left() };
            let left = self.seen.entry(id).or_insert(first).update(entry.left(), now.client);
            if left.is_zero() {
                over.push(id);
            } else if entry.left() - left >= WATCH_STEP && record.seems_over(id, now) {
                progress.push(elapsed(id, entry, left));
            }
        }
        for upkeep in progress {
            record.table.maintain(record.index, &upkeep, &mut Vec::new());
        }
        record.expire(over, now);
    }

    /// Ends the claims of other clients that seem to have exited while they waited. Otherwise each of those would get the lock in turn, and
    /// keep it for a TTL. Call it after [`observe`](Self::observe).
    ///
    /// The store's clock decides this, but it ends no lease that is in use, provided that waiters learn of their grant only by renewing
    /// their claims. A waiter whose claim has ended by mistake asks again, and loses its place.
    pub fn end_abandoned(&self, record: &mut StoredClaims, now: Moment) {
        let mut abandoned = Vec::new();
        for name in record.table.names(None) {
            // A waiter that is alive would have ended an abandoned grant in time.
            let mut is_deserted = false;
            for (id, entry) in record.table.claims(name).filter(|(id, _)| !self.own.contains_key(id)) {
                let age = record.age(id, now);
                // The operation that has granted it from the queue is the last one. A lost write may have been later.
                let is_unconfirmed = entry.token() == Some(entry.renewed())
                    && id.index() < entry.renewed()
                    && !record.is_doubtful(id);
                if is_unconfirmed && age >= confirm_timeout(entry) {
                    is_deserted |= age >= 2 * confirm_timeout(entry);
                    abandoned.push(id);
                } else if entry.token().is_none() && (is_deserted || age >= entry.ttl()) {
                    abandoned.push(id);
                }
            }
        }
        for id in abandoned.into_iter().rev() {
            let (index, mut changed) = (record.next_index(now), Vec::new());
            if record.table.apply(index, &Operation::Release(id), &mut changed).is_ok() {
                record.note(index, changed, now);
            }
        }
    }

    /// Applies an operation to a record that this client has just [observed](Self::observe). It takes effect once the record is stored.
    ///
    /// # Errors
    /// See [`CasError`]. The record is unchanged then.
    pub fn apply(
        &mut self,
        record: &mut StoredClaims,
        operation: &Operation,
        now: Moment,
    ) -> Result<Claim, CasError> {
        match operation {
            Operation::Acquire(wanted) => self.admit(record, wanted, now)?,
            Operation::Renew(id) | Operation::Attach { id, .. } | Operation::Transfer { id, .. } => {
                self.check(record, *id, now)?;
            }
            Operation::Release(id) => drop(self.own.remove(id)),
            Operation::Revoke(_) => {}
        }
        let (index, mut changed) = (record.next_index(now), Vec::new());
        let claim = record.table.apply(index, operation, &mut changed)?;
        if let Operation::Transfer { id, .. } = operation {
            self.own.remove(id);
        }
        record.note(index, changed, now);
        Ok(claim)
    }

    /// Checks that a claim may still act, before you change data that is stored together with the record.
    ///
    /// # Errors
    /// [`Refused::Ended`] if a lost write may have ended the claim. A claim from an earlier epoch passes only if its lease has been valid
    /// without a gap.
    pub fn check(&self, record: &StoredClaims, id: Id, now: Moment) -> Result<(), Refused> {
        let is_valid = self.own.get(&id).is_some_and(|holder| !holder.left(now.client).is_zero());
        if record.is_doubtful(id) && !is_valid { Err(Refused::Ended) } else { Ok(()) }
    }

    /// Notes that an [`Acquire`] or a renewal was stored. `sent` is the time before the record was read.
    pub fn stored(&mut self, sent: Reading, claim: Claim) {
        self.own.insert(claim.id, Holder::new(sent, claim.ttl, Options::default()));
    }

    /// Takes over the epoch and the valid leases that the observer of a [part](StoredClaims::filter) of this record knows.
    pub fn absorb(&mut self, part: &Self, now: Reading) {
        if part.epoch.is_some_and(|(new, _)| self.epoch.is_none_or(|(old, _)| old != new)) {
            self.epoch = part.epoch;
            self.seen.clear();
        }
        self.own.extend(part.own.iter().map(|(id, holder)| (*id, holder.clone())));
        self.own.retain(|_, holder| !holder.left(now).is_zero());
    }

    /// Whether it is time to renew a claim of this client. Waiting claims need that too.
    pub fn is_due(&self, id: Id, now: Reading) -> bool {
        self.own.get(&id).is_none_or(|holder| holder.due_in(now).is_zero())
    }

    fn admit(&self, record: &StoredClaims, wanted: &Acquire, now: Moment) -> Result<(), CasError> {
        let claims = || record.table.claims(&wanted.name).map(|(id, _)| id);
        match record.table.turn(wanted) {
            Err(Refused::Held { .. }) if claims().all(|id| record.seems_over(id, now)) => {
                Err(CasError::NotYet)
            }
            Err(refused) => Err(refused.into()),
            // Sharing a doubtful claim, or asking for it again, could return an outdated token.
            Ok(_) if claims().any(|id| record.is_doubtful(id)) => Err(CasError::NotYet),
            Ok(_) if !self.is_open(wanted, now) => Err(CasError::NotYet),
            Ok(_) => Ok(()),
        }
    }

    /// Whether the epoch is old enough that every lease of an earlier epoch is over. The age is also measured on the
    /// client's clock, in case the store's clock has stepped back.
    fn is_open(&self, wanted: &Acquire, now: Moment) -> bool {
        let known_for = self.epoch.map_or_default(|(_, since)| now.client.slowest_since(since));
        let age = now.store.saturating_sub(now.epoch.saturating_sub(now.complete_for)).max(known_for);
        now.is_first_epoch || age >= wanted.ttl.max(now.max_ttl).saturating_add(wanted.lock_delay)
    }
}
