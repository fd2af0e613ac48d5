//! Who holds what: the part of a lock service that has to survive.
//!
//! If every node applies the same operations in the same order, every node knows the same holders. So a [`Table`] contains no clock:
//! it doesn't know how old a lease is, only how long it lasts. The [`grantor`](crate::grantor) measures the time, and asks the table
//! to end a lease.
//!
//! Each claim on a name is either granted or waiting. The claims on a name form a queue. The first one is granted. If it is shared, so
//! are the shared claims right behind it.
//!
//! ```text
//! "jobs/7"    shared   shared │ exclusive   shared
//!                     granted │ waiting
//! ```
//!
//! ```
//! use std::time::Duration;
//! use synod_lease::table::{Acquire, Operation, Refused, Table};
//!
//! let mut table = Table::default();
//! let mut changed = Vec::new(); // for the grantor
//! let acquire = |owner| Operation::Acquire(Acquire::new("jobs/7", owner, Duration::from_secs(10)));
//!
//! let claim = table.apply(1, &acquire("worker 1"), &mut changed)?;
//! assert_eq!(claim.token, Some(1));
//! let refused = table.apply(2, &acquire("worker 2"), &mut changed);
//! assert!(matches!(refused, Err(Refused::Held { by, .. }) if by == "worker 1"));
//!
//! table.apply(3, &Operation::Release(claim.id), &mut changed)?;
//! assert_eq!(table.apply(4, &acquire("worker 2"), &mut changed)?.token, Some(4));
//! # Ok::<(), Refused>(())
//! ```
//!
//! The feature `serde` serializes a table and its operations.

mod chunks;
mod limits;
mod operation;
mod queue;
mod slots;

use core::ops::Bound;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use synod_traits::cow_map::CowMap;

use limits::check_owner;
pub use limits::{
    MAX_CLAIMS, MAX_ITEM, MAX_ITEMS, MAX_NAME, MAX_QUEUE, MAX_TTL, MIN_TTL, Refused, check_len,
};
pub use operation::{Acquire, Claim, Id, Mode, Operation, Timer, Upkeep};
use queue::Queue;
use slots::Slots;

/// All claims on all locks. For n names and q claims on a name, asking for a lock and passing it on take `O(log n + log q)`.
/// Leaving the middle of a queue, a transfer and a refusal take up to `O(q)`.
///
/// A clone shares its memory with the original, and copies one pointer for 128 claims. So a snapshot doesn't pause a large table.
#[derive(Clone, Default, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Table {
    entries: Slots<Entry>,
    grantor: u64,
    /// The claims on each name, in order. Invariant: no queue is empty.
    queues: CowMap<Arc<str>, Queue>,
}

/// What a request for a lock leads to.
pub(crate) enum Turn {
    /// The owner already has this claim.
    Again(Id),
    /// The lock is granted at once.
    Now {
        /// The token of the current holders, if the lock is already shared.
        shared: Option<u64>,
    },
    /// The owner waits.
    Later,
}

/// A claim in the table.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Entry {
    name: Arc<str>,
    owner: Box<str>,
    claimed: u64,
    token: Option<u64>,
    renewed: u64,
    mode: Mode,
    revoked: bool,
    #[cfg_attr(feature = "serde", serde(rename = "term"))]
    ttl: Duration,
    left: Duration,
    #[cfg_attr(feature = "serde", serde(rename = "rest"))]
    lock_delay: Duration,
    items: BTreeMap<Box<str>, Box<[u8]>>,
}

impl Entry {
    /// The name of the lock.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The owner of the claim. Empty during the lock delay after a holder has disappeared.
    pub fn owner(&self) -> &str {
        &self.owner
    }

    /// The fencing token. `None` while the claim waits.
    pub fn token(&self) -> Option<u64> {
        self.token
    }

    /// Whether others can share the lock.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// The TTL. The holder must renew the lease more often than this.
    #[doc(alias = "term")]
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// What the owner has attached, by key.
    pub fn items(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.items.iter().map(|(key, value)| (&**key, &**value))
    }

    /// The TTL plus the lock delay.
    pub(crate) fn lasts(&self) -> Duration {
        self.ttl.saturating_add(self.lock_delay)
    }

