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

mod cells;
mod error;
mod frames;
mod offered;
mod recording;
mod verdict;

use core::task::{Context, Poll};
use std::collections::VecDeque;

use bytes::Bytes;

use crate::ids::{LogIndex, NodeId, Tag, WriteId};
use crate::log::{Entry, EntryKind, EntryRef};
use crate::machine::{Effects, Event, Fatal, Input, Machine, Message, Outgoing};
use crate::net::{Class, Frame};
use crate::store::snapshot::{Chunk, SnapshotMeta};
use crate::store::{Batch, Body, CellStore, LogStore, Receipt, Sealed, StoreError};
use crate::time::Instant;
use crate::trace::Recorder;
use crate::wire::Writer;
use cells::Cells;
use frames::{attach, fitting, frame};
use offered::{Offered, fill};
use recording::Recording;

pub use error::HostError;
pub use frames::{decode, encode, encode_chunk};

/// How many messages may wait for the disk before [`Host::has_room`] returns false. Otherwise replies would pile up in
/// memory while a disk is stalled.
pub const MAX_SEALED: usize = 16_384;

/// How many messages from a machine to itself are delivered in a row. It could also send them without end.
const MAX_OWN: usize = 64 * MAX_SEALED;

/// A command for [`Host::propose`].
pub type Payload = Bytes;

