//! The part that all drivers share: carrying out a machine's effects.
//!
//! ```text
//!   deliver / propose / read / wake            ┌─────────┐
//!  ───────────────────────────────────────────▶│ Machine │
//!                                              └────┬────┘
//!            attach payloads · submit writes        │ Effects
//!            hold messages until durable ◀──────────┘
//!  ◀─────────────────────────────────────────── outgoing · committed · events · wake_at
//! ```
//!
//! A [`Host`] connects one [`Machine`] to one [`LogStore`]. The machine knows only the positions of log entries, so the host
//! adds their payloads to writes and outgoing messages. It also holds each sealed message until the store's receipt opens
//! it. The tokio node, the simulator and the benchmarks all use it. They differ only in where time, frames and disks come
//! from.
//!
//! The host delivers a node's messages to itself, so a protocol needs no special case for its own node. An
//! entry is applied only once it is durable on this node, or a restart could find the service ahead of its
//! log.
//!
//! For a replicated log, the host also keeps clusters apart. It stores the founders and a random cluster id with the
//! hard state, adds both to its frames, and [refuses](HostError::Stranger) the frames of other clusters.

mod cells;
mod error;
mod export;
mod frames;
mod growth;
mod identity;
#[doc(hidden)]
pub mod internal;
mod markers;
mod offered;
mod outgoing;
mod receivers;
mod recording;
mod room;
pub mod saving;
mod snapshot_step;
mod steps;
mod verdict;

use core::task::{Context, Poll};
use std::collections::VecDeque;

use bytes::Bytes;

use crate::identity::Header;
use crate::ids::{LogIndex, NodeId, Tag, WriteId};
use crate::log::{Entry, EntryRef};
use crate::machine::{Effects, Event, Input, Machine, Message, Outgoing};
use crate::store::snapshot::{Chunk, SnapshotMeta};
use crate::store::{CellStore, LogStore, Sealed};
use crate::time::Instant;
use crate::trace::Recorder;
use crate::wire::Writer;
use cells::Cells;
use frames::decode_message;
use identity::IdentityCheck;
use offered::{Offered, total};
use receivers::Receivers;
use recording::Recording;

pub use error::{HostError, Stranger};
pub use frames::{decode, encode, encode_chunk};

/// How many messages may wait for the disk before [`Host::has_room`] returns false. Otherwise replies would pile up in
/// memory while a disk is stalled.
pub const MAX_SEALED: usize = 16_384;

/// A command for [`Host::propose`].
pub type Payload = Bytes;

/// A machine together with its log store.
pub struct Host<M: Machine, S> {
    machine: M,
    store: S,
    effects: Effects<M::Message, M::News>,
    sealed: Vec<Sealed<Outgoing<M::Message>>>,
    outbox: Vec<Outgoing<M::Message>>,
    /// Whether the machine still has to build the messages for the latest proposals.
    has_proposed: bool,
    /// Messages from the machine to itself.
    own: VecDeque<M::Message>,
    /// Messages that still need their part of a snapshot.
    chunks: Vec<Outgoing<M::Message>>,
    received_chunks: Vec<(Chunk, Bytes)>,
    receivers: Receivers,
    /// How to reach the store's cells, if the machine uses them.
    cells: Option<Cells<S>>,
    /// `None` unless the machine has [founders](Machine::founders).
    identity: Option<Box<IdentityCheck>>,
    /// Whether the next step may change the identity, or has to store it.
    watches_identity: bool,
    submitted: WriteId,
    durable: WriteId,
    batch: Vec<Entry>,
    attached: Vec<Entry>,
    decoded: Vec<Entry>,
    writer: Writer,
    /// Whether the buffer of `writer` is allocated.
    has_buffer: bool,
    applied: LogIndex,
    failed: Option<HostError>,
    recording: Option<Recording>,
}

/// Appends all items to `to`. Usually that is empty, and nothing has to be copied.
#[inline]
fn move_all<T>(from: &mut Vec<T>, to: &mut Vec<T>) {
    if from.is_empty() {
        return;
    }
    if to.is_empty() { core::mem::swap(from, to) } else { to.append(from) }
}

