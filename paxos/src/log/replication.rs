//! Phase 2: how entries reach the other logs, and when they are decided.

use synod_transport::ids::{LogIndex, NodeId, Position, Tag};
use synod_transport::log::{Runs, Span};
use synod_transport::machine::{Event, Fatal, Refusal};
use synod_transport::quorum::{ConfigurationHistory, NodeSet, Phase, QuorumSystem};
use synod_transport::replication::{Arrival, Flow};
use synod_transport::store::Body as Stored;
use synod_transport::store::snapshot::Chunk;
use synod_transport::time::Instant;

use super::message::{Body, Kind, Message};
use super::state::{ConfigurationOf, EffectsOf, MultiPaxos, Source, State};

/// The leader's part.
impl<H: ConfigurationHistory> MultiPaxos<H> {
    /// Appends all commands or none.
    pub(super) fn on_propose(&mut self, tag: Tag, count: u32, bytes: u64, effects: &mut EffectsOf<H>) {
        let State::Leading(leader) = &self.state else { return self.refuse(tag, effects) };
        let first = self.log.last().index.next();
        let pending = first.previous().since(self.commit);
        let length = self.log.bytes_since(self.commit).saturating_add(bytes);
        let fits = pending.saturating_add(count.into()) <= self.config.max_uncommitted
            && (length <= self.config.max_uncommitted_bytes || pending == 0);
        if leader.transfer.is_some() || !fits {
            effects.events.push(Event::Refused { tag, reason: Refusal::Busy });
            return;
        }
        let term = self.promised.into();
        effects.events.push(Event::Accepted { tag, term, first, count });
        if count > 0 {
            self.append(Runs::one(term, count), Stored::Proposed, bytes, effects);
            self.advance_commit(effects);
            self.replicate(effects);
        }
    }

    /// Sends all followers what they lack. This doesn't wait for the leader's own disk.
    pub(super) fn replicate(&mut self, effects: &mut EffectsOf<H>) {
        let own = self.only_self();
        for slot in (0..self.history.members().len()).filter(|slot| !own.contains(*slot)) {
            self.replicate_to(slot, effects);
        }
    }

    pub(super) fn replicate_to(&mut self, slot: usize, effects: &mut EffectsOf<H>) {
        let Some(peer) = self.history.members().id(slot) else { return };
        let last = self.log.last().index;
        while let State::Leading(leader) = &mut self.state {
            let Some((progress, matched)) = leader.peers.get_mut(slot).zip(leader.matched.get(slot)) else {
                return;
            };
            if progress.next > last || !progress.may_send() {
                return;
            }
            let Some(room) = progress.room(&self.log, *matched, &self.config) else { return };
            let (limit, stored) = match progress.flow {
                Flow::Stream => (self.config.max_batch, 0),
                Flow::Probe { .. } => (1, 0),
                Flow::Snapshot { stored, .. } => (1, stored),
            };
            let after = progress.next.previous();
            let Some(message) = self.accept_after(after, (limit, room), stored) else { return };
            let State::Leading(leader) = &mut self.state else { return };
            let Some(progress) = leader.peers.get_mut(slot) else { return };
            match &message.body {
                Body::Entries(span) | Body::Configuration(span, _) => progress.sent(span.last().index),
                Body::Snapshot(chunk) => {
                    progress.needs_snapshot();
                    progress.sent(chunk.snapshot.at.index);
                }
                Body::Number(_) => return,
            }
            effects.send(peer, message);
        }
    }

