//! Log replication: sections 5.3 and 5.4.2.

use std::mem;

use synod_transport::ids::{LogIndex, NodeId, Position, Tag};
use synod_transport::log::{Runs, Span};
use synod_transport::machine::{Event, Fatal, Refusal};
use synod_transport::quorum::{ConfigurationHistory, NodeSet, Phase, QuorumSystem, Verdict};
use synod_transport::replication::{Arrival, Flow};
use synod_transport::store::Body;

use crate::message::Message;
use crate::state::{ConfigurationOf, EffectsOf, Raft, State};

/// The leader's part.
impl<H: ConfigurationHistory> Raft<H> {
    /// "If command received from client: append entry to local log" (figure 2, leaders). Accepts all commands or none.
    pub(crate) fn on_propose(&mut self, tag: Tag, count: u32, bytes: u64, effects: &mut EffectsOf<H>) {
        let (term, last) = (self.term(), self.log.last().index);
        let State::Leader(leader) = &self.state else { return self.refuse(tag, effects) };
        if leader.transfer.is_some() || !self.has_room_for(count, bytes) {
            effects.events.push(Event::Refused { tag, reason: Refusal::Busy });
        } else {
            effects.events.push(Event::Accepted { tag, term, first: last.next(), count });
            if count > 0 {
                self.append(Runs::one(term, count), Body::Proposed, bytes, effects);
                self.advance_commit(effects);
                self.replicate(effects);
            }
        }
    }

    /// Whether that many more entries and bytes may be uncommitted.
    fn has_room_for(&self, count: u32, bytes: u64) -> bool {
        let uncommitted = self.log.last().index.since(self.commit);
        let length = self.log.bytes_since(self.commit).saturating_add(bytes);
        uncommitted.saturating_add(count.into()) <= self.config.max_uncommitted
            && (length <= self.config.max_uncommitted_bytes || uncommitted == 0)
    }

    /// Sends every follower the entries that it lacks, as far as its window allows. This doesn't wait for the leader's
    /// disk: the leader's term is durable, and an append message promises nothing about its log (thesis 10.2.1).
    pub(crate) fn replicate(&mut self, effects: &mut EffectsOf<H>) {
        for slot in 0..self.history.members().len() {
            if !self.is_self(slot) {
                self.replicate_to(slot, effects);
            }
        }
    }

    /// While the leader probes where the logs match, a single entry is enough.
    pub(crate) fn replicate_to(&mut self, slot: usize, effects: &mut EffectsOf<H>) {
        let (term, commit, last) = (self.term(), self.commit, self.log.last().index);
        let Some(peer) = self.history.members().id(slot) else { return };
        while let State::Leader(leader) = &mut self.state {
            let Some((progress, matched)) = leader.peers.get_mut(slot).zip(leader.matched.get(slot)) else {
                return;
            };
            if progress.next > last || !progress.may_send() {
                return;
            }
            let Some(room) = progress.room(&self.log, *matched, &self.config) else { return };
            let limit = if progress.flow == Flow::Stream { self.config.max_batch } else { 1 };
            let after = progress.next.previous();
            let Some(mut span) = self.log.span_after(after, limit, room) else {
                return self.send_snapshot_to(slot, peer, effects);
            };
            let configuration = self.history.first_in(&span);
            if let Some((at, configuration)) = configuration.filter(|(at, _)| at.index == span.first()) {
                progress.sent(at.index);
                let (after, written, configuration) = (span.after, at.term, configuration.clone());
                effects
                    .send(peer, Message::AppendConfiguration { term, after, written, configuration, commit });
                continue;
            }
            if let Some((at, _)) = configuration {
                // Configurations travel alone.
                (span, _) = span.split(u32::try_from(at.index.since(span.first())).unwrap_or(u32::MAX));
            }
            progress.sent(span.last().index);
            effects.send(peer, Message::Append { term, span, commit });
        }
    }

