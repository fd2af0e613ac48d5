//! Locks in a store that offers only reads and compare-and-swap, such as a database.
//!
//! This is the protocol beneath `synod::Locks::on`, which most programs should use. There is no grantor. For each operation, a client
//!
//! 1. reads a [`StoredClaims`], and then its own clock,
//! 2. calls [`Observer::observe`] and [`Observer::apply`],
//! 3. writes the record if it has changed, provided that the store still has the same value *and the same epoch*, or else starts again,
//! 4. calls [`Observer::stored`].
//!
//! **A lease ends once a client has seen it unchanged for a whole TTL, on its own monotonic clock.** The store's wall clock only
//! tells a request that doesn't queue whether that wait is worthwhile.
//!
//! **A store may lose acknowledged writes when a new [epoch](Moment::epoch) begins.** A lost write may have granted a lock, so a
//! request isn't granted until the epoch is as old as the request's TTL plus lock delay. Holders whose claims have survived keep their locks, and
//! tokens continue above the epoch's beginning in microseconds. Those two rules do rely on the store's wall clock, and the first one
//! on all users of a lock having the same TTL.
//!
//! `spec/Cas.tla` specifies this.

use core::time::Duration;
use std::collections::BTreeMap;

use crate::clock::Reading;
use crate::holder::{Holder, Options};
use crate::table::{Acquire, Claim, Entry, Id, Operation, Refused, Table, Timer, Upkeep};

/// How far the first token of a new record lags behind the store's clock, at most. Starting near the clock keeps tokens growing even if a record
/// is deleted. The lag keeps the tokens of an old epoch from looking as if data had just been lost.
const FIRST_TOKEN_LAG: Duration = Duration::from_secs(60);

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
}

impl Moment {
    /// Creates a moment from the store's epoch, the store's clock and the client's clocks.
    pub fn new(epoch: Duration, store: Duration, client: Reading) -> Self {
        Self { epoch, store, client }
    }
}

#[doc(hidden)]
#[deprecated(note = "use `StoredClaims`")]
pub type Record = StoredClaims;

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

    /// Whether a claim's TTL is over by the store's wall clock. That clock may be wrong, so this is no proof.
    pub fn seems_over(&self, id: Id, now: Moment) -> bool {
        let claim = self.table.get(id).zip(self.notes.get(&id.slot));
        claim.is_none_or(|(entry, note)| note.renewed_at.saturating_add(entry.term()) <= now.store)
    }

    /// Ends the claims on a lock that [seem over](Self::seems_over). Use this only for a lock whose second holder would do no harm.
    pub fn trust_clock(&mut self, name: &str, now: Moment) {
        let over = self.table.claims(name).filter(|(id, _)| self.seems_over(*id, now));
        self.expire(over.map(|(id, _)| id).collect(), now);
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
        for note in self.notes.values_mut() {
            note.is_doubtful = true;
        }
    }

    /// Ends these claims in reverse queue order, so that a lock doesn't pass to a claim that is about to end.
    fn expire(&mut self, ids: Vec<Id>, now: Moment) {
        for id in ids.into_iter().rev() {
            let Some(entry) = self.table.get(id) else { continue };
            let (term, timer) = (entry.term(), Timer { slot: id.slot, renewed: entry.renewed() });
            let upkeep = Upkeep::Elapsed { grantor: 0, left: vec![(timer, Duration::ZERO)] };
            let (index, mut changed) = (self.next_index(now), Vec::new());
            self.table.maintain(index, &upkeep, &mut changed);
            // If a lock delay begins here, date it back to when the lease ended by the store's clock.
            changed.retain(|slot| *slot != id.slot);
            if let Some(note) = self.notes.get_mut(&id.slot) {
                note.renewed_at = note.renewed_at.saturating_add(term).min(now.store);
            }
            self.note(index, changed, now);
        }
    }

    fn next_index(&self, now: Moment) -> u64 {
        let first = if self.index == 0 { now.store.saturating_sub(FIRST_TOKEN_LAG) } else { Duration::ZERO };
        let floor = u64::try_from(now.epoch.max(first).as_micros()).unwrap_or(u64::MAX);
        self.index.max(floor).saturating_add(1)
    }

    /// Records that the operation at `index` has started the TTLs of the claims in these slots.
    fn note(&mut self, index: u64, changed: Vec<u32>, now: Moment) {
        self.index = index;
        let note = Note { renewed_at: now.store, is_doubtful: false };
        self.notes.extend(changed.into_iter().map(|slot| (slot, note)));
        self.notes.retain(|slot, _| self.table.entry(*slot).is_some());
    }
}

/// What one client knows about one record.
#[derive(Debug, Default)]
pub struct Observer {
    /// The current epoch, and since when this client knows it.
    epoch: Option<(Duration, Reading)>,
    /// The last renewal of each claim, and since when this client knows it.
    seen: BTreeMap<Id, (u64, Reading)>,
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
        self.seen.retain(|id, seen| record.table.get(*id).is_some_and(|entry| entry.renewed() == seen.0));
        self.own.retain(|id, _| record.table.get(*id).is_some());
        let mut over = Vec::new();
        for (id, entry) in record.claims() {
            let (_, since) = *self.seen.entry(id).or_insert((entry.renewed(), now.client));
            if now.client.slowest_since(since) >= entry.term() {
                over.push(id);
            }
        }
        if record.epoch != now.epoch {
            record.enter_epoch(now);
        }
        record.expire(over, now);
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
        self.own.insert(claim.id, Holder::new(sent, claim.term, Options::default()));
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

    /// Whether the epoch is old enough that a lease like `wanted`, granted in an earlier epoch, is over. The age is also measured on the
    /// client's clock, in case the store's clock has stepped back.
    fn is_open(&self, wanted: &Acquire, now: Moment) -> bool {
        let known_for = self.epoch.map(|(_, since)| now.client.slowest_since(since)).unwrap_or_default();
        now.store.saturating_sub(now.epoch).max(known_for) >= wanted.term.saturating_add(wanted.rest)
    }
}
