//! The peers that need this node's snapshot, from their first chunk until they have been sent the log after it.
//!
//! A protocol also sends first chunks to dead peers. So a message counts only if its peer has been heard since
//! the one before.

use core::time::Duration;

use crate::ids::{LogIndex, NodeId};
use crate::machine::{Message, Outgoing};
use crate::store::snapshot::Chunk;
use crate::time::Instant;

/// A removed member never catches up. Beyond this limit, the oldest peer is forgotten.
const MAX_RECEIVERS: usize = 64;

/// For how long a peer may be silent, or take nothing.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);
/// A protocol repeats a chunk only after up to 64 heartbeats. So this many messages after a chunk show that the peer still waits.
const MESSAGES_PER_CHUNK: u8 = u8::MAX;
/// A peer that lacks no more bytes than this may have the last chunk.
const LAST_BYTES: u64 = 16 << 20;
/// A peer that has accepted a snapshot also gets the time to restore it at this rate, in bytes per second.
/// A peer on `synod-blocking` says nothing during its restore.
const RESTORE_RATE: u64 = 8 << 20;

#[derive(Default)]
pub(super) struct Receivers {
    all: Vec<Receiver>,
    /// Set when a live peer needs a snapshot, and the protocol has only a marker.
    pub(super) want_snapshot: bool,
}

/// Until when a peer is taken to need something of this node.
#[derive(Clone, Copy, Default)]
pub(super) struct Needs {
    /// It is alive, and lacks the state.
    pub(super) snapshot_until: Instant,
    /// It hasn't refused the snapshot, so it will need the entries after it.
    pub(super) log_until: Instant,
    /// It has acknowledged something new.
    pub(super) advances_until: Instant,
}

#[derive(Default)]
struct Receiver {
    id: NodeId,
    /// When it was last heard, unless it has been sent a chunk or entries since.
    heard_at: Option<Instant>,
    /// How many more of its messages show that it waits.
    messages_left: u8,
    /// Whether its last chunk was that of a marker.
    awaits_export: bool,
    /// The furthest that it was sent: a snapshot's index with an offset, or an entry's index.
    reached: (LogIndex, u64),
    /// When it was offered the first chunk of a full snapshot, until it takes one.
    offered_at: Option<Instant>,
    /// Whether it has answered for all of [`PATIENCE`] since then.
    refuses: bool,
    needs: Needs,
}

impl Receivers {
    #[inline]
    pub(super) fn heard(&mut self, from: NodeId, now: Instant) {
        if let Some(receiver) = self.all.iter_mut().find(|it| it.id == from) {
            receiver.heard(now);
        }
    }

    /// The protocol sends a chunk of a snapshot, or of a marker.
    #[cold]
    pub(super) fn chunk_for(&mut self, to: NodeId, Chunk { snapshot, offset }: &Chunk) {
        let Some(receiver) = self.all.iter_mut().find(|it| it.id == to) else {
            if self.all.len() >= MAX_RECEIVERS {
                self.all.remove(0);
            }
            return self.all.push(Receiver { id: to, ..Receiver::default() });
        };
        let Some(heard_at) = receiver.heard_at.take() else { return };
        (receiver.messages_left, receiver.awaits_export) = (MESSAGES_PER_CHUNK, snapshot.synced().is_some());
        receiver.waits(heard_at);
        if receiver.awaits_export {
            self.want_snapshot = true;
        } else if *offset == 0 {
            receiver.is_offered(snapshot.at.index, heard_at);
        } else {
            let until = heard_at.plus(PATIENCE);
            let restored_at = until.plus(Duration::from_secs(snapshot.len / RESTORE_RATE));
            let may_restore = snapshot.len.saturating_sub(*offset) <= LAST_BYTES;
            receiver.takes((snapshot.at.index, *offset), if may_restore { restored_at } else { until });
            (receiver.needs.snapshot_until, receiver.needs.log_until) = (restored_at, restored_at);
        }
    }