    /// Checks that a quorum is still reachable, sends heartbeats, and sends again what seems to be lost.
    pub(crate) fn on_leader_wake(&mut self, effects: &mut EffectsOf<H>) {
        let State::Leader(leader) = &mut self.state else { return };
        if self.now >= leader.check_at {
            leader.check_at = self.now.plus(self.config.election_timeout);
            let active = mem::take(&mut leader.active);
            leader.active_before = active;
            if self.config.check_quorum && !self.is_quorum_with_self(active) {
                self.become_follower(self.term(), None, effects);
                return;
            }
        }
        let State::Leader(leader) = &mut self.state else { return };
        if self.now >= leader.heartbeat_at {
            leader.heartbeat_at = self.now.plus(self.config.heartbeat_interval);
            let indexes = [self.log.last().index, self.commit, self.writes.persisted];
            // A leader whose disk has stalled makes way for a node with a working one (raft_l04).
            if self.config.check_quorum && self.disks.is_stalled(self.now, indexes, &self.config) {
                return self.become_follower(self.term(), None, effects);
            }
            for (progress, matched) in leader.peers.iter_mut().zip(&leader.matched) {
                progress.check_timeout(&self.log, *matched, &self.config);
            }
            if self.config.check_quorum {
                leader.start_round(true, self.now);
            }
            self.end_late_transfer(effects);
            self.send_heartbeats(effects);
            self.continue_change(effects);
            self.replicate(effects);
        }
    }

    pub(crate) fn send_heartbeats(&self, effects: &mut EffectsOf<H>) {
        let State::Leader(leader) = &self.state else { return };
        for (slot, peer) in self.peers() {
            let matched = leader.matched.get(slot).copied().unwrap_or_default();
            let commit = self.commit.min(matched);
            effects.send(peer, Message::Heartbeat { term: self.term(), commit, round: leader.round });
        }
    }

    /// Whether these members and this node form a quorum that could elect a leader.
    pub(crate) fn is_quorum_with_self(&self, members: NodeSet) -> bool {
        let all = members.union(self.only_self());
        self.history.quorum().verdict(Phase::One, all, NodeSet::EMPTY) == Verdict::Won
    }

    pub(crate) fn on_appended(
        &mut self,
        slot: usize,
        matched: LogIndex,
        effects: &mut EffectsOf<H>,
    ) -> Result<(), Fatal> {
        let last = self.log.last().index;
        let State::Leader(leader) = &mut self.state else { return Ok(()) };
        if matched > last {
            return Err(Fatal("a follower acknowledges only what its leader has"));
        }
        if let (Some(known), Some(progress)) = (leader.matched.get_mut(slot), leader.peers.get_mut(slot)) {
            *known = matched.max(*known);
            progress.acknowledged(*known, self.config.max_messages_in_flight);
        }
        self.advance_commit(effects);
        self.hand_over(effects);
        self.replicate_to(slot, effects);
        Ok(())
    }

    /// "If AppendEntries fails because of log inconsistency: decrement nextIndex and retry" (figure 2), but a whole term
    /// at a time. This changes only the guess of what to send next, never what is known to match.
    pub(crate) fn on_conflict(
        &mut self,
        slot: usize,
        refused: LogIndex,
        hint: Position,
        effects: &mut EffectsOf<H>,
    ) {
        let limit = hint.index.min(refused.previous());
        // If even the oldest entry here is refused, the peer needs a snapshot.
        let guess =
            if limit < self.log.base().index { limit } else { self.log.last_at_most(limit, hint.term).index };
        let State::Leader(leader) = &mut self.state else { return };
        if let (Some(known), Some(progress)) = (leader.matched.get_mut(slot), leader.peers.get_mut(slot)) {
            if !progress.is_refused(refused) {
                return;
            }
            progress.probe_from(guess.max(*known).next());
        }
        self.replicate_to(slot, effects);
    }

    /// "If there exists an N such that N > commitIndex, a majority of matchIndex[i] ≥ N, and log[N].term ==
    /// currentTerm: set commitIndex = N" (figure 2, leaders). The leader's own log counts only as far as it is durable.
    pub(crate) fn advance_commit(&mut self, effects: &mut EffectsOf<H>) {
        let State::Leader(leader) = &mut self.state else { return };
        if let Some(matched) = leader.own.and_then(|slot| leader.matched.get_mut(slot)) {
            *matched = self.writes.persisted.max(*matched);
        }
        let reached = self.history.quorum().committed(&leader.matched);
        if reached > self.commit && self.log.term_at(reached) == Some(self.ballot.term) {
            self.commit_through(reached);
            self.start_read_round(effects);
            self.continue_change(effects);
        }
    }

    pub(crate) fn commit_through(&mut self, index: LogIndex) {
        if index > self.commit {
            self.commit = index;
            // A leader continues with what this returns in `continue_change`.
            let _ = self.history.committed(index);
        }
    }
}