    /// The TTL plus lock delay that this claim would have after its owner repeated the request as `wanted`.
    pub(crate) fn closed_for(&self, wanted: &Acquire) -> Duration {
        self.ttl.max(wanted.ttl).saturating_add(self.lock_delay.max(wanted.lock_delay))
    }

    /// An upper bound of the time that was left at the last operation on this claim.
    pub(crate) fn left(&self) -> Duration {
        self.left
    }

    /// The index of the last operation that restarted this claim's TTL.
    pub(crate) fn renewed(&self) -> u64 {
        self.renewed
    }

    /// This claim, as its owner sees it.
    pub(crate) fn claim(&self, slot: u32) -> Claim {
        Claim { id: Id { slot, claimed: self.claimed }, token: self.token, ttl: self.ttl }
    }

    fn restart(&mut self, index: u64) {
        self.renewed = index;
        self.left = self.ttl;
    }

    fn attach(&mut self, key: &str, value: Option<&[u8]>) -> Result<(), Refused> {
        let Some(value) = value else {
            self.items.remove(key);
            return Ok(());
        };
        if !self.items.contains_key(key) {
            check_len("the number of items", self.items.len() + 1, MAX_ITEMS)?;
        }
        self.items.insert(key.into(), value.into());
        Ok(())
    }
}

impl Table {
    /// Applies what a client asked for. `index` must grow from call to call: use the position in your replicated log.
    ///
    /// The slots of claims whose TTL starts now are added to `changed`. [`Grantor::started`](crate::grantor::Grantor::started) takes them
    /// on the leader. Clear the list elsewhere.
    ///
    /// # Errors
    /// The operation was refused, and nothing has changed.
    pub fn apply(
        &mut self,
        index: u64,
        operation: &Operation,
        changed: &mut Vec<u32>,
    ) -> Result<Claim, Refused> {
        match operation {
            Operation::Acquire(wanted) => self.acquire(index, wanted, changed),
            Operation::Renew(id) => {
                self.renewable(*id)?;
                let entry = self.find_mut(*id)?;
                entry.restart(index);
                changed.push(id.slot);
                Ok(entry.claim(id.slot))
            }
            Operation::Release(id) => {
                let claim = self.find_mut(*id)?.claim(id.slot);
                self.remove(index, id.slot, changed);
                Ok(claim)
            }
            Operation::Transfer { id, to } => self.transfer(index, *id, to, changed),
            Operation::Revoke(id) => {
                let entry = self.find_mut(*id)?;
                entry.revoked = true;
                let claim = entry.claim(id.slot);
                if claim.token.is_none() {
                    self.remove(index, id.slot, changed);
                }
                Ok(claim)
            }
            Operation::Attach { id, key, value } => {
                operation.check()?;
                let entry = self.find_mut(*id)?;
                entry.attach(key, value.as_deref())?;
                Ok(entry.claim(id.slot))
            }
        }
    }

    /// Applies what a [`Grantor`](crate::grantor::Grantor) asked for. Never accept this from clients.
    ///
    /// Requests of earlier grantors are ignored: their leases may have been renewed since.
    pub fn maintain(&mut self, index: u64, upkeep: &Upkeep, changed: &mut Vec<u32>) {
        match upkeep {
            Upkeep::Lead { grantor } => self.grantor = self.grantor.max(*grantor),
            Upkeep::Elapsed { grantor, left } if *grantor == self.grantor => {
                for (timer, left) in left {
                    let entry = self.entries.get_mut(timer.slot);
                    let Some(entry) = entry.filter(|entry| entry.renewed == timer.renewed) else { continue };
                    if left.is_zero() {
                        self.expire(index, timer.slot, changed);
                    } else {
                        entry.left = entry.left.min(*left);
                    }
                }
            }
            Upkeep::Elapsed { .. } => {}
        }
    }

    /// The claims on a name, in the order in which they are granted.
    pub fn claims(&self, name: &str) -> impl Iterator<Item = (Id, &Entry)> {
        let slots = self.queues.get(name).into_iter().flat_map(Queue::slots);
        slots.filter_map(|slot| self.entry(*slot).map(|entry| (entry.claim(*slot).id, entry)))
    }

