//! The traits for durable storage.
//!
//! A node must not promise anything that a crash could undo, such as a vote. But waiting for the disk after every write is
//! slow. So a store accepts atomic batches without blocking and later issues a [`Receipt`] for those that are durable.
//! Until then, every message that depends on a batch is [`Sealed`].
//!
//! ```text
//!  machine ──Write──▶ driver ──submit(Batch)──▶ LogStore ──▶ disk
//!     ▲                 │  sealed replies wait         │
//!     └──Persisted──────┴──────◀──Receipt(through)◀────┘  poll_durable
//! ```
//!
//! [`LogStore`] states what survives a crash. A [`CellStore`] also keeps state by key.
//!
//! The types prevent accidents. A sealed message needs a receipt, and a receipt needs `Receipt::attest`:
//!
//! ```compile_fail
//! # use synod_traits::store::Sealed;
//! fn peek(sealed: Sealed<u8>) -> u8 {
//!     sealed.content // private: needs a receipt
//! }
//! ```
//! ```compile_fail
//! # use synod_traits::{ids::WriteId, store::Receipt};
//! let forged = Receipt { through: WriteId::new(9) }; // private: use `Receipt::attest`
//! ```

mod cell;
mod host;
pub mod snapshot;
pub mod state;

use core::fmt;
use core::task::{Context, Poll};

use bytes::Bytes;

use crate::ids::{LogIndex, Position, Term, WriteId};
use crate::log::{Entry, EntryKind, EntryRef, Span};

pub use cell::{Cell, CellStore};
pub use snapshot::{SnapshotMeta, SnapshotStore};

/// A protocol's small durable state, such as Raft's term and vote. A store replaces it as one opaque value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HardState {
    bytes: [u8; Self::MAX],
    len: u8,
}

impl HardState {
    /// The maximum length in bytes.
    pub const MAX: usize = 48;

    /// Replaces the state of a node that has lost entries that it had acknowledged. No protocol may start from it: the node
    /// could help to elect a leader that lacks them.
    pub const LOST_ENTRIES: Self =
        Self { bytes: *b"synod 1: this node has lost acknowledged entries", len: 48 };

    /// Stores the protocol's encoding. Returns `None` if it is longer than [`HardState::MAX`].
    pub fn new(encoded: &[u8]) -> Option<Self> {
        let mut bytes = [0; Self::MAX];
        bytes.get_mut(..encoded.len())?.copy_from_slice(encoded);
        Some(Self { bytes, len: u8::try_from(encoded.len()).ok()? })
    }

    /// Stores an encoding whose length is checked at compile time.
    pub fn from_array<const N: usize>(encoded: [u8; N]) -> Self {
        const { assert!(N <= Self::MAX) };
        let mut bytes = [0; Self::MAX];
        bytes.split_at_mut(N).0.copy_from_slice(&encoded);
        #[expect(clippy::cast_possible_truncation, reason = "N is at most 48")]
        Self { bytes, len: N as u8 }
    }

    /// The protocol's encoding.
    pub fn as_bytes(&self) -> &[u8] {
        self.bytes.get(..usize::from(self.len)).unwrap_or_default()
    }
}

impl Default for HardState {
    fn default() -> Self {
        Self::from_array([])
    }
}

impl fmt::Debug for HardState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HardState(")?;
        self.as_bytes().iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        f.write_str(")")
    }
}

/// Where the payloads of new entries come from.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Body {
    /// There are none: the entries are blank.
    Blank,
    /// They were proposed in this step.
    Proposed,
    /// They arrived with the message of this step.
    Received,
    /// There is one entry, with the configuration in [`Effects`](crate::machine::Effects::configuration).
    Configuration,
}

/// Entries to append to the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Append {
    /// The positions of the entries.
    pub span: Span,
    /// The source of their payloads.
    pub body: Body,
}