impl<M: Machine + core::fmt::Debug, S> core::fmt::Debug for Host<M, S> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Host")
            .field("machine", &self.machine)
            .field("applied", &self.applied)
            .finish_non_exhaustive()
    }
}

impl<M: Machine, S: CellStore> Host<M, S> {
    /// Like [`Host::new`], for any machine, with or without cells.
    pub fn with_cells(machine: M, store: S, applied: LogIndex) -> Self {
        Self { cells: Some(Cells::new()), ..Self::connect(machine, store, applied) }
    }
}

impl<M: Machine, S: LogStore> Host<M, S> {
    /// Connects a machine to the store that it was restored from. Call [`Host::wake`] next.
    ///
    /// `applied` is the last index that the service has already applied: zero if the service keeps its state in memory.
    ///
    /// A machine that uses cells doesn't compile here. It needs [`Host::with_cells`] and a [`CellStore`].
    pub fn new(machine: M, store: S, applied: LogIndex) -> Self {
        const { assert!(!M::CELLS, "this machine uses cells: call Host::with_cells, with a store that has them") }
        Self::connect(machine, store, applied)
    }

    fn connect(machine: M, store: S, applied: LogIndex) -> Self {
        let identity = machine.founders().map(|founders| match M::CELLS {
            true => Box::new(IdentityCheck::without_log(founders)),
            false => Box::new(IdentityCheck::new(founders, &store.summary())),
        });
        Self {
            watches_identity: identity.is_some() && !M::CELLS,
            identity,
            machine,
            store,
            effects: Effects::default(),
            sealed: Vec::new(),
            outbox: Vec::new(),
            has_proposed: false,
            own: VecDeque::new(),
            chunks: Vec::new(),
            received_chunks: Vec::new(),
            receivers: Receivers::default(),
            cells: None,
            submitted: WriteId::ZERO,
            durable: WriteId::ZERO,
            batch: Vec::new(),
            attached: Vec::new(),
            decoded: Vec::new(),
            writer: Writer::default(),
            has_buffer: false,
            applied,
            failed: None,
            recording: None,
        }
    }

    /// Records every step from now on. `docs/trace.md` describes the events.
    pub fn record_to(&mut self, recorder: Box<dyn Recorder + Send>) {
        self.send_proposed();
        self.recording = Some(Recording::new(recorder, self.effects.apply_through, self.sealed.len() as u64));
    }

    /// Tells the machine that time has passed.
    pub fn wake(&mut self, now: Instant) -> Result<(), HostError> {
        self.step(now, Input::Wake, Offered::Nothing)
    }

    /// Tells the machine that a peer's process seems to have ended.
    pub fn peer_down(&mut self, now: Instant, peer: NodeId) -> Result<(), HostError> {
        self.send_proposed();
        self.machine.peer_down(now, peer);
        self.wake(now)
    }

    /// Handles a message and the entries that came with it. `entries` is empty afterwards. The bytes of a snapshot chunk are
    /// the payload of a single entry.
    ///
    /// Only a frame says which cluster it comes from. So use [`Host::receive`] for messages from a network.
    #[inline]
    pub fn deliver(
        &mut self,
        now: Instant,
        from: NodeId,
        message: M::Message,
        entries: &mut Vec<Entry>,
    ) -> Result<(), HostError> {
        self.check_running()?;
        self.send_proposed();
        let bytes = total(entries, |entry| entry.payload.len());
        let result = if M::CELLS || self.recording.is_some() || message.chunk().is_some() {
            self.deliver_any(now, from, message, bytes, entries)
        } else {
            let input = Input::Message { from, message, bytes, cell: None };
            self.handle(now, input, WriteId::ZERO, Offered::Received(entries))
        };
        if !entries.is_empty() {
            entries.clear();
        }
        result?;
        self.deliver_own(now)
    }

