//! Membership changes, and leadership transfers.
//!
//! A configuration is a log entry, and applies as soon as a node has appended it. The [`ConfigurationHistory`] decides which changes are safe.

use std::mem;

use synod_transport::ids::{LogIndex, NodeId, Position, Tag};
use synod_transport::log::Runs;
use synod_transport::machine::{Event, Message as _, Refusal};
use synod_transport::quorum::{ConfigurationHistory, Members, NodeSet, Situation};
use synod_transport::replication::{News, Progress};
use synod_transport::store::Body as Stored;
use synod_transport::wire::Writer;

use super::message::Kind;
use super::state::{ConfigurationOf, EffectsOf, Leader, MultiPaxos, State};

/// Membership changes.
impl<H: ConfigurationHistory> MultiPaxos<H> {
    pub(super) fn on_change(&mut self, tag: Tag, request: &H::Request, effects: &mut EffectsOf<H>) {
        let State::Leading(leader) = &self.state else { return self.refuse(tag, effects) };
        if leader.change.is_some() || leader.transfer.is_some() {
            effects.events.push(Event::Refused { tag, reason: Refusal::Busy });
            return;
        }
        match self.history.next(request, &self.situation_of(self.config.id)) {
            Err(refusal) => effects.report(Some(tag), News::Refused(refusal)),
            Ok(next) => {
                if let State::Leading(leader) = &mut self.state {
                    leader.change = Some(tag);
                }
                self.append_configuration(next, effects);
            }
        }
    }

    /// What determines whether a change is safe, if `leader` led.
    pub(super) fn situation_of(&self, leader: NodeId) -> Situation {
        let live = if self.config.check_quorum {
            self.heard_within(2 * self.config.election_timeout).union(self.only_self())
        } else {
            NodeSet::first(self.history.members().len())
        };
        let committed_own_term = self.has_committed_own_entry();
        Situation { leader, committed_own_term, live, caught_up: self.caught_up() }
    }

    /// The members that lack at most one message of entries, and have the latest configuration.
    fn caught_up(&self) -> NodeSet {
        let State::Leading(leader) = &self.state else { return NodeSet::EMPTY };
        let latest = self.latest_configuration().unwrap_or_default().index;
        let is_close = |matched: LogIndex| {
            matched >= latest
                && self.log.last().index.since(matched) <= self.config.max_batch.into()
                && self.log.bytes_since(matched) <= self.config.max_batch_bytes
        };
        let close = leader.matched.iter().enumerate().filter(|(_, matched)| is_close(**matched));
        close.fold(self.only_self(), |set, (slot, _)| set.with(slot))
    }

    fn append_configuration(&mut self, configuration: ConfigurationOf<H>, effects: &mut EffectsOf<H>) {
        self.store_configuration(Runs::one(self.promised.into(), 1), configuration, effects);
        self.advance_commit(effects);
        self.replicate(effects);
    }

    /// Appends an entry with a configuration, which applies from now on.
    pub(super) fn store_configuration(
        &mut self,
        entry: Runs,
        configuration: ConfigurationOf<H>,
        effects: &mut EffectsOf<H>,
    ) {
        let mut writer = Writer::default();
        configuration.encode(&mut writer);
        effects.configuration = writer.take();
        self.append(entry, Stored::Configuration, effects.configuration.len() as u64, effects);
        let before = self.history.members().clone();
        self.history.appended(self.log.last(), configuration);
        let new = Progress::new(self.log.last().index, self.config.max_messages_in_flight);
        if let State::Leading(leader) = &mut self.state {
            leader.own = self.history.members().slot(self.config.id);
            leader.change_members(&before, self.history.members(), &new);
        }
    }

    /// Makes the next step of a change, now that the previous one is decided, or reports that it is done.
    pub(super) fn continue_change(&mut self, effects: &mut EffectsOf<H>) {
        let next = self.history.committed(self.commit);
        let is_decided = self.latest_configuration().is_none_or(|at| at.index <= self.commit);
        let State::Leading(leader) = &mut self.state else { return };
        if leader.transfer.is_some() {
            return;
        }
        if next.is_none() && is_decided {
            if let Some(tag) = leader.change.take() {
                effects.report(Some(tag), News::Changed);
            }
        }
        // A leader that has no vote, or loses it in the next step, must not go on.
        let can_go_on = |id| match &next {
            Some(request) => self.history.next(request, &self.situation_of(id)).is_ok(),
            None => self.history.may_campaign(id),
        };
        if !can_go_on(self.config.id) {
            if let Some(to) = self.successor(can_go_on) {
                self.hand_over(to, None, effects);
            }
        } else if let Some(next) = next.and_then(|request| self.next_configuration(&request)) {
            self.append_configuration(next, effects);
        }
    }

