//! Learns from others who is alive, suspects members that don't answer, and objects when this node is suspected (SWIM,
//! section 4.2).

use core::time::Duration;

use synod_traits::ids::NodeId;
use synod_traits::time::Instant;

use super::member::{Member, State, Version};
use super::message::Rumor;
use super::state::{Gossip, News, Out, Phase};
use super::table::{Change, Merged};
use crate::detector::{Accusations, Detector};

/// For how many periods a node remembers a lost member at least. Older news would bring a forgotten one back.
const RETENTION_PERIODS: u32 = 60;

impl Gossip {
    /// Merges the updates of a message.
    pub(super) fn learn_members(
        &mut self,
        now: Instant,
        from: NodeId,
        rumors: Vec<Rumor>,
        is_sync: bool,
        effects: &mut Out,
    ) {
        // Updates from a sync have usually reached the other nodes already, so this node gossips them only once.
        let sent = if is_sync { u32::MAX - 1 } else { 0 };
        for rumor in rumors {
            let id = rumor.member.id;
            if id == from && from != self.options.id && self.table.contradicts(&rumor.member) {
                self.tell(from, &[from], effects);
            }
            // Other news about an unknown member usually mean that it has just joined, and knows this node from its own sync.
            let is_stranger = (is_sync || !self.is_joined()) && id != from && self.table.get(id).is_none();
            self.learn(now, rumor, sent, effects);
            if is_stranger && self.table.get(id).is_some() {
                self.introduce(id, effects);
            }
        }
    }

    /// Merges an update about a member. `sent` is how many of its retransmissions count as already done.
    pub(super) fn learn(&mut self, now: Instant, rumor: Rumor, sent: u32, effects: &mut Out) {
        let Rumor { mut member, accuser } = rumor;
        if member.id == self.options.id {
            return self.hear_about_self(&member, effects);
        }
        if self.options.lifeguard && member.state == State::Dead && self.could_object(now, member.id) {
            member.state = State::Suspect;
        }
        let (id, version, state) = (member.id, member.version, member.state);
        let is_new = self.merge(now, member, sent, effects);
        if state != State::Suspect {
            return;
        }
        let same = self.table.get(id).is_some_and(|it| it.rank() == (version, state));
        if is_new || same {
            let is_news = self.suspicion(id).accused(accuser.unwrap_or(id), now);
            if is_news && self.options.lifeguard {
                self.news.add(id, 0);
            }
        }
    }

    /// Whether a member that is reported dead gets one period to refute that. After a partition, each side believes that the other one is dead,
    /// so such a report about a member that this node considers live counts only as a suspicion at first.
    fn could_object(&self, now: Instant, id: NodeId) -> bool {
        let Some(member) = self.table.get(id) else { return false };
        let since = self.suspicions.get(&id).map_or(now, Accusations::since);
        member.state.is_live() && now.since(since) < self.options.period
    }

    fn merge(&mut self, now: Instant, member: Member, sent: u32, effects: &mut Out) -> bool {
        let (id, state) = (member.id, member.state);
        let Merged::New(change) = self.table.merge(now, member) else { return false };
        if (state == State::Alive || state == State::Left)
            && self.probe.is_some_and(|probe| probe.target == id)
        {
            // Cancel the probe: it began before this news, and its target may have restarted or stopped since.
            self.probe = None;
        }
        if !state.is_live() {
            self.round.retain(|other| *other != id);
        }
        self.suspicions.remove(&id);
        self.news.add(id, sent);
        match change {
            Some(Change::Joined) => self.add_to_round(id),
            Some(Change::Failed | Change::Left) => self.reconnect_soon(now),
            _ => {}
        }
        if let Some((change, member)) = change.zip(self.table.get(id)) {
            effects.report(None, News::Member(change, member.clone()));
        }
        if state != State::Alive {
            self.poll_seeds_soon(now);
        }
        self.update_recipient(id, state.is_live(), effects);
        self.forget_members(now, effects);
        true
    }

    pub(super) fn forget_members(&mut self, now: Instant, effects: &mut Out) {
        while let Some(forgotten) = self.table.forget_one(now, self.options.period * RETENTION_PERIODS) {
            effects.report(None, News::Forgotten(forgotten));
        }
    }

    fn hear_about_self(&mut self, said: &Member, effects: &mut Out) {
        let Some(me) = self.table.get(self.options.id) else { return };
        let mine = me.version;
        let is_rival =
            said.version.incarnation > mine.incarnation || said.version == mine && said.address != me.address;
        if self.phase != Phase::Running
            || !is_rival && said.rank() <= me.rank() && !self.table.contradicts(said)
        {
            if said.state != State::Alive {
                // The sender has an outdated view of this node, so gossip this node's state once more.
                self.own_news = self.own_news.max(1);
            }
            return;
        }
        let mut version = Version { change: said.version.change, ..mine };
        if is_rival {
            // Either this node has restarted and its clock was set back, or another process uses its id. Only a running
            // process answers a claim with the next incarnation.
            if self.has_claimed_id && said.version.incarnation == mine.incarnation.next() {
                self.phase = Phase::Gone;
                return effects.report(None, News::Replaced);
            }
            self.has_claimed_id = true;
            version = Version { incarnation: said.version.incarnation.next(), change: 0 };
        } else if said.state != State::Alive {
            self.set_health(self.health + 1, effects);
        }
        if version.change == u32::MAX {
            version = Version { incarnation: version.incarnation.next(), change: 0 };
        }
        self.announce(|me| me.version = Version { change: version.change.saturating_add(1), ..version });
    }

    /// Suspects a member that hasn't answered this node's probe.
    pub(super) fn accuse(&mut self, now: Instant, id: NodeId, effects: &mut Out) {
        let Some(member) = self.table.get(id).filter(|it| it.state.is_live()) else { return };
        let member = Member { state: State::Suspect, ..member.clone() };
        self.learn(now, Rumor { member, accuser: Some(self.options.id) }, 0, effects);
        self.reconnect_soon(now);
    }

    fn suspicion(&mut self, id: NodeId) -> &mut Accusations {
        let group = self.table.live();
        // The suspicion timeout grows with the logarithm of the group's size, because an update takes that long to reach everybody.
        let shortest = self.options.period * (group.max(4).ilog2() + 1);
        let longest = if self.options.lifeguard { shortest * 6 } else { shortest };
        self.suspicions.entry(id).or_insert_with(|| Accusations::new(group, shortest, longest))
    }

    /// Declares suspected members dead if they haven't objected in time.
    pub(super) fn judge(&mut self, now: Instant, effects: &mut Out) {
        while let Some(id) = self.suspicions.iter().find(|(_, it)| now >= it.deadline()).map(|(id, _)| *id) {
            self.suspicions.remove(&id);
            let Some(member) = self.table.get(id) else { continue };
            self.merge(now, Member { state: State::Dead, ..member.clone() }, 0, effects);
        }
    }

    pub(super) fn next_verdict(&self) -> Instant {
        self.suspicions.values().map(Detector::deadline).min().unwrap_or(Instant::MAX)
    }

    /// Gives suspected members more time to object.
    pub(super) fn forgive(&mut self, pause: Duration) {
        for suspicion in self.suspicions.values_mut() {
            suspicion.paused(pause);
        }
    }
}
