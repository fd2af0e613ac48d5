//! Locks for the threads of one process, or for the clients of one server.
//!
//! [`Local`] has the same operations as a replicated table, but needs no cluster. Renewals stay in memory. After a restart, nobody
//! knows who held a lock. So `Local` grants nothing until a lease that was renewed just before the restart would be over. The longest TTL
//! counts, so limit the TTLs that you accept from others. Only two numbers are stored for that, and they are written rarely.
//!
//! The stored wait shrinks by the time that this process has waited already, once a second, so the waits of several short-lived processes add up.
//! It also shrinks a second after the last lease has ended that was over a minute longer than all others. That pause then quadruples, up to an
//! hour, so that a job that returns with a long TTL doesn't cost two writes each time.
//!
//! **A store belongs to one instance.** A [`StateStore`] has no compare-and-swap, so it can't arbitrate between several. `FileStateStore` locks its
//! directory. With a store that isn't [exclusive](StateStore::is_exclusive), an instance reads its record before each operation, and stops with
//! [`LocalError::Superseded`] once another one has written it. That catches the mistake, except when two instances write at the same moment.
//! For locks in a shared database, see [`cas`](crate::cas).
//!
//! The store gets two records: `synod-lease` with these numbers, and `synod-lease-version` with its format version.

use core::time::Duration;

use bytes::Bytes;
use synod_traits::store::{StateStore, StoreError};
use synod_traits::time::{Instant, System, TimeSource};
use synod_traits::wire::{Reader, WireError, Writer};

use crate::grantor::{Grantor, Renewal};
use crate::table::{Acquire, Claim, Entry, Id, Operation, Refused, Table, Turn};

/// The name under which `SavedLimits` is stored.
const RECORD: &str = "synod-lease";
/// The name under which the format version of that record is stored, as four little-endian bytes.
///
/// It is a record of its own, so that releases that know no versions can still read the numbers after a rollback. They wrote version 2.
/// A later format must store its version before its data.
const VERSION_RECORD: &str = "synod-lease-version";
const VERSION: u32 = 2;
/// How many operation indexes one write to the store reserves.
const BLOCK: u64 = 1 << 16;
/// How often an instance checks whether the next process could wait less.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// The longest pause before the stored wait is shortened.
const MAX_PAUSE: Duration = Duration::from_secs(3600);
/// While leases are granted, a smaller saving isn't worth a write: the next request would probably undo it.
const LEAST_SAVING: Duration = Duration::from_secs(60);

/// A table with its grantor and a store for a few bytes.
///
/// Wrap it in a mutex to share it; `examples/threads.rs` does.
///
/// ```
/// use std::time::Duration;
/// use synod_lease::Local;
///
/// # let dir = tempfile::tempdir()?; std::env::set_current_dir(&dir)?;
/// let mut locks = Local::open(synod_wal::FileStateStore::open("locks")?)?;
/// let lease = locks.acquire("jobs/7", "worker 1, job 33", Duration::from_secs(10))?;
/// let refused = locks.acquire("jobs/7", "worker 2, job 5", Duration::from_secs(10)).unwrap_err();
/// assert!(refused.to_string().starts_with("\"worker 1, job 33\" holds the lock"));
///
/// locks.renew(lease.id)?;
/// locks.release(lease.id)?;
/// assert!(locks.acquire("jobs/7", "worker 2, job 5", Duration::from_secs(10))?.token > lease.token);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// With a `MemStateStore`, a deleted store or an old copy, a restart looks like a first start: tokens repeat,
/// and earlier leases aren't awaited.
#[derive(Debug)]
pub struct Local<S: StateStore, T = System> {
    store: S,
    clock: T,
    table: Table,
    grantor: Grantor,
    changed: Vec<u32>,
    /// Nothing is granted earlier, because leases of an earlier process may be valid.
    opens: Option<Instant>,
    /// The index of the last operation.
    index: u64,
    stored: SavedLimits,
    /// The value of the last write, if that write failed. The store may have this value instead of `stored`, but perhaps not durably.
    in_doubt: Option<SavedLimits>,
    /// Whether the store has the record of the version.
    has_version: bool,
    /// The time of the latest call.
    now: Instant,
    next_review: Instant,
    /// When a lease was last known to need about the whole stored wait.
    needed_at: Instant,
    /// How long after that the wait may be shortened.
    pause: Duration,
    /// The slot of a claim that has kept the stored wait from being shortened. Looking there first usually spares a scan of the table.
    long_slot: u32,
}