    /// Handles a frame from the network.
    ///
    /// # Errors
    /// [`HostError::Frame`] if the frame cannot be decoded, and [`HostError::Stranger`] if it comes from another
    /// cluster. The frame is dropped then.
    pub fn receive(&mut self, now: Instant, from: NodeId, mut frame: Bytes) -> Result<(), HostError> {
        self.receivers.heard(from, now);
        let mut entries = core::mem::take(&mut self.decoded);
        entries.clear();
        let header = if self.identity.is_some() { Header::take(&mut frame) } else { Ok(Header::None) };
        let decoded = header.and_then(|header| Ok((header, decode_message(frame, &mut entries)?)));
        let result = match decoded {
            Ok((header, message)) => match self.admits(from, header, &message) {
                Ok(true) => self.deliver(now, from, message, &mut entries),
                refused => refused.map(drop),
            },
            Err(error) => {
                if let Some(recording) = &mut self.recording {
                    recording.unreadable(&self.machine, now, from, error);
                }
                Err(HostError::Frame { from, error })
            }
        };
        self.decoded = entries;
        result
    }

    fn admits(&mut self, from: NodeId, header: Header, message: &M::Message) -> Result<bool, HostError> {
        let Some(identity) = &mut self.identity else { return Ok(true) };
        self.watches_identity |= !identity.own.is_final && !M::CELLS;
        identity.admits(from, header, message)
    }

    /// Proposes commands. The answer is an [`Event`] with this tag. `payloads` is emptied if the machine accepts them.
    ///
    /// Each call is a write of its own, but consecutive calls share their messages: those are built when you take them, or at the next
    /// other input. While the host [records](Host::record_to), each step builds its own, so that the trace shows their cause.
    pub fn propose(&mut self, now: Instant, tag: Tag, payloads: &mut Vec<Payload>) -> Result<(), HostError> {
        let count = u32::try_from(payloads.len()).unwrap_or(u32::MAX);
        let bytes = total(payloads, Bytes::len);
        if self.recording.is_some() {
            return self.step(now, Input::Propose { tag, count, bytes }, Offered::Proposed(payloads));
        }
        self.check_running()?;
        let proposed = self.machine.step_proposal(now, (tag, count, bytes), &mut self.effects);
        self.has_proposed |= proposed.map_err(|error| self.fail(error.into()))?;
        self.carry_out(WriteId::ZERO, Offered::Proposed(payloads))?;
        self.deliver_own(now)
    }

    /// Starts a linearizable read. The answer is an [`Event`] with this tag.
    pub fn read(&mut self, now: Instant, tag: Tag) -> Result<(), HostError> {
        self.step(now, Input::Read { tag }, Offered::Nothing)
    }

    /// Gives the machine a protocol-specific command. The answer, if there is one, is an [`Event`] with this tag.
    pub fn command(&mut self, now: Instant, tag: Tag, command: M::Command) -> Result<(), HostError> {
        self.step(now, Input::Command { tag, command }, Offered::Nothing)
    }

    /// Tells the machine that the first `stored` bytes of a snapshot are stored. Before you report the whole length, install the
    /// snapshot and restore the service from it. If a chunk could not be stored, report zero, so that the transfer begins again. But
    /// report nothing if the snapshot is empty, because zero bytes are all of it.
    ///
    /// After a restart, report the latest snapshot again, because the write that purged the log may not have survived.
    /// The protocol may also need the members in that snapshot, and then doesn't campaign before.
    pub fn snapshot_stored(
        &mut self,
        now: Instant,
        snapshot: SnapshotMeta,
        stored: u64,
    ) -> Result<(), HostError> {
        if stored == snapshot.len {
            self.applied = self.applied.max(snapshot.at.index);
            self.follow_snapshot(snapshot.at);
        }
        self.step(now, Input::Snapshot { snapshot, stored }, Offered::Nothing)
    }