    /// The entries after this index, or the latest snapshot if they are purged. `stored` says how many bytes of it the receiver has.
    fn accept_after(
        &self,
        after: LogIndex,
        (limit, bytes): (u32, u64),
        stored: u64,
    ) -> Option<Message<ConfigurationOf<H>>> {
        let body = match self.log.span_after(after, limit, bytes) {
            Some(span) if span.is_empty() => return None,
            Some(span) => match self.history.first_in(&span) {
                None => Body::Entries(span),
                // Configurations travel alone.
                Some((at, it)) if at.index == span.first() => {
                    Body::Configuration(span.split(1).0, it.clone())
                }
                Some((at, _)) => {
                    let before = at.index.since(span.first());
                    Body::Entries(span.split(u32::try_from(before).unwrap_or(u32::MAX)).0)
                }
            },
            None => {
                let snapshot = self.snapshot.clone()?;
                let offset = stored.min(snapshot.len);
                Body::Snapshot(Box::new(Chunk { snapshot, offset }))
            }
        };
        Some(Message { body, ..self.message(Kind::Accept, 0, Position::ZERO) })
    }

    /// A node has promised, and its log ends here. Continues from there.
    pub(super) fn follow_up(&mut self, slot: usize, end: Position) {
        let (common, last) = (self.last_common(end), self.log.last().index);
        let State::Leading(leader) = &mut self.state else { return };
        let (Some(progress), Some(matched)) = (leader.peers.get_mut(slot), leader.matched.get_mut(slot))
        else {
            return;
        };
        if progress.flow == Flow::Stream {
            return;
        }
        progress.probe_from(common.index.min(last.previous()).next());
        if common == end {
            *matched = common.index;
            progress.acknowledged(common.index, self.config.max_messages_in_flight);
        }
    }

    /// Up to where this log may match one that ends with this entry. Two logs with the same entry are equal up to there. If that part of this log is purged,
    /// this node can't tell.
    fn last_common(&self, entry: Position) -> Position {
        if entry.index < self.log.base().index {
            Position { index: entry.index, ..Position::ZERO }
        } else {
            self.log.last_at_most(entry.index, entry.term)
        }
    }

    /// Tells everybody that this node leads.
    pub(super) fn send_heartbeats(&mut self, effects: &mut EffectsOf<H>) {
        let State::Leading(leader) = &mut self.state else { return };
        let time = if self.config.check_quorum { self.now.as_nanos() } else { 0 };
        leader.round = leader.round.saturating_add(1).max(time);
        let State::Leading(leader) = &self.state else { return };
        for (slot, peer) in self.peers() {
            let matched = leader.matched.get(slot).copied().unwrap_or_default();
            let heartbeat = self.message(Kind::Heartbeat, leader.round, Position::ZERO);
            effects.send(peer, Message { decided: self.commit.min(matched), ..heartbeat });
        }
    }

    /// Sends heartbeats and what seems to be lost. A leader that can't decide on anything gives up, because its disk has stalled or
    /// too few nodes answer.
    pub(super) fn on_leader_wake(&mut self, effects: &mut EffectsOf<H>) {
        let State::Leading(leader) = &mut self.state else { return };
        leader.heartbeat_at = self.now.plus(self.config.heartbeat_interval);
        for (progress, matched) in leader.peers.iter_mut().zip(&leader.matched) {
            progress.check_timeout(&self.log, *matched, &self.config);
        }
        let timeout = self.config.election_timeout;
        let is_new = self.now.since(leader.since) < timeout;
        let indexes = [self.log.last().index, self.commit, self.writes.persisted];
        let is_stalled = self.disks.is_stalled(self.now, indexes, &self.config);
        let is_alone = !self.is_quorum_with_self(Phase::Two, self.heard_within(timeout));
        if self.config.check_quorum && !is_new && (is_stalled || is_alone) {
            return self.step_down(None, effects);
        }
        self.end_late_transfer(effects);
        self.send_heartbeats(effects);
        self.continue_change(effects);
        self.replicate(effects);
    }

    /// On a leader: the peers that have answered a heartbeat which was sent less than this long ago.
    pub(super) fn heard_within(&self, length: core::time::Duration) -> NodeSet {
        let State::Leading(leader) = &self.state else { return NodeSet::EMPTY };
        let is_recent = |sent: u64| sent > 0 && self.now.since(Instant::from_nanos(sent)) < length;
        let heard = leader.peers.iter().enumerate().filter(|(_, peer)| is_recent(peer.round));
        heard.fold(NodeSet::EMPTY, |set, (slot, _)| set.with(slot))
    }