/// A lock that [`Local::acquire`] has granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Lease {
    /// Names the lease in [`Local::renew`] and [`Local::release`].
    pub id: Id,
    /// The fencing token, which is larger than those of all earlier holders.
    pub token: u64,
    /// How long the lease lasts, counted from the moment when the holder sent its request.
    pub ttl: Duration,
}

/// What survives a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct SavedLimits {
    /// An upper bound on operation indexes: all that were used are lower.
    next: u64,
    /// An upper bound on the TTL plus lock delay of every lease.
    longest: Duration,
}

/// Why a lock wasn't granted or renewed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LocalError {
    /// The operation was refused.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The process has just restarted, and leases of the previous one may still be valid.
    #[error("leases from before the restart may be valid for another {left:?}")]
    Restarted {
        /// How long to wait.
        left: Duration,
    },
    /// The store failed. Nothing was granted.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The stored record can't be read. It belongs to something else, or to a newer version.
    #[error("the record {RECORD:?} can't be read: {0}")]
    Record(#[from] WireError),
    /// The stored record has a format that this version doesn't know, because a newer one wrote it. Nothing has changed.
    #[error(
        "the record {RECORD:?} has format version {found}, but this program reads only version {supported}"
    )]
    #[non_exhaustive]
    Version {
        /// The version in the store.
        found: u32,
        /// The version of this program.
        supported: u32,
    },
    /// Another instance has written the record, so this one grants and renews nothing any more.
    #[error("another instance uses the same store; for locks in a shared database, use `synod::Locks::on`")]
    Superseded,
}

impl<S: StateStore> Local<S> {
    /// Continues after an earlier process, or starts with an empty store. An earlier instance that still uses the store stops granting.
    ///
    /// # Errors
    /// If the store fails, or its record can't be read or has a newer format.
    pub fn open(store: S) -> Result<Self, LocalError> {
        Self::with_clock(store, System)
    }
}

impl<S: StateStore, T: TimeSource> Local<S, T> {
    /// Like [`open`](Local::open), with another monotonic clock than the system's. That clock may start anywhere, but must not run fast.
    ///
    /// # Errors
    /// The same.
    pub fn with_clock(store: S, clock: T) -> Result<Self, LocalError> {
        let now = clock.monotonic();
        let has_version = check_version(&store)?;
        let stored = SavedLimits::read(&store)?;
        let mut local = Self {
            store,
            clock,
            table: Table::default(),
            grantor: Grantor::new(0, now),
            changed: Vec::new(),
            opens: (!stored.longest.is_zero()).then(|| now.plus(stored.longest)),
            index: stored.next,
            stored,
            in_doubt: None,
            has_version,
            now,
            next_review: now.plus(REVIEW_INTERVAL),
            needed_at: now,
            pause: REVIEW_INTERVAL,
            long_slot: 0,
        };
        if local.opens.is_some() {
            // If the earlier instance still runs, this write ends its renewals. Otherwise the wait would prove nothing.
            local.write(stored.taken_over())?;
            local.opens = Some(local.clock.monotonic().plus(stored.longest));
        }
        Ok(local)
    }

    /// Grants an exclusive lock if it is free. Use a new `owner` for each acquisition. A retry with the same one renews and returns its lease.
    ///
    /// # Errors
    /// [`Refused::Held`] says who has the lock. The others are those of [`apply`](Self::apply).
    pub fn acquire(&mut self, name: &str, owner: &str, ttl: Duration) -> Result<Lease, LocalError> {
        let Claim { id, token, ttl } = self.apply(&Operation::Acquire(Acquire::new(name, owner, ttl)))?;
        // This owner has joined the queue with an earlier request.
        let token = token.ok_or_else(|| self.table.held(name))?;
        Ok(Lease { id, token, ttl })
    }

