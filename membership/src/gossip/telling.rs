//! Tells others what this node knows. Most news travels with messages that are sent anyway (SWIM, section 4.1).

use std::collections::BTreeMap;

use synod_traits::ids::NodeId;

use super::member::{Member, State};
use super::message::{Body, Packet, Rumor};
use super::state::{Gossip, Out};
use super::table::Table;
use crate::detector::Accusations;

impl Gossip {
    pub(super) fn has_news(&self) -> bool {
        self.own_news > 0 || !self.news.is_empty()
    }

    /// Sends a message with as many news as fit.
    pub(super) fn send(&mut self, to: NodeId, body: Body, effects: &mut Out) {
        let mut packet = self.packet(body);
        self.add_news(to, &mut packet);
        effects.send(to, packet);
    }

    /// Sends the same message to all receivers. It has this node's record, and counts as one retransmission of the other news.
    pub(super) fn send_to_all(&mut self, receivers: &[NodeId], body: Body, effects: &mut Out) {
        let Some(first) = receivers.first() else { return };
        let mut packet = self.packet(body);
        self.own_news = self.own_news.max(1);
        self.add_news(*first, &mut packet);
        receivers.iter().for_each(|to| effects.send(*to, packet.clone()));
    }

    /// Sends a message that uses up no retransmissions of news, for example because the receiver is probably gone.
    pub(super) fn send_own_record(&self, to: NodeId, body: Body, effects: &mut Out) {
        effects.send(to, self.own_record(to, body));
    }

    /// A message with this node's record. If the receiver isn't listed as alive, it has that record too, so that the receiver can refute it.
    pub(super) fn own_record(&self, receiver: NodeId, body: Body) -> Packet {
        let doubt = self.rumor(receiver).filter(|it| it.member.state != State::Alive);
        let members = doubt.into_iter().chain(self.rumor(self.options.id)).collect();
        Packet { members, ..self.packet(body) }
    }

    /// A message without news.
    pub(super) fn packet(&self, body: Body) -> Packet {
        let (cluster, fingerprint) = (self.options.cluster, self.fingerprint());
        Packet { cluster, fingerprint, body, members: Vec::new(), entries: Vec::new() }
    }

    fn add_news(&mut self, to: NodeId, packet: &mut Packet) {
        let mut room = self.room(&packet.body);
        let mut add = |rumor: Rumor| {
            let fits = rumor.encoded_len() <= room;
            if fits {
                room -= rumor.encoded_len();
                packet.members.push(rumor);
            }
            fits
        };
        // If the receiver isn't listed as alive, that update comes first, so that the receiver can refute it.
        let is_doubted = self.options.lifeguard && !(self.suspicions.is_empty() && self.table.gone() == 0);
        let concerns_receiver = is_doubted && self.table.get(to).is_some_and(|it| it.state != State::Alive);
        let is_told = concerns_receiver && self.rumor(to).is_some_and(&mut add);
        if self.own_news > 0 && self.rumor(self.options.id).is_some_and(&mut add) {
            self.own_news -= 1;
        }
        let most = Self::sends(self.table.live());
        if !self.news.is_empty() {
            let (table, suspicions) = (&self.table, &self.suspicions);
            self.news
                .send(most, |id| is_told && *id == to || rumor(table, suspicions, *id).is_none_or(&mut add));
        }
    }

    /// What this node says about a member.
    pub(super) fn rumor(&self, id: NodeId) -> Option<Rumor> {
        rumor(&self.table, &self.suspicions, id)
    }

    /// Changes what this node says about itself.
    pub(super) fn announce(&mut self, change: impl FnOnce(&mut Member)) {
        let Some(me) = self.table.get(self.options.id) else { return };
        let mut me = me.clone();
        me.version.change = me.version.change.saturating_add(1);
        change(&mut me);
        self.table.merge(self.now, me);
        self.own_news = Self::sends(self.table.live());
    }
}

fn rumor(table: &Table, suspicions: &BTreeMap<NodeId, Accusations>, id: NodeId) -> Option<Rumor> {
    let member = table.get(id)?.clone();
    // The latest accuser is the one that others have probably not heard of.
    let accuser = suspicions.get(&id).and_then(|it| it.accusers().last().copied());
    Some(Rumor { member, accuser })
}