    /// The names that have claims, in order: all of them, or those that sort after a name.
    pub fn names(&self, after: Option<&str>) -> impl Iterator<Item = &str> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.queues.range::<str, _>((start, Bound::Unbounded)).map(|(name, _)| &**name)
    }

    /// What is known about a claim. `None` if it has ended.
    pub fn get(&self, id: Id) -> Option<&Entry> {
        self.entry(id.slot).filter(|entry| entry.claimed == id.claimed)
    }

    /// The claim in a slot that [`apply`](Self::apply) or [`maintain`](Self::maintain) has added to `changed`.
    pub fn claim(&self, slot: u32) -> Option<Claim> {
        self.entry(slot).map(|entry| entry.claim(slot))
    }

    /// The number of claims.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there are no claims.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// A claim whose owner may renew it.
    pub(crate) fn renewable(&self, id: Id) -> Result<&Entry, Refused> {
        let entry = self.get(id).ok_or(Refused::Ended)?;
        if entry.revoked { Err(Refused::Revoked) } else { Ok(entry) }
    }

    pub(crate) fn entry(&self, slot: u32) -> Option<&Entry> {
        self.entries.get(slot)
    }

    /// Forgets what [`Upkeep::Elapsed`] has said about a claim.
    pub(crate) fn forget_elapsed(&mut self, slot: u32) {
        if let Some(entry) = self.entries.get_mut(slot) {
            entry.left = entry.ttl;
        }
    }

    /// One more than the highest slot that was ever used.
    pub(crate) fn slots(&self) -> u32 {
        self.entries.end()
    }

    /// Removes all claims on the other names.
    pub(crate) fn retain(&mut self, keeps: impl Fn(&str) -> bool) {
        let others = self.queues.iter().filter(|(name, _)| !keeps(name)).map(|(name, _)| Arc::clone(name));
        for name in Vec::from_iter(others) {
            for slot in Vec::from_iter(self.claims(&name).map(|(id, _)| id.slot)) {
                self.entries.remove(slot);
            }
            self.queues.remove(&name);
        }
    }

    /// Drops the free slots at the end. That changes which slots later claims get, so replicas of a table never do it.
    pub(crate) fn shrink(&mut self) {
        self.entries.shrink();
    }

    fn find_mut(&mut self, id: Id) -> Result<&mut Entry, Refused> {
        self.entries.get_mut(id.slot).filter(|entry| entry.claimed == id.claimed).ok_or(Refused::Ended)
    }

    /// What a request for a lock leads to, without changing anything.
    pub(crate) fn turn(&self, wanted: &Acquire) -> Result<Turn, Refused> {
        wanted.check()?;
        let queue = self.queues.get(&*wanted.name);
        let own = queue.and_then(|queue| queue.find(&wanted.owner, |slot| owner_in(&self.entries, slot)));
        if let Some((slot, earlier)) = own.and_then(|slot| Some((slot, self.entry(slot)?))) {
            let wants_more = (earlier.mode, wanted.mode) == (Mode::Shared, Mode::Exclusive);
            return if wants_more { Err(Refused::Upgrade) } else { Ok(Turn::Again(earlier.claim(slot).id)) };
        }
        check_len("the number of claims on a name", queue.map_or(0, |it| it.slots().len()) + 1, MAX_QUEUE)?;
        check_len("the number of claims", self.len() + 1, MAX_CLAIMS)?;
        let Some(last) = queue.and_then(|queue| self.entry(*queue.slots().back()?)) else {
            return Ok(Turn::Now { shared: None });
        };
        // If the last claim is granted, nobody waits.
        if last.token.is_some() && (last.mode, wanted.mode) == (Mode::Shared, Mode::Shared) {
            return Ok(Turn::Now { shared: last.token });
        }
        if wanted.wait { Ok(Turn::Later) } else { Err(self.held(&wanted.name)) }
    }

    /// The refusal that says who has a lock.
    pub(crate) fn held(&self, name: &str) -> Refused {
        let holders = || self.claims(name).map(|(_, entry)| entry).take_while(|entry| entry.token.is_some());
        let by = holders().next().map_or_default(|first| first.owner.to_string());
        let within = holders().map(|entry| entry.ttl.saturating_add(entry.lock_delay)).max();
        Refused::Held { by, within: within.unwrap_or_default() }
    }

    fn acquire(&mut self, index: u64, wanted: &Acquire, changed: &mut Vec<u32>) -> Result<Claim, Refused> {
        let token = match self.turn(wanted)? {
            Turn::Again(id) => {
                self.renewable(id)?;
                // Never shorten the TTL or the lock delay: the holder may rely on the earlier values, and this may be a late copy of an older request.
                let entry = self.find_mut(id)?;
                entry.ttl = entry.ttl.max(wanted.ttl);
                entry.lock_delay = entry.lock_delay.max(wanted.lock_delay);
                return self.apply(index, &Operation::Renew(id), changed);
            }
            Turn::Now { shared } => Some(shared.unwrap_or(index)),
            Turn::Later => None,
        };
        let name = self
            .queues
            .get_key_value(&*wanted.name)
            .map_or_else(|| wanted.name.as_str().into(), |(name, _)| Arc::clone(name));
        let entry = Entry {
            name: Arc::clone(&name),
            owner: wanted.owner.as_str().into(),
            claimed: index,
            token,
            renewed: index,
            mode: wanted.mode,
            revoked: false,
            ttl: wanted.ttl,
            left: wanted.ttl,
            lock_delay: wanted.lock_delay,
            items: BTreeMap::new(),
        };
        let claim = entry.claim(self.entries.next_slot());
        self.entries.insert(entry);
        match self.queues.get_mut(&name) {
            Some(queue) => queue.push(claim.id.slot, |slot| owner_in(&self.entries, slot)),
            None => drop(self.queues.insert(name, Queue::of(claim.id.slot))),
        }
        changed.push(claim.id.slot);
        Ok(claim)
    }

    fn transfer(&mut self, index: u64, id: Id, to: &str, changed: &mut Vec<u32>) -> Result<Claim, Refused> {
        check_owner(to)?;
        let name = Arc::clone(&self.renewable(id)?.name);
        if self.claims(&name).any(|(_, entry)| *entry.owner == *to) {
            return Err(Refused::Owner);
        }
        self.queues.get_mut(&name).into_iter().for_each(Queue::forget_owners);
        let entry = self.find_mut(id)?;
        entry.owner = to.into();
        entry.claimed = index;
        if entry.mode == Mode::Exclusive {
            entry.token = entry.token.map(|_| index);
        }
        entry.restart(index);
        changed.push(id.slot);
        Ok(entry.claim(id.slot))
    }

    /// Ends a claim whose owner has disappeared. A granted claim with a lock delay becomes an ownerless claim that lasts for that delay.
    fn expire(&mut self, index: u64, slot: u32, changed: &mut Vec<u32>) {
        match self.entries.get_mut(slot) {
            Some(entry) if entry.token.is_some() && !entry.lock_delay.is_zero() => {
                self.queues.get_mut(&entry.name).into_iter().for_each(Queue::forget_owners);
                entry.owner = Box::default();
                entry.claimed = index;
                entry.ttl = core::mem::take(&mut entry.lock_delay);
                entry.items.clear();
                entry.restart(index);
                changed.push(slot);
            }
            _ => self.remove(index, slot, changed),
        }
    }

    /// Removes a claim, and grants those that waited for it.
    fn remove(&mut self, index: u64, slot: u32, changed: &mut Vec<u32>) {
        let Some(Entry { name, owner, token, .. }) = self.entries.remove(slot) else { return };
        let Some(queue) = self.queues.get_mut(&name) else { return };
        queue.remove(slot, &owner);
        let first = queue.slots().front().and_then(|slot| self.entries.get(*slot));
        if token.is_some() && first.is_some_and(|first| first.token.is_some()) {
            // Others still share the lock, so the first waiter goes on waiting.
            return;
        }
        let (mut all_shared, mut token) = (true, index);
        for (position, slot) in queue.slots().iter().enumerate() {
            let Some(entry) = self.entries.get_mut(*slot) else { continue };
            all_shared &= entry.mode == Mode::Shared;
            if position > 0 && !all_shared {
                break;
            }
            if let Some(shared) = entry.token {
                token = shared;
            } else {
                entry.token = Some(token);
                entry.restart(index);
                changed.push(*slot);
            }
        }
        if queue.slots().is_empty() {
            self.queues.remove(&name);
        }
    }
}

fn owner_in(entries: &Slots<Entry>, slot: u32) -> &str {
    entries.get(slot).map_or("", Entry::owner)
}