    /// Renews a lease, or a claim that waits. This usually writes nothing.
    ///
    /// # Errors
    /// If it has ended or was revoked, or if a rare write to the store fails.
    pub fn renew(&mut self, id: Id) -> Result<Claim, LocalError> {
        self.poll()?;
        match self.grantor.renew(self.now, &self.table, id)? {
            Renewal::Renewed(claim) => Ok(claim),
            Renewal::Ask(operation) => self.apply(&operation),
        }
    }

    /// Releases a lock, or leaves its queue. The holder must have stopped its work.
    ///
    /// # Errors
    /// [`Refused::Ended`] if the lease has ended before, or if a rare write to the store fails.
    pub fn release(&mut self, id: Id) -> Result<(), LocalError> {
        self.apply(&Operation::Release(id)).map(drop)
    }

    /// Executes any operation, such as a request that waits in the queue, or one for a shared lock.
    ///
    /// # Errors
    /// If it was refused, or nothing can be granted yet, or the store failed. Nothing has changed then.
    pub fn apply(&mut self, operation: &Operation) -> Result<Claim, LocalError> {
        self.poll()?;
        let now = self.now;
        let mut longest = self.stored.longest;
        if let Operation::Acquire(wanted) = operation {
            if let Some(opens) = self.opens.filter(|opens| now < *opens) {
                return Err(LocalError::Restarted { left: opens.since(now) });
            }
            self.opens = None;
            let lasts = match self.table.turn(wanted)? {
                Turn::Again(id) => self.table.renewable(id)?.closed_for(wanted),
                Turn::Now { .. } | Turn::Later => wanted.ttl.saturating_add(wanted.lock_delay),
            };
            longest = longest.max(lasts);
            if longest - lasts < LEAST_SAVING {
                self.needed_at = now;
            }
        }
        let index = self.next_index(longest)?;
        let claim = self.table.apply(index, operation, &mut self.changed)?;
        self.start(now);
        Ok(claim)
    }

    /// Ends leases that weren't renewed, and grants locks to those that wait for them. Returns how soon to call this again.
    ///
    /// The other operations do this too. Call it yourself if a lock must pass on while nobody calls them.
    ///
    /// # Errors
    /// If the store fails. The next call continues.
    pub fn poll(&mut self) -> Result<Option<Duration>, LocalError> {
        let now = self.now.max(self.clock.monotonic());
        self.now = now;
        // Even an exclusive store can be deleted.
        if !self.store.is_exclusive() || now >= self.next_review {
            self.check_store()?;
        }
        while self.grantor.next_poll(&self.table).is_some_and(|next| next <= now) {
            let index = self.next_index(self.stored.longest)?;
            if let Some(upkeep) = self.grantor.poll(now, &self.table) {
                self.table.maintain(index, &upkeep, &mut self.changed);
                self.start(now);
            }
        }
        if now >= self.next_review {
            self.next_review = now.plus(REVIEW_INTERVAL);
            if self.opens.is_some() || now.since(self.needed_at) >= self.pause {
                self.shorten_wait();
            }
        }
        Ok(self.grantor.next_poll(&self.table).map(|next| next.since(now)))
    }
}

impl<S: StateStore, T> Local<S, T> {
    /// Who held what at the last operation. Call [`poll`](Self::poll) first, to end the leases that have expired since.
    pub fn table(&self) -> &Table {
        &self.table
    }

    fn start(&mut self, now: Instant) {
        self.grantor.started(now, &self.table, &mut self.changed);
    }