/// A machine together with its log store.
pub struct Host<M: Machine, S> {
    machine: M,
    store: S,
    effects: Effects<M::Message, M::News>,
    sealed: VecDeque<Sealed<Outgoing<M::Message>>>,
    outbox: Vec<Outgoing<M::Message>>,
    /// Messages from the machine to itself.
    own: VecDeque<M::Message>,
    /// Messages that still need their part of a snapshot.
    chunks: Vec<Outgoing<M::Message>>,
    received_chunks: Vec<(Chunk, Bytes)>,
    /// How to reach the store's cells, if the machine uses them.
    cells: Option<Cells<S>>,
    submitted: WriteId,
    durable: WriteId,
    batch: Vec<Entry>,
    attached: Vec<Entry>,
    decoded: Vec<Entry>,
    writer: Writer,
    applied: LogIndex,
    failed: Option<HostError>,
    recording: Option<Recording>,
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
        Self {
            machine,
            store,
            effects: Effects::default(),
            sealed: VecDeque::new(),
            outbox: Vec::new(),
            own: VecDeque::new(),
            chunks: Vec::new(),
            received_chunks: Vec::new(),
            cells: None,
            submitted: WriteId::ZERO,
            durable: WriteId::ZERO,
            batch: Vec::new(),
            attached: Vec::new(),
            decoded: Vec::new(),
            writer: Writer::default(),
            applied,
            failed: None,
            recording: None,
        }
    }

    /// Records every step from now on. `docs/trace.md` describes the events.
    pub fn record_to(&mut self, recorder: Box<dyn Recorder + Send>) {
        self.recording = Some(Recording::new(recorder, self.effects.apply_through, self.sealed.len() as u64));
    }

    /// Tells the machine that time has passed.
    pub fn wake(&mut self, now: Instant) -> Result<(), HostError> {
        self.step(now, Input::Wake, Offered::Nothing)
    }

    /// Tells the machine that a peer's process seems to have ended.
    pub fn peer_down(&mut self, now: Instant, peer: NodeId) -> Result<(), HostError> {
        self.machine.peer_down(now, peer);
        self.wake(now)
    }

    /// Handles a message and the entries that came with it. `entries` is empty afterwards. The bytes of a snapshot chunk are
    /// the payload of a single entry.
    pub fn deliver(
        &mut self,
        now: Instant,
        from: NodeId,
        message: M::Message,
        entries: &mut Vec<Entry>,
    ) -> Result<(), HostError> {
        self.check_running()?;
        let chunk = message.chunk().cloned();
        let bytes = entries.iter().map(|entry| entry.payload.len() as u64).sum();
        let result = self.message(now, from, message, bytes, Offered::Received(entries));
        if let Some(chunk) = chunk {
            if core::mem::take(&mut self.effects.store_chunk) {
                self.received_chunks.extend(entries.pop().map(|entry| (chunk, entry.payload)));
            }
        }
        entries.clear();
        result?;
        self.deliver_own(now)
    }

    /// Handles a frame from the network.
    ///
    /// # Errors
    /// [`HostError::Frame`] if the frame cannot be decoded. Nothing has changed then.
    pub fn receive(&mut self, now: Instant, from: NodeId, frame: Bytes) -> Result<(), HostError> {
        let mut entries = core::mem::take(&mut self.decoded);
        entries.clear();
        let result = match decode::<M::Message>(frame, &mut entries) {
            Ok(message) => self.deliver(now, from, message, &mut entries),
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

    /// Proposes commands. The answer is an [`Event`] with this tag. `payloads` is emptied if the machine accepts them.
    pub fn propose(&mut self, now: Instant, tag: Tag, payloads: &mut Vec<Payload>) -> Result<(), HostError> {
        let count = u32::try_from(payloads.len()).unwrap_or(u32::MAX);
        let bytes = payloads.iter().map(|payload| payload.len() as u64).sum();
        self.step(now, Input::Propose { tag, count, bytes }, Offered::Proposed(payloads))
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
    pub fn snapshot_stored(
        &mut self,
        now: Instant,
        snapshot: SnapshotMeta,
        stored: u64,
    ) -> Result<(), HostError> {
        if stored == snapshot.len {
            self.applied = self.applied.max(snapshot.at.index);
        }
        self.step(now, Input::Snapshot { snapshot, stored }, Offered::Nothing)
    }

    /// Takes a receipt from the store, releases the messages that waited for it and informs the machine. Call it until it
    /// returns `Pending`.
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

    /// Takes the messages that can be sent now, oldest first. Add their entries with [`Host::attach`]. To get complete
    /// frames instead, call [`Host::drain_frames`].
    pub fn take_outgoing(&mut self, out: &mut Vec<Outgoing<M::Message>>) {
        out.append(&mut self.outbox);
    }

    /// Takes the messages that need a part of the latest snapshot. Read it from where the message's [`Chunk`] begins, and send the
    /// frame that [`encode_chunk`] returns. If the latest snapshot is a different one, drop the message.
    pub fn take_chunk_requests(&mut self, out: &mut Vec<Outgoing<M::Message>>) {
        out.append(&mut self.chunks);
    }

    /// Takes the received chunks that the machine wants to store, oldest first. Write them to a
    /// [`SnapshotStore`](crate::store::SnapshotStore) and then call [`Host::snapshot_stored`].
    pub fn take_received_chunks(&mut self, out: &mut Vec<(Chunk, Bytes)>) {
        out.append(&mut self.received_chunks);
    }

    /// Whether there are messages to send.
    pub fn has_outgoing(&self) -> bool {
        !self.outbox.is_empty()
    }

    /// Appends the entries that travel with a message to `out`. Returns false if the log no longer contains them: drop the
    /// message then.
    ///
    /// # Errors
    /// If the store cannot read them. The host has stopped then.
    pub fn attach(&mut self, message: &M::Message, out: &mut Vec<Entry>) -> Result<bool, HostError> {
        let Some(span) = message.span() else { return Ok(true) };
        attach(&self.store, span, usize::MAX, out).map_err(|error| self.fail(error.into()))
    }

    /// Encodes the messages in the outbox as frames of at most `max_bytes` and passes them to `send`, oldest first.
    ///
    /// A message with many entries is split into several frames. Each contains the message's own fields and at least one
    /// entry. A frame exceeds the limit only if these alone do.
    ///
    /// If the store fails to read the entries, the host stops and [`Host::failed`] returns the error.
    pub fn drain_frames(&mut self, max_bytes: usize, mut send: impl FnMut(NodeId, Class, Frame)) {
        for Outgoing { to, message } in self.outbox.drain(..) {
            if message.chunk().is_some() {
                self.chunks.push(Outgoing { to, message });
                continue;
            }
            let mut next = Some(message);
            while let Some(message) = next.take() {
                self.attached.clear();
                let count = message.span().map_or(0, |span| span.runs.count());
                if let Some(span) = message.span() {
                    match attach(&self.store, span, max_bytes, &mut self.attached) {
                        Ok(true) => {}
                        Ok(false) => break,
                        Err(error) => {
                            let error = error.into();
                            if let Some(recording) = &mut self.recording {
                                recording.failed(&self.machine, &error);
                            }
                            self.failed = Some(error);
                            return;
                        }
                    }
                }
                message.encode(&mut self.writer);
                let class = message.class();
                let keep = fitting(&self.attached, max_bytes.saturating_sub(self.writer.len()));
                if let Some(keep) = u32::try_from(keep).ok().filter(|keep| *keep < count) {
                    let (first, rest) = message.split(keep);
                    self.writer.clear();
                    first.encode(&mut self.writer);
                    next = rest;
                }
                let entries = self.attached.get(..keep).unwrap_or_default();
                send(to, class, frame(entries, &mut self.writer));
            }
        }
    }

    /// Appends the next entries to apply to `out`, about `max_bytes` at a time, and returns whether there were any. They count
    /// as applied from now on. A service should apply only those of kind [`EntryKind::Command`].
    pub fn take_committed(&mut self, max_bytes: usize, out: &mut Vec<Entry>) -> Result<bool, HostError> {
        let through = self.effects.apply_through;
        if through <= self.applied {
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
    pub fn apply_committed(
        &mut self,
        max_bytes: usize,
        mut each: impl FnMut(EntryRef<'_>),
    ) -> Result<bool, HostError> {
        let (before, through) = (self.applied, self.effects.apply_through);
        if through <= before {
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
        out.append(&mut self.effects.events);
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

    fn persisted(&mut self, now: Instant, receipt: Receipt) -> Result<(), HostError> {
        self.durable = receipt.through();
        if self.recording.is_some() {
            self.note_input(now, &Input::Persisted(Receipt::attest(self.durable)));
        }
        while self.sealed.front().is_some_and(|sealed| sealed.after() <= receipt.through()) {
            let Some(Ok(outgoing)) = self.sealed.pop_front().map(|sealed| sealed.open(&receipt)) else {
                break;
            };
            if let Some(recording) = &mut self.recording {
                recording.opened(&self.machine, &outgoing);
            }
            if outgoing.to == self.machine.id() {
                self.own.push_back(outgoing.message);
            } else {
                self.outbox.push(outgoing);
            }
        }
        self.handle(now, Input::Persisted(receipt), WriteId::ZERO, Offered::Nothing)?;
        self.deliver_own(now)
    }

    fn step(
        &mut self,
        now: Instant,
        input: Input<'_, M::Message, M::Command>,
        offered: Offered<'_>,
    ) -> Result<(), HostError> {
        self.check_running()?;
        self.take(now, input, WriteId::ZERO, offered)?;
        self.deliver_own(now)
    }

    /// Delivers what the machine has sent to itself.
    #[inline]
    fn deliver_own(&mut self, now: Instant) -> Result<(), HostError> {
        if self.own.is_empty() { Ok(()) } else { self.deliver_all_own(now) }
    }

    #[cold] // Raft never does this
    fn deliver_all_own(&mut self, now: Instant) -> Result<(), HostError> {
        for _ in 0..MAX_OWN {
            let Some(message) = self.own.pop_front() else { return Ok(()) };
            self.message(now, self.machine.id(), message, 0, Offered::Nothing)?;
        }
        Err(self.fail(Fatal("the machine never stops sending to itself").into()))
    }

    fn message(
        &mut self,
        now: Instant,
        from: NodeId,
        message: M::Message,
        bytes: u64,
        offered: Offered<'_>,
    ) -> Result<(), HostError> {
        self.effects.store_chunk = false;
        let mut loaded = None;
        if let Some((key, cells)) = message.cell().filter(|_| M::CELLS).zip(self.cells.as_ref()) {
            let load = if message.wants_next_cell() { cells.load_next } else { cells.load };
            loaded = Some(load(&self.store, key).map_err(|error| self.fail(error.into()))?);
        }
        let (cell, written) = loaded.as_ref().map_or((None, WriteId::ZERO), |(cell, id)| (Some(cell), *id));
        self.take(now, Input::Message { from, message, bytes, cell }, written, offered)
    }

    fn take(
        &mut self,
        now: Instant,
        input: Input<'_, M::Message, M::Command>,
        cell_written: WriteId,
        offered: Offered<'_>,
    ) -> Result<(), HostError> {
        if self.recording.is_some() {
            return self.take_recorded(now, input, cell_written, offered);
        }
        self.handle(now, input, cell_written, offered)
    }

    /// Apart from `take`, because the compiler copies an input that was borrowed.
    #[cold]
    fn take_recorded(
        &mut self,
        now: Instant,
        input: Input<'_, M::Message, M::Command>,
        cell_written: WriteId,
        offered: Offered<'_>,
    ) -> Result<(), HostError> {
        self.note_input(now, &input);
        self.handle(now, input, cell_written, offered)
    }

    /// Lets the machine handle an input. Its answers may repeat what it has read from a cell, so they wait until the write that
    /// stored the cell is durable.
    fn handle(
        &mut self,
        now: Instant,
        input: Input<'_, M::Message, M::Command>,
        cell_written: WriteId,
        offered: Offered<'_>,
    ) -> Result<(), HostError> {
        self.machine.step(now, input, &mut self.effects).map_err(|error| self.fail(error.into()))?;
        if M::CELLS && cell_written > self.durable {
            self.effects.sealed.iter_mut().for_each(|sealed| sealed.delay(cell_written));
            let early = self.effects.send.drain(..).map(|outgoing| Sealed::new(cell_written, outgoing));
            self.effects.sealed.splice(0..0, early);
        }
        self.send_unsealed();
        if let Some(recording) = &mut self.recording {
            recording.changed(&self.machine, &self.effects);
        }
        if self.effects.write.is_some() {
            self.submit(offered).map_err(|error| self.fail(error.into()))?;
            self.effects.write = None;
        } else if M::CELLS && !self.effects.cells.is_empty() {
            return Err(self.fail(Fatal("cells are replaced together with a write").into()));
        }
        if let Some(recording) = &mut self.recording {
            recording.finish(&self.machine, &self.effects);
        }
        let id = self.machine.id();
        if self.effects.send.iter().any(|outgoing| outgoing.to == id) {
            let (own, others) =
                self.effects.send.drain(..).partition::<Vec<_>, _>(|outgoing| outgoing.to == id);
            self.own.extend(own.into_iter().map(|outgoing| outgoing.message));
            self.outbox.extend(others);
        }
        self.outbox.append(&mut self.effects.send);
        if !self.effects.sealed.is_empty() {
            self.sealed.extend(self.effects.sealed.drain(..));
        }
        Ok(())
    }

    /// A message that waits for a write that is already durable can leave immediately. No further receipt may come.
    fn send_unsealed(&mut self) {
        let durable = Receipt::attest(self.durable);
        while self.effects.sealed.first().is_some_and(|sealed| sealed.after() <= self.durable) {
            self.effects.send.extend(self.effects.sealed.remove(0).open(&durable));
        }
    }

    /// Gives the write of this step to the store, with the payloads.
    fn submit(&mut self, offered: Offered<'_>) -> Result<(), StoreError> {
        let Some(write) = &self.effects.write else { return Ok(()) };
        self.submitted = write.id;
        self.batch.clear();
        if let Some(append) = &write.append {
            if append.body == Body::Configuration {
                let payload = core::mem::take(&mut self.effects.configuration);
                let entry = |position| Entry { position, kind: EntryKind::Configuration, payload };
                self.batch.extend(append.span.positions().next().map(entry));
            } else {
                fill(append, offered, &mut self.batch)?;
            }
        }
        let batch = Batch {
            id: write.id,
            truncate_from: write.truncate_from,
            append: &mut self.batch,
            hard_state: write.hard_state,
            purge_through: write.purge_through,
        };
        match &self.cells {
            Some(cells) if M::CELLS => (cells.submit)(&mut self.store, batch, &mut self.effects.cells),
            _ => self.store.submit(batch),
        }
    }

    fn check_running(&self) -> Result<(), HostError> {
        if let Some(error) = &self.failed { Err(error.clone()) } else { Ok(()) }
    }

    fn fail(&mut self, error: HostError) -> HostError {
        if let Some(recording) = &mut self.recording {
            recording.failed(&self.machine, &error);
        }
        self.failed = Some(error.clone());
        error
    }

    fn note_input(&mut self, now: Instant, input: &Input<'_, M::Message, M::Command>) {
        if let Some(recording) = &mut self.recording {
            recording.input(&self.machine, now, input, self.effects.events.len());
        }
    }
}