    pub(super) fn on_accepted(
        &mut self,
        slot: usize,
        matched: LogIndex,
        effects: &mut EffectsOf<H>,
    ) -> Result<(), Fatal> {
        let last = self.log.last().index;
        let State::Leading(leader) = &mut self.state else { return Ok(()) };
        if matched > last {
            return Err(Fatal("nodes accept only what their leader has"));
        }
        if let (Some(known), Some(progress)) = (leader.matched.get_mut(slot), leader.peers.get_mut(slot)) {
            *known = matched.max(*known);
            progress.acknowledged(*known, self.config.max_messages_in_flight);
        }
        self.advance_commit(effects);
        self.replicate_to(slot, effects);
        Ok(())
    }

    pub(super) fn on_missing(
        &mut self,
        slot: usize,
        missing: LogIndex,
        end: Position,
        effects: &mut EffectsOf<H>,
    ) {
        let limit = end.index.min(missing.previous());
        let common = self.last_common(Position { index: limit, ..end }).index;
        let State::Leading(leader) = &mut self.state else { return };
        if let (Some(matched), Some(progress)) = (leader.matched.get(slot), leader.peers.get_mut(slot)) {
            if progress.is_refused(missing) {
                progress.probe_from(common.max(*matched).next());
            }
        }
        self.replicate_to(slot, effects);
    }

    /// An entry is decided once a quorum has stored it, and so is everything before it. This is only true for entries of the leader's own ballot:
    /// until one is decided, a later leader might still adopt another log.
    pub(super) fn advance_commit(&mut self, effects: &mut EffectsOf<H>) {
        let State::Leading(leader) = &mut self.state else { return };
        if let Some(matched) = leader.own.and_then(|slot| leader.matched.get_mut(slot)) {
            *matched = self.writes.persisted.max(*matched);
        }
        let reached = self.history.quorum().committed(&leader.matched);
        if reached > self.commit && self.log.term_at(reached) == Some(self.promised.into()) {
            self.commit_through(reached);
            self.continue_change(effects);
        }
    }

    pub(super) fn commit_through(&mut self, index: LogIndex) {
        if index > self.commit {
            self.commit = index;
            // A leader continues with what this returns in `continue_change`.
            let _ = self.history.committed(index);
        }
    }
}

/// The followers' part.
impl<H: ConfigurationHistory> MultiPaxos<H> {
    /// Follows the node that owns the current ballot, because it has sent something.
    fn follow(&mut self, leader: NodeId, effects: &mut EffectsOf<H>) {
        if self.leader != Some(leader) || !matches!(self.state, State::Follower) {
            self.failover.end();
            self.disks.leader_found();
            self.step_down(Some(leader), effects);
            (self.arrival, self.heard_at) = (Arrival::default(), Some(self.now));
        }
    }

    pub(super) fn on_heartbeat(
        &mut self,
        from: NodeId,
        sent: u64,
        decided: LogIndex,
        effects: &mut EffectsOf<H>,
    ) -> Result<(), Fatal> {
        if self.promised.node() != from {
            return Ok(());
        }
        self.follow(from, effects);
        if decided > self.log.last().index {
            return Err(Fatal("this node has lost entries that it had accepted; replace it by a new one"));
        }
        self.commit_through(decided);
        // With a lease, the answer to this heartbeat is a promise to wait, which begins now.
        let is_timed = self.config.check_quorum && self.config.lease_drift_ppm.is_none();
        let heard_at = if is_timed { self.arrival.heard(self.now, sent) } else { self.now };
        if self.heard_at.is_none_or(|before| before <= heard_at) {
            self.heard_at = Some(heard_at);
            self.reset_deadline(heard_at);
        }
        self.send(from, self.message(Kind::Alive, sent, self.log.last()), effects);
        Ok(())
    }