    /// Spares the next process the time that this one has waited already, or the TTL of a long lease that has ended.
    fn shorten_wait(&mut self) {
        let needed = match self.opens {
            Some(opens) => Some(opens.since(self.now)),
            None => self.much_shorter_wait(),
        };
        if let Some(longest) = needed.filter(|needed| *needed < self.stored.longest) {
            if self.opens.is_none() {
                self.pause = (self.pause * 4).min(MAX_PAUSE);
            }
            // If this write fails, the next process only waits longer. Renewals and releases must still work on a full disk.
            let _ = self.write(SavedLimits { longest, ..self.stored });
        }
    }

    /// The longest TTL plus lock delay in the table, if that is far below the stored one.
    fn much_shorter_wait(&mut self) -> Option<Duration> {
        let (bound, mut longest) = (self.stored.longest.checked_sub(LEAST_SAVING)?, Duration::ZERO);
        for slot in [self.long_slot].into_iter().chain(0..self.table.slots()) {
            longest = longest.max(self.table.entry(slot).map_or(Duration::ZERO, Entry::lasts));
            if longest > bound {
                (self.long_slot, self.needed_at) = (slot, self.now);
                return None;
            }
        }
        Some(longest)
    }

    /// Fails unless the store has what this instance has read or written last.
    fn check_store(&self) -> Result<(), LocalError> {
        let found = SavedLimits::read(&self.store)?;
        if found != self.stored && Some(found) != self.in_doubt {
            return Err(LocalError::Superseded);
        }
        Ok(())
    }

    /// Returns the index of the next operation, and updates the stored limits if needed. `longest` bounds all leases after that operation.
    fn next_index(&mut self, longest: Duration) -> Result<u64, StoreError> {
        let index = self.index.saturating_add(1);
        if index >= self.stored.next || longest != self.stored.longest || self.in_doubt.is_some() {
            let next = self.stored.next.max(index.saturating_add(BLOCK));
            let record = SavedLimits { next, longest };
            if !self.has_version {
                self.store.set(VERSION_RECORD, &VERSION.to_le_bytes())?;
                self.has_version = true;
            }
            self.write(record)?;
        }
        self.index = index;
        Ok(index)
    }

    fn write(&mut self, record: SavedLimits) -> Result<(), StoreError> {
        let written = self.store.set(RECORD, &record.encode());
        match written {
            Ok(()) => (self.stored, self.in_doubt) = (record, None),
            // A failed write leaves either the earlier value or this one.
            Err(_) if SavedLimits::read(&self.store).is_ok_and(|found| found != record) => {}
            Err(_) => self.in_doubt = Some(record),
        }
        written
    }
}

/// If nobody has a lock, the next process doesn't have to wait. If this one was still waiting, the next one continues that wait.
impl<S: StateStore, T> Drop for Local<S, T> {
    fn drop(&mut self) {
        if self.check_store().is_err() {
            return;
        }
        if self.table.is_empty() && self.opens.is_none() {
            // If this write fails, the only cost is that the next process waits.
            let _ = self.next_index(Duration::ZERO);
        } else {
            self.shorten_wait();
        }
    }
}

/// Returns whether the store has the record of the version.
fn check_version(store: &impl StateStore) -> Result<bool, LocalError> {
    let Some(bytes) = store.get(VERSION_RECORD)? else { return Ok(false) };
    match Reader::new(bytes).u32()? {
        VERSION => Ok(true),
        found => Err(LocalError::Version { found, supported: VERSION }),
    }
}

impl SavedLimits {
    fn read(store: &impl StateStore) -> Result<Self, LocalError> {
        Ok(store.get(RECORD)?.map(Self::decode).transpose()?.unwrap_or_default())
    }

    /// The record that a new instance writes at startup. Its limits still hold, and it differs, so a running predecessor notices the takeover.
    fn taken_over(self) -> Self {
        Self { next: self.next.saturating_add(1), ..self }
    }

    fn encode(self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u64(self.next);
        writer.u64(u64::try_from(self.longest.as_nanos()).unwrap_or(u64::MAX));
        writer.take().to_vec()
    }

    fn decode(bytes: Bytes) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        let (next, longest) = (reader.u64()?, Duration::from_nanos(reader.u64()?));
        reader.finish()?;
        Ok(Self { next, longest })
    }
}