    /// Takes a receipt from the store, releases the messages that waited for it and informs the machine. Call it until it
    /// returns `Pending`.
    #[inline]
    pub fn poll_durable(&mut self, now: Instant, cx: &mut Context<'_>) -> Poll<Result<(), HostError>> {
        if let Some(error) = &self.failed {
            return Poll::Ready(Err(error.clone()));
        }
        match self.store.poll_durable(cx) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(Ok(receipt)) => Poll::Ready(self.persisted(now, receipt)),
            Poll::Ready(Err(error)) => Poll::Ready(Err(self.fail(error.into()))),
        }
    }

    /// Takes the received chunks that the machine wants to store, oldest first. Write them to a
    /// [`SnapshotStore`](crate::store::SnapshotStore) and then call [`Host::snapshot_stored`].
    pub fn take_received_chunks(&mut self, out: &mut Vec<(Chunk, Bytes)>) {
        out.append(&mut self.received_chunks);
    }

    /// Appends the next entries to apply to `out`, about `max_bytes` at a time, and returns whether there were any. They count
    /// as applied from now on. A service should apply only those of kind [`EntryKind::Command`](crate::log::EntryKind::Command).
    ///
    /// There are none while the store [loads](LogStore::prefetch) them. It wakes the task when it is done.
    pub fn take_committed(&mut self, max_bytes: usize, out: &mut Vec<Entry>) -> Result<bool, HostError> {
        let through = self.effects.apply_through;
        if through <= self.applied || !self.store.prefetch(self.applied.next(), through, max_bytes) {
            return Ok(false);
        }
        let before = out.len();
        let read = self.store.read(self.applied.next(), through, max_bytes, out);
        read.map_err(|error| self.fail(error.into()))?;
        if let Some(last) = out.last() {
            self.applied = last.position.index;
        }
        Ok(out.len() > before)
    }

    /// Like [`Host::take_committed`], but passes each entry by reference. This is faster for a service that applies entries
    /// immediately.
    #[inline]
    pub fn apply_committed(
        &mut self,
        max_bytes: usize,
        mut each: impl FnMut(EntryRef<'_>),
    ) -> Result<bool, HostError> {
        let (before, through) = (self.applied, self.effects.apply_through);
        if through <= before || !self.store.prefetch(before.next(), through, max_bytes) {
            return Ok(false);
        }
        let applied = &mut self.applied;
        let visited = self.store.visit(before.next(), through, max_bytes, &mut |entry| {
            *applied = entry.position.index;
            each(entry);
        });
        visited.map_err(|error| self.fail(error.into()))?;
        Ok(self.applied > before)
    }

    /// The last index returned by [`Host::take_committed`] or [`Host::apply_committed`].
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Entries up to this index may be applied.
    pub fn apply_through(&self) -> LogIndex {
        self.effects.apply_through
    }

    /// Takes the events for the caller, oldest first.
    pub fn take_events(&mut self, out: &mut Vec<Event<M::News>>) {
        move_all(&mut self.effects.events, out);
    }

    /// When to call [`Host::wake`].
    pub fn wake_at(&self) -> Instant {
        self.effects.wake_at
    }

    /// Whether the host can take more work. If not, the driver should accept no proposals and no frames until the next receipt.
    /// This happens when the store is full or [`MAX_SEALED`] messages wait for it.
    pub fn has_room(&self) -> bool {
        self.store.has_room() && self.sealed.len() < MAX_SEALED
    }

    /// Whether a write is waiting for its receipt.
    pub fn is_syncing(&self) -> bool {
        self.submitted > self.durable
    }

    /// The number of messages that wait for the disk.
    pub fn sealed_count(&self) -> usize {
        self.sealed.len()
    }

    /// Frees the buffers that are only kept for reuse. They are allocated again when needed, so call this only when the host has been idle.
    pub fn shrink_to_fit(&mut self) {
        let Effects { send, sealed, cells, events, .. } = &mut self.effects;
        [send, &mut self.outbox, &mut self.chunks].into_iter().for_each(Vec::shrink_to_fit);
        [sealed, &mut self.sealed].into_iter().for_each(Vec::shrink_to_fit);
        cells.shrink_to_fit();
        events.shrink_to_fit();
        self.own.shrink_to_fit();
        self.received_chunks.shrink_to_fit();
        (self.batch, self.attached, self.decoded) = Default::default();
        (self.writer, self.has_buffer) = Default::default();
    }

    /// The machine.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// The store.
    pub fn store(&self) -> &S {
        &self.store
    }

    /// The store, for drivers that control its syncs.
    pub fn store_mut(&mut self) -> &mut S {
        &mut self.store
    }

    /// The error that stopped the host, if any.
    pub fn failed(&self) -> Option<&HostError> {
        self.failed.as_ref()
    }
}