    /// Phase 2b, or a part of the log that this node adopts.
    pub(super) fn on_accept(
        &mut self,
        from: NodeId,
        message: Message<ConfigurationOf<H>>,
        bytes: u64,
        effects: &mut EffectsOf<H>,
    ) -> Result<(), Fatal> {
        let source = match &mut self.state {
            State::Preparing(preparing) => {
                preparing.fetch.1 = bytes;
                preparing.source.filter(|source| source.id == from)
            }
            _ => None,
        };
        match source {
            // A duplicate answer.
            Some(source) if source.after != message.at => return Ok(()),
            Some(_) => {}
            None if self.promised.node() == from && from != self.config.id => self.follow(from, effects),
            None => return Ok(()),
        }
        let (span, configuration) = match message.body {
            Body::Snapshot(chunk) => return self.on_chunk(from, source, *chunk, effects),
            Body::Entries(span) => (span, None),
            Body::Configuration(span, configuration) => (span, Some(configuration)),
            Body::Number(_) => return Ok(()),
        };
        let last = span.last();
        if last.term > self.promised.into() {
            return Err(Fatal("no entry has a higher ballot than its leader"));
        }
        let mut matched = self.commit;
        if let Some(span) = self.log.skip_purged(span) {
            if !self.log.contains(span.after) {
                return self.on_gap(from, source, span.after, effects);
            }
            self.merge((&span, bytes), configuration, effects)?;
            matched = last.index;
            self.commit_through(message.decided.min(matched));
        }
        match source {
            Some(source) => self.adopt_from(Source { after: last, ..source }, effects),
            None => self.accepted(from, matched, effects),
        }
        Ok(())
    }

    /// Tells the leader up to where the logs match. That part must be durable.
    pub(super) fn accepted(&self, leader: NodeId, matched: LogIndex, effects: &mut EffectsOf<H>) {
        let reply = self.message(Kind::Accepted, matched.get(), Position::ZERO);
        if matched <= self.writes.persisted {
            self.send(leader, reply, effects);
        } else {
            self.send_after_writes(leader, reply, effects);
        }
    }

    /// The new entries don't connect to this log.
    fn on_gap(
        &mut self,
        from: NodeId,
        source: Option<Source>,
        missing: Position,
        effects: &mut EffectsOf<H>,
    ) -> Result<(), Fatal> {
        if missing.index <= self.commit {
            return Err(Fatal("a leader has everything that was decided"));
        }
        let end = self.log.last_at_most(missing.index.previous(), missing.term);
        match source {
            Some(source) => self.adopt_from(Source { after: end, ..source }, effects),
            None => self.send(from, self.message(Kind::Missing, missing.index.get(), end), effects),
        }
        Ok(())
    }

    /// Appends what is new, and replaces entries that are different.
    fn merge(
        &mut self,
        (span, bytes): (&Span, u64),
        configuration: Option<ConfigurationOf<H>>,
        effects: &mut EffectsOf<H>,
    ) -> Result<(), Fatal> {
        let Some(at) = self.log.first_difference(span) else { return Ok(()) };
        if at <= self.log.last().index {
            if at <= self.commit {
                return Err(Fatal("a decision is never replaced"));
            }
            self.log.truncate(at);
            self.history.truncated(at);
            self.write(effects).truncate_from = Some(at);
            self.writes.truncated(at.previous());
        }
        let known = u32::try_from(at.since(span.first())).unwrap_or(u32::MAX);
        let new = if known == 0 { span.runs } else { span.runs.split(known).1 };
        match configuration {
            Some(configuration) => self.store_configuration(new, configuration, effects),
            None => self.append(new, Stored::Received, bytes, effects),
        }
        Ok(())
    }

    /// The next leader adopts this log, and asks for entries. It certainly lacks the last one.
    pub(super) fn on_fetch(&self, from: NodeId, stored: u64, after: Position, effects: &mut EffectsOf<H>) {
        let common = self.last_common(after).index.min(self.log.last().index.previous());
        if let Some(message) =
            self.accept_after(common, (self.config.max_batch, self.config.max_batch_bytes), stored)
        {
            effects.send(from, Message { at: after, ..message });
        }
    }
}