/// The follower's part.
impl<H: ConfigurationHistory> Raft<H> {
    /// `AppendEntries` (figure 2, rules 2 to 5). A configuration comes as the only entry. `bytes` is the length of the entries.
    pub(crate) fn on_append(
        &mut self,
        from: NodeId,
        (span, bytes): (Span, u64),
        configuration: Option<ConfigurationOf<H>>,
        commit: LogIndex,
        effects: &mut EffectsOf<H>,
    ) -> Result<(), Fatal> {
        self.follow_leader(from, None, effects)?;
        let term = self.term();
        if span.last().term > term {
            return Err(Fatal("a leader sends no entry of a later term"));
        }
        if span.runs.as_slice().first().is_some_and(|run| run.term < span.after.term) {
            return Err(Fatal("the terms of a log never decrease"));
        }
        let Some(span) = self.log.skip_purged(span) else {
            // All of these entries were committed and purged long ago.
            self.send_after_writes(from, Message::Appended { term, matched: self.commit }, effects);
            return Ok(());
        };
        if !self.log.contains(span.after) {
            if span.after.index <= self.commit {
                return Err(Fatal("a leader has every committed entry"));
            }
            let (refused, hint) = (span.after.index, self.conflict_hint(span.after));
            self.send_after_ballot(from, Message::Conflict { term, refused, hint }, effects);
            return Ok(());
        }
        self.merge((&span, bytes), configuration, effects)?;
        let matched = span.last().index;
        self.commit_through(commit.min(matched));
        let reply = Message::Appended { term, matched };
        if matched <= self.writes.persisted {
            self.send_after_ballot(from, reply, effects);
        } else {
            self.send_after_writes(from, reply, effects);
        }
        Ok(())
    }

    /// A message from the leader of this term arrived. A heartbeat says when it was sent.
    pub(crate) fn follow_leader(
        &mut self,
        from: NodeId,
        sent: Option<u64>,
        effects: &mut EffectsOf<H>,
    ) -> Result<(), Fatal> {
        let is_known = self.leader == Some(from) && matches!(self.state, State::Follower);
        if is_known && sent.is_none() && self.config.check_quorum {
            // Entries may have waited in a queue for long, so they don't show that the leader is alive.
            return Ok(());
        }
        let is_other = self.leader.is_some_and(|leader| leader != from);
        if matches!(self.state, State::Leader(_)) || is_other {
            return Err(Fatal("a term has at most one leader"));
        }
        let is_new = self.leader.is_none();
        self.failover.end();
        self.become_follower(self.term(), Some(from), effects);
        if is_new {
            self.disks.leader_found();
            self.arrival = Arrival::default();
        }
        let heard_at = match sent {
            // With a lease, the answer to this heartbeat is a promise, which begins now.
            Some(sent) if self.config.check_quorum && self.config.lease_drift_ppm.is_none() => {
                self.arrival.heard(self.now, sent)
            }
            _ => self.now,
        };
        if self.leader_heard_at.is_none_or(|before| before <= heard_at) {
            self.leader_heard_at = Some(heard_at);
            self.reset_election_deadline(heard_at);
        }
        Ok(())
    }

    /// The last entry at which the logs could still match. It is never before the committed entries, and each refusal
    /// skips a whole term.
    fn conflict_hint(&self, refused: Position) -> Position {
        let last = self.log.last();
        if refused.index > last.index {
            return last;
        }
        self.log.last_at_most(refused.index.previous(), refused.term)
    }

    /// Rules 3 and 4: truncates the log at the first entry that really conflicts, and appends the new entries (raft_s14).
    fn merge(
        &mut self,
        (span, bytes): (&Span, u64),
        configuration: Option<ConfigurationOf<H>>,
        effects: &mut EffectsOf<H>,
    ) -> Result<(), Fatal> {
        let Some(at) = self.log.first_difference(span) else { return Ok(()) };
        if at <= self.log.last().index {
            if at <= self.commit {
                return Err(Fatal("a committed entry is never replaced"));
            }
            self.truncate(at, effects);
        }
        let new = match at.since(span.first()) {
            0 => span.runs,
            known => span.runs.split(u32::try_from(known).unwrap_or(u32::MAX)).1,
        };
        match configuration {
            Some(configuration) => self.store_configuration(new, configuration, effects),
            None => self.append(new, Body::Received, bytes, effects),
        }
        Ok(())
    }

    /// The leader never sends a commit index beyond what it knows to match in this log.
    pub(crate) fn on_heartbeat(
        &mut self,
        from: NodeId,
        commit: LogIndex,
        round: u64,
        effects: &mut EffectsOf<H>,
    ) -> Result<(), Fatal> {
        self.follow_leader(from, Some(round), effects)?;
        if commit > self.log.last().index {
            return Err(Fatal(
                "this node has lost entries that it had acknowledged; replace it by a new one",
            ));
        }
        self.commit_through(commit);
        self.send_after_ballot(from, Message::HeartbeatReply { term: self.term(), round }, effects);
        Ok(())
    }
}
