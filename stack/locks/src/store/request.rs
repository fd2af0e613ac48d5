//! What callers ask of one key, and how a batch of such requests changes its value.

use synod_lease::cas::{CasError, Moment, Observer, StoredClaims};
use synod_lease::table::{Acquire, Claim, Id, Operation, Refused};

use super::contents::Contents;
use super::interface::Stored;
use super::limits::{Effect, check_growth, has_room};
use crate::error::LockError;
use crate::holders::{is_exempt, is_minimum_hold};

pub(super) struct Request {
    /// The name of the lock.
    pub(super) name: String,
    pub(super) action: Action,
    /// See [`Locks::trust_server_clock`](crate::Locks::trust_server_clock).
    pub(super) is_trusted: bool,
}

pub(super) enum Action {
    Apply(Operation),
    /// Removes the claim that this request may have made.
    Withdraw(Acquire),
    /// Makes a claim that nobody renews or releases.
    Hold(Acquire),
    Save {
        id: Id,
        number: u64,
        value: Vec<u8>,
    },
    /// Reads the key for its waiters, and ends the leases that are over.
    Poll,
}

/// The claim that a request concerns, if there is one.
pub(super) type Outcome = Result<Option<Claim>, CasError>;

/// The outcomes of a batch, and what must be stored before they hold.
pub(super) struct Plan {
    pub(super) outcomes: Vec<Outcome>,
    pub(super) contents: Contents,
    pub(super) value: Option<Vec<u8>>,
}

/// A value that was read, and the limit of its size.
#[derive(Clone, Copy)]
pub(super) struct Basis<'a> {
    pub(super) key: u8,
    pub(super) stored: &'a Stored,
    pub(super) now: Moment,
    pub(super) capacity: usize,
}

pub(super) fn plan(observer: &mut Observer, basis: Basis<'_>, batch: &[&Request]) -> Result<Plan, LockError> {
    let Basis { key, stored, now, capacity } = basis;
    let mut contents = Contents::decode(key, stored.value.as_deref())?;
    let before = contents.record.clone();
    observer.observe(&mut contents.record, now);
    observer.end_abandoned(&mut contents.record, now);
    end_minimum_holds(observer, &mut contents.record, now);
    let len = stored.value.as_ref().map_or(0, Vec::len);
    let has_room = has_room(len, batch.iter().map(|request| request.effect()), capacity);
    let (mut outcomes, mut has_saved) = (Vec::with_capacity(batch.len()), false);
    for request in batch {
        let now = if request.is_trusted { stored.trusted(now) } else { now };
        if request.trusts_clock() {
            contents.record.trust_clock(&request.name, now);
        }
        let outcome = match has_room || !request.effect().is_limited() {
            true => request.apply(observer, &mut contents, now),
            false => request.apply_within(capacity, observer, &mut contents, now)?,
        };
        has_saved |= outcome.is_ok() && matches!(request.action, Action::Save { .. });
        outcomes.push(outcome);
    }
    // Write even after a refusal if other leases have changed, because a lock delay begins only when the expiry is stored.
    let value = (has_saved || contents.record != before).then(|| contents.encode()).transpose()?;
    Ok(Plan { outcomes, contents, value })
}

impl Request {
    pub(super) fn effect(&self) -> Effect {
        match self.action {
            Action::Apply(Operation::Acquire(_)) | Action::Hold(_) => Effect::Claims,
            Action::Apply(Operation::Renew(_)) => Effect::Renews,
            Action::Apply(Operation::Attach { .. } | Operation::Transfer { .. }) | Action::Save { .. } => {
                Effect::Adds
            }
            Action::Apply(Operation::Release(_) | Operation::Revoke(_))
            | Action::Withdraw(_)
            | Action::Poll => Effect::Removes,
        }
    }

    /// Whether the store's clock ends the leases on this lock.
    fn trusts_clock(&self) -> bool {
        match &self.action {
            Action::Apply(Operation::Acquire(wanted)) => self.is_trusted || is_exempt(&wanted.owner),
            _ => self.is_trusted,
        }
    }

    fn apply(&self, observer: &mut Observer, contents: &mut Contents, now: Moment) -> Outcome {
        let record = &mut contents.record;
        let claim = match &self.action {
            Action::Apply(operation) => observer.apply(record, operation, now)?,
            Action::Withdraw(wanted) => return withdraw(observer, record, wanted, now),
            // The answer to an earlier attempt was lost, possibly in a restart.
            Action::Hold(wanted) if claim_of(record, wanted).is_some() => return Ok(None),
            // A hold protects nothing, so it doesn't wait for the holds that the store may have lost.
            Action::Hold(wanted) => {
                observer.apply(record, &Operation::Acquire(wanted.clone()), now.in_first_epoch())?
            }
            Action::Save { id, number, value } => {
                observer.check(record, *id, now)?;
                contents.saved.save(record.table(), *id, *number, value.clone())?
            }
            Action::Poll => return Ok(None),
        };
        Ok(Some(claim))
    }

    /// Like [`apply`](Self::apply), but undoes a change that exceeds a limit.
    fn apply_within(
        &self,
        capacity: usize,
        observer: &mut Observer,
        contents: &mut Contents,
        now: Moment,
    ) -> Result<Outcome, LockError> {
        let mut before = contents.clone();
        let outcome = self.apply(observer, contents, now);
        if outcome.is_err() {
            return Ok(outcome);
        }
        let len = contents.encode()?.len();
        match check_growth(contents, &self.name, self.effect(), len, capacity) {
            Err(refused) if len > before.encode()?.len() => {
                *contents = before;
                // The claims of crashed processes take room until somebody has watched them.
                let waits =
                    self.effect() == Effect::Claims && !overdue_claims(&contents.record, now).is_empty();
                Ok(Err(if waits { CasError::NotYet } else { refused.into() }))
            }
            _ => Ok(outcome),
        }
    }
}

fn withdraw(observer: &mut Observer, record: &mut StoredClaims, wanted: &Acquire, now: Moment) -> Outcome {
    let id = match claim_of(record, wanted) {
        Some(id) => id,
        // Making the claim first changes the record, so a swap that has timed out can't succeed later.
        None => {
            match observer.apply(record, &Operation::Acquire(Acquire { wait: true, ..wanted.clone() }), now) {
                Ok(claim) => claim.id,
                Err(_) => return Err(Refused::Ended.into()),
            }
        }
    };
    observer.apply(record, &Operation::Release(id), now).map(Some)
}

fn claim_of(record: &StoredClaims, wanted: &Acquire) -> Option<Id> {
    record.table().claims(&wanted.name).find(|(_, entry)| entry.owner() == wanted.owner).map(|(id, _)| id)
}

/// The store's clock ends these claims for every client. Otherwise the next run of a job would have to watch one for its whole length.
fn end_minimum_holds(observer: &mut Observer, record: &mut StoredClaims, now: Moment) {
    let is_hold = |id: &Id| record.table().get(*id).is_some_and(|it| is_minimum_hold(it.name(), it.owner()));
    for id in Vec::from_iter(overdue_claims(record, now).into_iter().filter(is_hold)) {
        let released = observer.apply(record, &Operation::Release(id), now);
        debug_assert!(released.is_ok(), "the claim was just found");
    }
}

fn overdue_claims(record: &StoredClaims, now: Moment) -> Vec<Id> {
    let table = record.table();
    let claims = table.names(None).flat_map(|name| table.claims(name));
    claims.map(|(id, _)| id).filter(|id| record.seems_over(*id, now)).collect()
}
