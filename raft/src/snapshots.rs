//! Snapshots and log compaction: section 7 and thesis, chapter 5.
//!
//! A log can't grow forever. From time to time, the driver stores the state of the service as a snapshot, and this node purges
//! the entries that the snapshot includes. If a follower still needs them, the leader sends it the snapshot instead, one part
//! after the other. The follower tells how much it has stored, so a transfer continues after an interruption.

use synod_transport::ids::{LogIndex, NodeId};
use synod_transport::machine::{Fatal, Role};
use synod_transport::quorum::ConfigurationHistory;
use synod_transport::replication::{Flow, MAX_INDEX, members_in};
use synod_transport::store::SnapshotMeta;
use synod_transport::store::snapshot::Chunk;

use crate::message::Message;
use crate::state::{ConfigurationOf, EffectsOf, Raft, State};

/// Both parts.
impl<H: ConfigurationHistory> Raft<H> {
    /// The driver has stored a part of a snapshot. Once it has the whole one, the log is no longer needed up to there.
    pub(crate) fn on_snapshot_stored(
        &mut self,
        snapshot: SnapshotMeta,
        stored: u64,
        effects: &mut EffectsOf<H>,
    ) -> Result<(), Fatal> {
        let at = snapshot.at;
        if stored < snapshot.len {
            if let Some((_, known)) = self.receiving.as_mut().filter(|(receiving, _)| *receiving == snapshot)
            {
                *known = stored;
                self.reply_to_leader(
                    Message::SnapshotStored { term: self.term(), at: at.index, stored },
                    effects,
                );
            }
            return Ok(());
        }
        if at.index > self.log.base().index {
            if self.log.contains(at) {
                // It may come from the time before a restart, when this node knew a higher commit index.
                self.commit_through(at.index);
                self.compact(at.index, effects);
            } else if at.index <= self.commit {
                return Err(Fatal("a snapshot contains what was committed"));
            } else {
                self.install(&snapshot, effects)?;
            }
        }
        if self.receiving.take_if(|(receiving, _)| receiving.at.index <= at.index).is_some() {
            self.reply_to_leader(Message::Appended { term: self.term(), matched: at.index }, effects);
        }
        // One at the same index has replaced a damaged one.
        if self.snapshot.as_ref().is_none_or(|newest| newest.at.index <= at.index) {
            self.snapshot = Some(snapshot);
        }
        Ok(())
    }

    /// Purges the log up to this index, except for the newest entries, which slow followers may still need.
    fn compact(&mut self, through: LogIndex, effects: &mut EffectsOf<H>) {
        let Some(through) = self.log.purgeable(through, &self.config) else { return };
        self.write(effects).purge_through = Some(through);
        self.log.purge(through);
        self.history.purged(through.index);
    }

    /// Replaces the whole log by a snapshot that includes more.
    fn install(&mut self, snapshot: &SnapshotMeta, effects: &mut EffectsOf<H>) -> Result<(), Fatal> {
        let at = snapshot.at;
        let Ok(configuration) = members_in::<H>(snapshot) else {
            return Err(Fatal("a stored snapshot contains a valid configuration"));
        };
        if self.role() != Role::Follower {
            self.become_follower(self.term(), None, effects);
        }
        self.write(effects).purge_through = Some(at);
        self.log.restart(at);
        self.commit = at.index;
        // The receipts for earlier writes say nothing about the new log.
        self.writes.truncated(LogIndex::ZERO);
        self.writes.appended(at.index);
        if let Some((at, configuration)) = configuration {
            self.history.installed(at, configuration);
        }
        // This node doesn't lead, so it doesn't continue a change.
        let _ = self.history.committed(at.index);
        Ok(())
    }

    fn reply_to_leader(&self, message: Message<ConfigurationOf<H>>, effects: &mut EffectsOf<H>) {
        if let Some(leader) = self.leader.filter(|leader| *leader != self.config.id) {
            self.send_after_writes(leader, message, effects);
        }
    }

    /// `InstallSnapshot` (figure 13).
    pub(crate) fn on_snapshot(
        &mut self,
        from: NodeId,
        chunk: Chunk,
        effects: &mut EffectsOf<H>,
    ) -> Result<(), Fatal> {
        self.follow_leader(from, None, effects)?;
        let Chunk { snapshot, offset } = chunk;
        let (term, at) = (self.term(), snapshot.at.index);
        if at <= self.commit {
            let message = Message::Appended { term, matched: self.commit };
            self.send_after_writes(from, message, effects);
            return Ok(());
        }
        if at.get() >= MAX_INDEX || members_in::<H>(&snapshot).is_err() {
            return Ok(());
        }
        let known = self.receiving.take().filter(|(receiving, _)| *receiving == snapshot);
        let stored = known.map_or(0, |(_, stored)| stored);
        self.receiving = Some((snapshot, stored));
        // The snapshot must not survive a crash that forgets its term. The leader sends the part again after the answer.
        let is_term_durable = self.writes.ballot <= self.writes.durable;
        if offset == stored && is_term_durable {
            effects.store_chunk = true;
        } else {
            self.send_after_ballot(from, Message::SnapshotStored { term, at, stored }, effects);
        }
        Ok(())
    }

    /// Sends the next part of the latest snapshot to a peer whose next entry is purged.
    pub(crate) fn send_snapshot_to(&mut self, slot: usize, peer: NodeId, effects: &mut EffectsOf<H>) {
        let term = self.term();
        let (State::Leader(leader), Some(snapshot)) = (&mut self.state, &self.snapshot) else { return };
        let Some(progress) = leader.peers.get_mut(slot) else { return };
        progress.needs_snapshot();
        if let Flow::Snapshot { stored: offset, waiting: false } = progress.flow {
            progress.sent(snapshot.at.index);
            let chunk = Chunk { snapshot: snapshot.clone(), offset: offset.min(snapshot.len) };
            effects.send(peer, Message::Snapshot { term, chunk: Box::new(chunk) });
        }
    }

    pub(crate) fn on_snapshot_reply(
        &mut self,
        slot: usize,
        at: LogIndex,
        stored: u64,
        effects: &mut EffectsOf<H>,
    ) {
        // The peer may have answered for an earlier snapshot. The new one starts from the beginning.
        let is_latest = self.snapshot.as_ref().is_some_and(|snapshot| snapshot.at.index == at);
        let State::Leader(leader) = &mut self.state else { return };
        let Some(progress) = leader.peers.get_mut(slot) else { return };
        if progress.snapshot_stored(if is_latest { stored } else { 0 }) {
            self.replicate_to(slot, effects);
        }
    }
}