/// An atomic change that a machine requests, without payloads. Each step has at most one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Write {
    /// The number of the write: 1, 2, 3, …
    pub id: WriteId,
    /// First, remove this entry and all later ones.
    pub truncate_from: Option<LogIndex>,
    /// Then append these entries.
    pub append: Option<Append>,
    /// Then replace the hard state.
    pub hard_state: Option<HardState>,
    /// Finally, purge up to this entry, which a snapshot includes. See [`Batch::purge_through`].
    pub purge_through: Option<Position>,
}

impl Write {
    /// A write that changes nothing yet.
    #[inline]
    pub fn new(id: WriteId) -> Self {
        Self { id, truncate_from: None, append: None, hard_state: None, purge_through: None }
    }
}

/// A [`Write`] with its payloads, for the store.
#[derive(Debug)]
pub struct Batch<'a> {
    /// The number of the write. Stores reject numbers that are out of order.
    pub id: WriteId,
    /// First, remove this entry and all later ones.
    pub truncate_from: Option<LogIndex>,
    /// Then append these entries, which must have consecutive indexes. The store empties the vector if it accepts the batch.
    pub append: &'a mut Vec<Entry>,
    /// Then replace the hard state.
    pub hard_state: Option<HardState>,
    /// Finally, remove this entry and all earlier ones. If the log does not contain this entry, it is emptied and continues
    /// after it. If the entry was already purged, nothing happens.
    pub purge_through: Option<Position>,
}

impl Batch<'_> {
    /// For implementations: checks that the batch fits a log that ends at `last` and was purged up to `base`.
    ///
    /// # Errors
    /// [`StoreError::Misuse`] if it does not fit.
    #[inline]
    pub fn check(&self, base: LogIndex, mut last: LogIndex) -> Result<(), StoreError> {
        if let Some(from) = self.truncate_from {
            if from <= base || from > last.next() {
                return Err(StoreError::Misuse("the truncation starts outside the log"));
            }
            last = from.previous();
        }
        const GAP: StoreError = StoreError::Misuse("the append would leave a gap");
        // The largest index has no next one, so it is never used for an entry. Checking that once here keeps the loop short.
        let end = last.get().saturating_add(self.append.len() as u64);
        if end == u64::MAX && !self.append.is_empty() {
            return Err(GAP);
        }
        let mut indexes = self.append.iter().map(|entry| entry.position.index.get()).zip(1..);
        if indexes.all(|(index, offset)| index == last.get().wrapping_add(offset)) {
            Ok(())
        } else {
            Err(GAP)
        }
    }
}

/// A store's confirmation that all writes up to a certain one are durable.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Receipt {
    through: WriteId,
}

impl Receipt {
    /// Confirms that all writes up to `through` survive a crash. Only a [`LogStore`] may call this, and only after the device
    /// has confirmed it.
    pub const fn attest(through: WriteId) -> Self {
        Self { through }
    }

    /// The newest durable write.
    pub const fn through(&self) -> WriteId {
        self.through
    }
}

/// A value that must not be used before a write is durable.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sealed<T> {
    after: WriteId,
    content: T,
}

impl<T> Sealed<T> {
    /// Seals a value until the write `after` is durable.
    pub const fn new(after: WriteId, content: T) -> Self {
        Self { after, content }
    }

    /// The write that must be durable first.
    pub const fn after(&self) -> WriteId {
        self.after
    }

    /// Returns the value if the receipt covers the write, and the sealed value otherwise.
    pub fn open(self, receipt: &Receipt) -> Result<T, Self> {
        if self.after <= receipt.through { Ok(self.content) } else { Err(self) }
    }
}

impl<T> fmt::Debug for Sealed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sealed(until {:?})", self.after)
    }
}