    fn next_configuration(&self, request: &H::Request) -> Option<ConfigurationOf<H>> {
        self.history.next(request, &self.situation_of(self.config.id)).ok()
    }

    /// The entry with the latest configuration; `None` if the members never change.
    pub(super) fn latest_configuration(&self) -> Option<Position> {
        self.history.at(self.log.last().index).map(|(at, _)| at)
    }

    /// Reports the members if they have changed.
    pub(super) fn report_members(&mut self, effects: &mut EffectsOf<H>) {
        let Some((at, configuration)) = self.history.at(self.log.last().index) else { return };
        if self.reported_members != Some(at) {
            self.reported_members = Some(at);
            effects.report(None, News::Members { at, configuration: configuration.clone() });
        }
    }
}

/// Leadership transfers. The next leader doesn't need the whole log: it adopts what it lacks.
impl<H: ConfigurationHistory> MultiPaxos<H> {
    pub(super) fn on_transfer(&mut self, tag: Tag, to: Option<NodeId>, effects: &mut EffectsOf<H>) {
        let State::Leading(leader) = &self.state else { return self.refuse(tag, effects) };
        let could_lead = |id| to.is_none_or(|to| to == id) && self.history.may_campaign(id);
        let reason = match self.successor(could_lead) {
            _ if leader.transfer.is_some() => Refusal::Busy,
            Some(to) => return self.hand_over(to, Some(tag), effects),
            None => Refusal::Unsupported,
        };
        effects.events.push(Event::Refused { tag, reason });
    }

    /// The best peer to take over: one that answers, and has a long log. If the last choice didn't take over, another peer is preferred.
    fn successor(&self, could_lead: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let State::Leading(leader) = &self.state else { return None };
        let peers = self.peers().filter(|(_, id)| could_lead(*id));
        let live = self.heard_within(self.config.election_timeout);
        let rank = |(slot, id): &(usize, NodeId)| {
            (live.contains(*slot), leader.successor != Some(*id), leader.matched.get(*slot).copied())
        };
        peers.max_by_key(rank).map(|(_, id)| id)
    }

    /// Asks a node to take over. This one accepts no commands until then, or until it gives up waiting.
    fn hand_over(&mut self, to: NodeId, tag: Option<Tag>, effects: &mut EffectsOf<H>) {
        let until = self.now.plus(self.config.election_timeout).plus(2 * self.disks.allowance(&self.config));
        let State::Leading(leader) = &mut self.state else { return };
        (leader.transfer, leader.successor) = (Some((tag, until)), Some(to));
        leader.gave_up_lease = true;
        effects.send(to, self.message(Kind::TakeOver, 0, Position::ZERO));
    }

    /// If the other node hasn't taken over in time, this one goes on, unless it has no vote: then it leaves the election to the voters.
    pub(super) fn end_late_transfer(&mut self, effects: &mut EffectsOf<H>) {
        let now = self.now;
        let State::Leading(leader) = &mut self.state else { return };
        let Some((tag, _)) = leader.transfer.take_if(|(_, until)| *until <= now) else { return };
        effects.events.extend(tag.map(|tag| Event::Refused { tag, reason: Refusal::Busy }));
        if !self.history.may_campaign(self.config.id) {
            self.step_down(None, effects);
        }
    }
}

impl Leader {
    /// Moves what the leader knows about each member to its new slot.
    fn change_members(&mut self, before: &Members, after: &Members, new: &Progress) {
        let (peers, matched) = (mem::take(&mut self.peers), mem::take(&mut self.matched));
        for id in after.ids() {
            let slot = before.slot(*id);
            let peer = slot.and_then(|slot| peers.get(slot)).unwrap_or(new);
            self.peers.push(peer.clone());
            self.matched.push(slot.and_then(|slot| matched.get(slot).copied()).unwrap_or_default());
        }
    }
}
