//! Snapshots replace old entries, so that the log doesn't grow forever.

use synod_transport::ids::{LogIndex, NodeId};
use synod_transport::machine::Fatal;
use synod_transport::quorum::ConfigurationHistory;
use synod_transport::replication::{MAX_INDEX, members_in};
use synod_transport::store::SnapshotMeta;
use synod_transport::store::snapshot::Chunk;

use super::message::Kind;
use super::state::{EffectsOf, MultiPaxos, Source, State};

impl<H: ConfigurationHistory> MultiPaxos<H> {
    /// The driver has stored a part of a snapshot. Once it has the whole snapshot, the entries in it are no longer needed.
    pub(super) fn on_snapshot(
        &mut self,
        snapshot: SnapshotMeta,
        stored: u64,
        effects: &mut EffectsOf<H>,
    ) -> Result<(), Fatal> {
        if stored < snapshot.len {
            if let Some((_, known)) = self.receiving.as_mut().filter(|(receiving, _)| *receiving == snapshot)
            {
                *known = stored;
                self.continue_transfer(effects);
            }
            return Ok(());
        }
        let at = snapshot.at;
        if at.index > self.log.base().index {
            if self.log.contains(at) {
                self.commit_through(at.index);
                if let Some(through) = self.log.purgeable(at.index, &self.config) {
                    self.write(effects).purge_through = Some(through);
                    self.log.purge(through);
                    self.history.purged(through.index);
                }
            } else if at.index <= self.commit {
                return Err(Fatal("a snapshot contains what was decided"));
            } else {
                self.install(&snapshot, effects)?;
            }
        }
        let was_sent = self.receiving.take_if(|(receiving, _)| receiving.at.index <= at.index).is_some();
        // One at the same index has replaced a damaged one.
        if self.snapshot.as_ref().is_none_or(|newest| newest.at.index <= at.index) {
            self.snapshot = Some(snapshot);
        }
        if was_sent {
            self.continue_transfer(effects);
        }
        Ok(())
    }

    /// Replaces the whole log with a snapshot that includes more.
    fn install(&mut self, snapshot: &SnapshotMeta, effects: &mut EffectsOf<H>) -> Result<(), Fatal> {
        let at = snapshot.at;
        let members = members_in::<H>(snapshot).map_err(|_| Fatal("a stored snapshot has valid members"))?;
        // A poll counts answers by slot, and the snapshot may bring other members.
        if matches!(self.state, State::Polling { .. }) {
            self.step_down(None, effects);
        }
        self.write(effects).purge_through = Some(at);
        self.log.restart(at);
        self.commit = at.index;
        // The receipts for earlier writes say nothing about the new log.
        self.writes.truncated(LogIndex::ZERO);
        self.writes.appended(at.index);
        if let Some((at, members)) = members {
            self.history.installed(at, members);
        }
        // This node doesn't lead, so it doesn't continue a change.
        let _ = self.history.committed(at.index);
        Ok(())
    }

    /// Asks for the next part, or says that everything has arrived.
    fn continue_transfer(&mut self, effects: &mut EffectsOf<H>) {
        if let State::Preparing(preparing) = &self.state {
            if let Some(source) = preparing.source {
                let after = if self.receiving.is_some() { source.after } else { self.log.last() };
                self.adopt_from(Source { after, ..source }, effects);
            }
            return;
        }
        let Some(leader) = self.leader.filter(|leader| *leader != self.config.id) else { return };
        match &self.receiving {
            Some((snapshot, stored)) => {
                self.send_after_writes(leader, self.message(Kind::Stored, *stored, snapshot.at), effects);
            }
            None => self.accepted(leader, self.commit, effects),
        }
    }

    /// A part of a snapshot arrived, from the leader or from the node whose log this one adopts.
    pub(super) fn on_chunk(
        &mut self,
        from: NodeId,
        source: Option<Source>,
        chunk: Chunk,
        effects: &mut EffectsOf<H>,
    ) -> Result<(), Fatal> {
        let Chunk { snapshot, offset } = chunk;
        let index = snapshot.at.index;
        if index <= self.commit {
            if source.is_none() {
                self.accepted(from, self.commit, effects);
            }
            return Ok(());
        }
        if index.get() >= MAX_INDEX || members_in::<H>(&snapshot).is_err() {
            return Ok(());
        }
        let known = self.receiving.take().filter(|(receiving, _)| *receiving == snapshot);
        let (is_known, stored) = known.map_or((false, 0), |(_, stored)| (true, stored));
        self.receiving = Some((snapshot, stored));
        // The ballot must be durable before the snapshot is.
        if offset == stored && self.writes.ballot <= self.writes.durable {
            effects.store_chunk = true;
        } else if source.is_none() || !is_known {
            self.continue_transfer(effects);
        }
        Ok(())
    }

    /// A follower has stored this much of a snapshot.
    pub(super) fn on_stored(&mut self, slot: usize, at: LogIndex, stored: u64, effects: &mut EffectsOf<H>) {
        // It may be an earlier snapshot. The new one starts from the beginning.
        let is_latest = self.snapshot.as_ref().is_some_and(|snapshot| snapshot.at.index == at);
        let State::Leading(leader) = &mut self.state else { return };
        let Some(progress) = leader.peers.get_mut(slot) else { return };
        if progress.snapshot_stored(if is_latest { stored } else { 0 }) {
            self.replicate_to(slot, effects);
        }
    }
}