/// Why a store could not do something.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// Too many writes are waiting for the disk. Nothing was written; wait for a receipt. To avoid this error, check
    /// [`LogStore::has_room`] before accepting work. From a [`SnapshotStore`]: the disk is full, or the snapshot exceeds the limit.
    #[error("the store is full: no space left on the disk, or its size limit or write window is reached")]
    Full,
    /// A mistake of the caller, such as a batch that would leave a gap in the log. Nothing was written.
    #[error("invalid request: {0}")]
    Misuse(&'static str),
    /// The requested entries don't exist. They were purged or never written.
    #[error("entries {first:?} to {last:?} are not in the store")]
    Missing {
        /// The first requested index.
        first: LogIndex,
        /// The last requested index.
        last: LogIndex,
    },
    /// The device failed or its data is damaged. The store accepts no further writes until it is opened again. Retrying is not
    /// safe: after a failed sync, a successful one does not mean that earlier data is on disk.
    #[error("the store has failed permanently: {0}")]
    Fatal(String),
    /// The data that was asked for is damaged, but the store still works. The text names the file.
    #[error("{0}")]
    Damaged(String),
    /// A [`Service`](crate::service::Service) can't continue at the moment, for a reason that other replicas may not have. The text names it.
    #[error("{0}")]
    Stalled(String),
}

/// For services that read or write a snapshot, and for stores on files.
impl From<std::io::Error> for StoreError {
    fn from(error: std::io::Error) -> Self {
        Self::Fatal(error.to_string())
    }
}

/// The content of a log store, without payloads. A machine starts from it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct LogSummary {
    /// The last purged entry, or [`Position::ZERO`] if nothing was purged.
    pub base: Position,
    /// The terms and sizes of the remaining entries.
    pub runs: Vec<StoredRun>,
    /// Where the log contains configurations, and what they are, oldest first.
    pub configurations: Vec<(Position, Bytes)>,
    /// The current hard state.
    pub hard_state: Option<HardState>,
}

/// Consecutive entries of the same term.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct StoredRun {
    /// Their term.
    pub term: Term,
    /// The number of entries; never zero.
    pub count: u32,
    /// The length of all payloads. A run ends at about 64 KiB, so that each part of the log has a size.
    pub bytes: u32,
}

impl StoredRun {
    /// How many bytes a run has before the next entry begins another one.
    const FULL: u32 = 64 << 10;

    /// Keeps this many of the entries, and assumes that all have the same size.
    fn keep(&mut self, count: u32) {
        let bytes = u64::from(self.bytes) * u64::from(count) / u64::from(self.count.max(1));
        (self.count, self.bytes) = (count, u32::try_from(bytes).unwrap_or(u32::MAX));
    }
}

impl LogSummary {
    /// The position of the last entry.
    pub fn last(&self) -> Position {
        let count: u64 = self.runs.iter().map(|run| u64::from(run.count)).sum();
        let term = self.runs.last().map_or(self.base.term, |run| run.term);
        Position { term, index: self.base.index.plus(count) }
    }

    /// Removes this entry and all later ones.
    pub fn truncate(&mut self, from: LogIndex) {
        let mut surplus = self.last().index.next().since(from);
        while let Some(run) = self.runs.last_mut().filter(|_| surplus > 0) {
            let cut = u32::try_from(surplus).unwrap_or(u32::MAX).min(run.count);
            surplus -= u64::from(cut);
            run.keep(run.count - cut);
            if run.count == 0 {
                self.runs.pop();
            }
        }
        self.configurations.retain(|(at, _)| at.index < from);
    }

    /// Removes this entry and all earlier ones, as [`Batch::purge_through`] describes.
    pub fn purge(&mut self, through: Position) {
        let mut surplus = through.index.since(self.base.index);
        if surplus == 0 {
            return;
        }
        self.base = through;
        let mut runs = core::mem::take(&mut self.runs).into_iter();
        let reaches = |run: &StoredRun| {
            let inside = surplus <= run.count.into();
            surplus -= if inside { 0 } else { u64::from(run.count) };
            inside
        };
        let Some(mut run) = runs.find(reaches).filter(|run| run.term == through.term) else {
            self.configurations.clear();
            return;
        };
        run.keep(run.count - u32::try_from(surplus).unwrap_or(run.count));
        self.runs.extend((run.count > 0).then_some(run));
        self.runs.extend(runs);
        self.configurations.retain(|(at, _)| at.index > through.index);
    }

    /// Appends an entry without a payload.
    pub fn push(&mut self, term: Term) {
        self.push_sized(term, 0);
    }

