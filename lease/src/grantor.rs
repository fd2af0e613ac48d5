//! Measures how long leases last, on the node that leads.
//!
//! Renewals are frequent, so they shouldn't be written to a log. But then only the leader knows of them, and a new leader
//! must not end a lease that its predecessor has just renewed. A [`Grantor`] therefore gives every lease a full TTL when it takes
//! over. Ending a lease late is harmless; ending it early would allow two holders.
//!
//! Use it like this:
//!
//! 1. When your node becomes the leader, propose [`Upkeep::Lead`] with a number that is larger than that of all earlier leaders. Once it
//!    is applied, create the grantor.
//! 2. After each operation that the table applies, call [`started`](Grantor::started).
//! 3. When holders ask for a renewal, first confirm that your node still leads, as for a linearizable read. Then call
//!    [`renew`](Grantor::renew) for all of them.
//! 4. Call [`poll`](Grantor::poll) when [`next_poll`](Grantor::next_poll) says so, and propose what it returns.
//! 5. When your node no longer leads, drop the grantor.
//!
//! The grantor's clock must not run too fast. [`Clock`] uses two clocks, so that it doesn't matter if one of them jumps.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use synod_traits::time::Instant;

pub use crate::clock::Clock;
use crate::table::{Claim, Id, Operation, Refused, Table, Timer, Upkeep};
use crate::wheel::Wheel;

/// How many claims one request ends at most, so that it doesn't delay others.
const BATCH: usize = 1000;
/// How many timers and leases one poll looks at.
const BUDGET: usize = 4000;
/// How long to wait before a request is repeated that had no effect.
const REPEAT: Duration = Duration::from_secs(3);
/// The remaining time of longer leases is stored this often.
const SHORTEN: Duration = Duration::from_secs(300);

/// The timers of all leases. Creating it takes constant time, even for millions of leases.
#[derive(Debug)]
pub struct Grantor {
    number: u64,
    since: Instant,
    /// The latest time that any caller has seen. Two threads may read the clock in one order and call us in another.
    now: Instant,
    /// Leases in slots below this one have a timer. Invariant: so do all that started later than this grantor.
    scanned: u32,
    timers: Wheel,
    /// The ends of long leases, whose timers fire earlier to store the remaining time.
    ends: BTreeMap<u32, Instant>,
    /// Claims that a request of ours may end or shorten. Only the log knows whether a renewal comes first.
    asked: BTreeSet<u32>,
}

/// The answer to a renewal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Renewal {
    /// The claim is renewed.
    Renewed(Claim),
    /// Propose this operation, and answer with its result.
    Ask(Operation),
}

impl Grantor {
    /// Starts to measure. `number` is that of [`Upkeep::Lead`], which must have been applied.
    pub fn new(number: u64, now: Instant) -> Self {
        let (ends, asked) = (BTreeMap::new(), BTreeSet::new());
        Self { number, since: now, now, scanned: 0, timers: Wheel::default(), ends, asked }
    }

    /// Starts the TTLs of claims that an operation has changed, and clears the list. See [`Table::apply`].
    pub fn started(&mut self, now: Instant, table: &Table, changed: &mut Vec<u32>) {
        let now = self.advance(now);
        for slot in changed.drain(..) {
            if let Some(entry) = table.entry(slot) {
                self.asked.remove(&slot);
                self.measure(slot, now, entry.left());
            }
        }
    }

    /// Renews a claim without writing to the log. Takes constant time.
    ///
    /// # Errors
    /// The claim has ended, or was revoked.
    pub fn renew(&mut self, now: Instant, table: &Table, id: Id) -> Result<Renewal, Refused> {
        let entry = table.renewable(id)?;
        if entry.left() < entry.ttl() || self.asked.contains(&id.slot) {
            return Ok(Renewal::Ask(Operation::Renew(id)));
        }
        let now = self.advance(now);
        self.measure(id.slot, now, entry.ttl());
        Ok(Renewal::Renewed(entry.claim(id.slot)))
    }

    /// Returns a request for the table if it is time for one. Call this again until it returns `None`.
    pub fn poll(&mut self, now: Instant, table: &Table) -> Option<Upkeep> {
        let now = self.advance(now);
        let mut budget = BUDGET;
        self.scan(table, &mut budget);
        let mut left = Vec::new();
        while left.len() < BATCH {
            let Some(slot) = self.timers.poll(now, &mut budget) else { break };
            let end = self.ends.remove(&slot).unwrap_or(now);
            let Some(entry) = table.entry(slot) else {
                self.asked.remove(&slot);
                continue;
            };
            let remaining = end.since(now);
            left.push((Timer { slot, renewed: entry.renewed() }, remaining));
            self.asked.insert(slot);
            self.measure(slot, now, if remaining.is_zero() { REPEAT } else { remaining });
        }
        (!left.is_empty()).then_some(Upkeep::Elapsed { grantor: self.number, left })
    }

    /// When to call [`poll`](Self::poll) again. `None` if nothing ends before the next operation.
    pub fn next_poll(&self, table: &Table) -> Option<Instant> {
        if self.scanned < table.slots() { Some(self.since) } else { self.timers.next_poll() }
    }

    fn advance(&mut self, now: Instant) -> Instant {
        self.now = self.now.max(now);
        self.now
    }

    /// Starts timers for claims that are older than this grantor.
    fn scan(&mut self, table: &Table, budget: &mut usize) {
        while self.scanned < table.slots() && *budget > 0 {
            let slot = self.scanned;
            self.scanned += 1;
            *budget -= 1;
            if let Some(entry) = table.entry(slot).filter(|_| !self.timers.is_set(slot)) {
                self.measure(slot, self.since, entry.left());
            }
        }
    }

    fn measure(&mut self, slot: u32, from: Instant, left: Duration) {
        self.timers.set(slot, from.plus(left.min(SHORTEN)));
        if left > SHORTEN {
            self.ends.insert(slot, from.plus(left));
        } else {
            self.ends.remove(&slot);
        }
    }
}