    /// The protocol sends these messages. A peer that gets the entry `applied` needs nothing that a marker covers.
    #[inline]
    pub(super) fn entries_in(&mut self, messages: &[Outgoing<impl Message>], applied: LogIndex) {
        self.all.retain_mut(|receiver| {
            let spans = messages.iter().filter(|it| it.to == receiver.id).filter_map(|it| it.message.span());
            let Some(span) = spans.max_by_key(|span| span.last().index) else { return true };
            if let Some(heard_at) = receiver.heard_at.take_if(|_| !span.is_empty()) {
                (receiver.messages_left, receiver.awaits_export) = (0, false);
                receiver.takes((span.last().index, 0), heard_at.plus(PATIENCE));
            }
            span.last().index < applied
        });
    }

    /// What any of them needs.
    pub(super) fn needs(&self) -> Needs {
        self.all.iter().fold(Needs::default(), |all, Receiver { needs, .. }| Needs {
            snapshot_until: all.snapshot_until.max(needs.snapshot_until),
            log_until: all.log_until.max(needs.log_until),
            advances_until: all.advances_until.max(needs.advances_until),
        })
    }

    /// A live peer that doesn't accept the first chunk.
    #[inline]
    pub(super) fn refuser(&self, now: Instant) -> Option<NodeId> {
        self.all.iter().find(|it| it.refuses && now < it.needs.snapshot_until).map(|it| it.id)
    }
}

impl Receiver {
    #[cold]
    fn heard(&mut self, now: Instant) {
        self.heard_at = Some(now);
        if let Some(left) = self.messages_left.checked_sub(1) {
            self.messages_left = left;
            self.waits(now);
        }
    }

    fn waits(&mut self, heard_at: Instant) {
        if self.needs.snapshot_until <= heard_at {
            // It may have returned with a larger disk.
            (self.offered_at, self.refuses) = (None, false);
        }
        let until = heard_at.plus(PATIENCE);
        self.needs.snapshot_until = self.needs.snapshot_until.max(until);
        if self.awaits_export {
            (self.needs.log_until, self.needs.advances_until) = (until, until);
        }
    }

    /// A refusal looks like a lost chunk, so only the first offer of each snapshot counts.
    fn is_offered(&mut self, snapshot: LogIndex, heard_at: Instant) {
        self.refuses = self.offered_at.get_or_insert(heard_at).plus(PATIENCE) <= heard_at;
        if self.reached < (snapshot, 0) {
            let until = heard_at.plus(PATIENCE);
            (self.reached, self.needs.log_until, self.needs.advances_until) = ((snapshot, 0), until, until);
        }
    }

    fn takes(&mut self, reached: (LogIndex, u64), until: Instant) {
        (self.offered_at, self.refuses) = (None, false);
        (self.needs.snapshot_until, self.needs.log_until) = (until, until);
        if self.reached < reached {
            (self.reached, self.needs.advances_until) = (reached, until);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::SnapshotMeta;

    const PEER: NodeId = NodeId::new(2);

    /// A peer that has been sent this chunk at time zero.
    fn sent(snapshot: SnapshotMeta, offset: u64) -> Receivers {
        let (mut receivers, chunk) = (Receivers::default(), Chunk { snapshot, offset });
        receivers.chunk_for(PEER, &chunk);
        receivers.heard(PEER, Instant::ZERO);
        receivers.chunk_for(PEER, &chunk);
        receivers
    }

    #[test]
    fn a_peer_waits_for_an_export_between_rare_chunks_but_not_for_ever() {
        let mut receivers = sent(SnapshotMeta { checksum: 1, ..SnapshotMeta::default() }, 0);
        let mut waits_at = |heartbeat: u64| {
            let now = Instant::from_millis(heartbeat * 1000);
            receivers.heard(PEER, now);
            now < receivers.needs().snapshot_until && now < receivers.needs().log_until
        };
        assert_eq!((1..1000).find(|it| !waits_at(*it)), Some(285));
    }

    #[test]
    fn only_a_peer_that_may_be_restoring_counts_as_advancing_for_long() {
        let snapshot = SnapshotMeta { len: 800 << 20, ..SnapshotMeta::default() };
        let advances_until = |offset| sent(snapshot.clone(), offset).needs().advances_until;
        assert_eq!(advances_until(400 << 20), Instant::from_millis(30_000));
        assert_eq!(advances_until(799 << 20), Instant::from_millis(130_000));
    }
}