    /// Appends an entry whose payload has this length. Configurations need [`LogSummary::push_entry`].
    pub fn push_sized(&mut self, term: Term, len: usize) {
        let bytes = u32::try_from(len).unwrap_or(u32::MAX);
        match self.runs.last_mut() {
            Some(run) if run.term == term && run.count < u32::MAX && run.bytes < StoredRun::FULL => {
                run.count += 1;
                run.bytes = run.bytes.saturating_add(bytes);
            }
            _ => self.runs.push(StoredRun { term, count: 1, bytes }),
        }
    }

    /// Appends an entry.
    pub fn push_entry(&mut self, EntryRef { position, kind, payload }: EntryRef<'_>) {
        self.push_sized(position.term, payload.len());
        if kind == EntryKind::Configuration {
            self.configurations.push((position, payload.clone()));
        }
    }

    /// Adds the configuration of the latest snapshot, unless the log still contains it.
    #[must_use]
    pub fn with_snapshot(mut self, snapshot: Option<&SnapshotMeta>) -> Self {
        let Some((at, configuration)) = snapshot.and_then(|snapshot| snapshot.configuration.clone()) else {
            return self;
        };
        if self.configurations.iter().all(|(known, _)| *known != at) {
            self.configurations.retain(|(later, _)| later.index > at.index);
            self.configurations.insert(0, (at, configuration));
        }
        self
    }
}

/// Fails if a file of an open store is missing or truncated. A store can go on writing to a deleted file, so its receipts don't show that.
///
/// A node calls it on another thread: periodically, and before it lets another node stop. It may block, but should read little, because an
/// operator or a shutdown may be waiting. It must not keep the store open, or report files that were removed after the store was closed.
pub type FileProbe = Box<dyn Fn() -> Result<(), StoreError> + Send + Sync>;

/// Stores a replicated log and the hard state.
///
/// `testing::log_store` checks these rules for any implementation:
///
/// 1. Batches are atomic and ordered. After a crash, a batch is there completely or not at all, and never without all
///    earlier ones. Only a long purge may be lost in part: the log then begins earlier.
/// 2. A receipt never covers a write that a crash could lose. Each receipt covers more than the one before.
/// 3. Submitted entries can be read immediately, even before they are durable.
/// 4. After [`StoreError::Fatal`], the store accepts no writes and issues no receipts until it is opened again.
/// 5. Damage is reported. A store never drops confirmed entries to repair itself.
pub trait LogStore {
    /// The content of the store, including writes that are not durable yet.
    fn summary(&self) -> LogSummary;

    /// Whether the store can accept another batch.
    fn has_room(&self) -> bool;

