//! How messages leave a [`Host`].

use std::collections::BTreeMap;

use super::frames::{SHARED_BYTES, attach, begins, fitting, frame, head};
use super::{Host, HostError, move_all};
use crate::identity::Header;
use crate::ids::NodeId;
use crate::log::Entry;
use crate::machine::{Machine, Message as _, Outgoing};
use crate::net::{Class, Frame};
use crate::store::{LogStore, StoreError};
use crate::wire::Writer;

/// How many messages for one peer may wait for the store. Later ones are dropped, and the protocol repeats
/// them.
const MAX_HELD: usize = 256;

impl<M: Machine, S: LogStore> Host<M, S> {
    /// Takes the messages that can be sent now, oldest first. Add their entries with [`Host::attach`]. To get complete
    /// frames instead, call [`Host::drain_frames`].
    #[inline]
    pub fn take_outgoing(&mut self, out: &mut Vec<Outgoing<M::Message>>) {
        self.send_proposed();
        move_all(&mut self.outbox, out);
    }

    /// Takes the messages that need a part of the latest snapshot. Read it from where the message's [`Chunk`](crate::store::snapshot::Chunk) begins, and send the
    /// frame that [`encode_chunk`](super::encode_chunk) returns. If the latest snapshot is a different one, drop the message.
    pub fn take_chunk_requests(&mut self, out: &mut Vec<Outgoing<M::Message>>) {
        out.append(&mut self.chunks);
    }

    /// Whether there are messages to send, or proposals whose messages are still to be built.
    pub fn has_outgoing(&self) -> bool {
        !self.outbox.is_empty() || self.has_proposed
    }

    /// Appends the entries that travel with a message to `out`. Returns false if the log no longer contains them: drop the
    /// message then.
    ///
    /// # Errors
    /// If the store cannot read them. The host has stopped then.
    #[inline]
    pub fn attach(&mut self, message: &M::Message, out: &mut Vec<Entry>) -> Result<bool, HostError> {
        let Some(span) = message.span() else { return Ok(true) };
        attach(&self.store, span, usize::MAX, out).map_err(|error| self.fail(error.into()))
    }

    /// Encodes the messages in the outbox as frames of at most `max_bytes` and passes them to `send`, oldest first.
    ///
    /// A message with many entries is split into several frames. Each contains the message's own fields and at least one
    /// entry. A frame exceeds the limit only if these alone do.
    ///
    /// A message stays in the outbox while the store [loads](LogStore::prefetch) its entries, and so do later
    /// ones of its class for the same peer. Call this again when the store wakes the task.
    ///
    /// If the store fails to read the entries, the host stops and [`Host::failed`] returns the error.
    pub fn drain_frames(&mut self, max_bytes: usize, mut send: impl FnMut(NodeId, Class, Frame)) {
        self.send_proposed();
        if self.outbox.is_empty() {
            return;
        }
        if !self.has_buffer {
            (self.writer, self.has_buffer) = (Writer::with_capacity(SHARED_BYTES), true);
        }
        let mut outbox = core::mem::take(&mut self.outbox);
        self.receivers.entries_in(&outbox, self.applied);
        let sent = self.send_all(&mut outbox, max_bytes, &mut send);
        move_all(&mut self.outbox, &mut outbox);
        self.outbox = outbox;
        if let Err(error) = sent {
            self.fail(error.into());
        }
    }

    /// Puts the messages that have to wait into the host's own outbox.
    fn send_all(
        &mut self,
        outbox: &mut Vec<Outgoing<M::Message>>,
        max_bytes: usize,
        send: &mut impl FnMut(NodeId, Class, Frame),
    ) -> Result<(), StoreError> {
        let (mut outbox, mut held) = (outbox.drain(..).peekable(), BTreeMap::new());
        let identity = self.identity.as_deref();
        let header = |to, message: &M::Message| identity.map_or(Header::None, |it| it.header(to, message));
        while let Some(Outgoing { to, message }) = outbox.next() {
            if let Some(chunk) = message.chunk() {
                self.receivers.chunk_for(to, chunk);
                let is_marker = chunk.snapshot.synced().is_some();
                self.chunks.extend((!is_marker).then_some(Outgoing { to, message }));
                continue;
            }
            // A message that overtakes another would be refused, and the leader would take that for a loss.
            if let Some(count) = held.get_mut(&(to, message.class())) {
                *count += 1;
                self.outbox.extend((*count <= MAX_HELD).then_some(Outgoing { to, message }));
                continue;
            }
            let (mut next, mut is_whole) = (Some(message), true);
            while let Some(mut message) = next.take() {
                self.attached.clear();
                let class = message.class();
                let Some(&span) = message.span().filter(|span| !span.is_empty()) else {
                    head(header(to, &message), &message, &mut self.writer);
                    send(to, class, frame(&[], &mut self.writer));
                    break;
                };
                if !self.store.prefetch(span.first(), span.last().index, max_bytes) {
                    held.insert((to, class), 1);
                    self.outbox.push(Outgoing { to, message });
                    break;
                }
                if !attach(&self.store, &span, max_bytes, &mut self.attached)? {
                    break;
                }
                head(header(to, &message), &message, &mut self.writer);
                let keep = fitting(&self.attached, max_bytes.saturating_sub(self.writer.len()));
                if let Some(keep) = u32::try_from(keep).ok().filter(|keep| *keep < span.runs.count()) {
                    (message, next) = message.split(keep);
                    drop(self.writer.take());
                    head(header(to, &message), &message, &mut self.writer);
                    is_whole = false;
                }
                let frame = frame(self.attached.get(..keep).unwrap_or_default(), &mut self.writer);
                // Followers that are up to date get the same message, so they share its frame.
                let mut is_same = |other: &Outgoing<M::Message>| {
                    is_whole
                        && other.message.span() == Some(&span)
                        && !held.contains_key(&(other.to, class))
                        && begins(&frame, header(other.to, &other.message), &other.message, &mut self.writer)
                };
                let mut to = (to, class);
                while let Some(other) = outbox.next_if(&mut is_same) {
                    send(to.0, to.1, frame.clone());
                    to = (other.to, other.message.class());
                }
                send(to.0, to.1, frame);
            }
        }
        Ok(())
    }
}