    /// Submits a batch and empties its vector of entries. Never waits for the device.
    fn submit(&mut self, batch: Batch<'_>) -> Result<(), StoreError>;

    /// Returns a receipt if more writes have become durable since the last one. Otherwise the task is woken when that happens.
    fn poll_durable(&mut self, cx: &mut Context<'_>) -> Poll<Result<Receipt, StoreError>>;

    /// Appends `first..=last` to `out`: at least one entry, and more while the payloads fit `max_bytes`.
    fn read(
        &self,
        first: LogIndex,
        last: LogIndex,
        max_bytes: usize,
        out: &mut Vec<Entry>,
    ) -> Result<(), StoreError>;

    /// Like [`LogStore::read`], but by reference. A store in memory should replace the default, which copies.
    fn visit(
        &self,
        first: LogIndex,
        last: LogIndex,
        max_bytes: usize,
        each: &mut dyn FnMut(EntryRef<'_>),
    ) -> Result<(), StoreError> {
        let mut entries = Vec::new();
        self.read(first, last, max_bytes, &mut entries)?;
        entries.iter().for_each(|entry| each(entry.into()));
        Ok(())
    }

    /// Whether [`LogStore::read`] would return without waiting for a slow device. If not, the store loads the
    /// entries in the background, and wakes the task that polls for receipts. A wrapper should forward this.
    fn prefetch(&mut self, _first: LogIndex, _last: LogIndex, _max_bytes: usize) -> bool {
        true
    }

    /// Returns a probe for the store's files. The default suits a store without files. A wrapper should return the probe of its inner store.
    fn file_probe(&self) -> Option<FileProbe> {
        None
    }
}

macro_rules! forward_log_store {
    ($($pointer:ty),*) => {$(
        impl<S: LogStore + ?Sized> LogStore for $pointer {
            fn summary(&self) -> LogSummary {
                (**self).summary()
            }
            fn has_room(&self) -> bool {
                (**self).has_room()
            }
            fn submit(&mut self, batch: Batch<'_>) -> Result<(), StoreError> {
                (**self).submit(batch)
            }
            fn poll_durable(&mut self, cx: &mut Context<'_>) -> Poll<Result<Receipt, StoreError>> {
                (**self).poll_durable(cx)
            }
            fn read(
                &self,
                first: LogIndex,
                last: LogIndex,
                max_bytes: usize,
                out: &mut Vec<Entry>,
            ) -> Result<(), StoreError> {
                (**self).read(first, last, max_bytes, out)
            }
            fn visit(
                &self,
                first: LogIndex,
                last: LogIndex,
                max_bytes: usize,
                each: &mut dyn FnMut(EntryRef<'_>),
            ) -> Result<(), StoreError> {
                (**self).visit(first, last, max_bytes, each)
            }
            fn prefetch(&mut self, first: LogIndex, last: LogIndex, max_bytes: usize) -> bool {
                (**self).prefetch(first, last, max_bytes)
            }
            fn file_probe(&self) -> Option<FileProbe> {
                (**self).file_probe()
            }
        }
    )*};
}

forward_log_store!(&mut S, Box<S>);

/// Stores small values by name.
pub trait StateStore {
    /// The current value, if there is one.
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError>;

    /// Replaces a value durably. After an error, the store contains either the old value or the new one.
    fn set(&mut self, name: &str, value: &[u8]) -> Result<(), StoreError>;

    /// Whether the store keeps other writers out, as by a file lock. Its user then needn't read a value again before each decision.
    fn is_exclusive(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sealed_value_opens_only_with_a_receipt_for_its_write() {
        let sealed = Sealed::new(WriteId::new(3), "vote");
        let sealed = sealed.open(&Receipt::attest(WriteId::new(2))).expect_err("too early");
        assert_eq!(sealed.after(), WriteId::new(3));
        assert_eq!(sealed.open(&Receipt::attest(WriteId::new(3))), Ok("vote"));
    }

    #[test]
    fn a_purge_keeps_later_entries_only_if_the_log_contains_the_named_one() {
        let run = |term, count| StoredRun { term: Term::new(term), count, bytes: 10 * count };
        let purged = |through: Position| {
            let runs = vec![run(1, 3), run(2, 3)];
            let mut log = LogSummary { base: Position::new(1, 10), runs, ..LogSummary::default() };
            log.purge(through);
            (log.base.index.get(), log.runs)
        };
        assert_eq!(purged(Position::new(1, 12)), (12, vec![run(1, 1), run(2, 3)]));
        assert_eq!(purged(Position::new(1, 13)), (13, vec![run(2, 3)]));
        assert_eq!(purged(Position::new(2, 15)), (15, vec![run(2, 1)]));
        assert_eq!(purged(Position::new(2, 16)), (16, vec![]));
        assert_eq!(purged(Position::new(1, 9)), (10, vec![run(1, 3), run(2, 3)]), "purged earlier");
        for elsewhere in [Position::new(2, 12), Position::new(1, 15), Position::new(2, 17)] {
            assert_eq!(purged(elsewhere), (elsewhere.index.get(), vec![]), "{elsewhere:?}");
        }
    }

    #[test]
    fn a_hard_state_has_at_most_48_bytes() {
        assert_eq!(HardState::new(&[7; 48]).map(|it| it.as_bytes().to_vec()), Some(vec![7; 48]));
        assert_eq!(HardState::new(&[7; 49]), None);
    }
}
