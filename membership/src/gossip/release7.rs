//! Shares values with members of release 7, during a rolling upgrade.
//!
//! Those know no dots, and drop summaries and slices. Entries have the same ranks in both releases. Two members exchange all their
//! entries when they meet, and after a digest. A writer also sends its writes to a few such members, which gossip them.

use synod_traits::ids::NodeId;

use super::member::State;
use super::message::{Body, Packet, Values};
use super::state::{Gossip, Out};
use super::value::Entry;

/// To how many members of release 7 a writer sends its writes.
const FANOUT: usize = 3;

impl Packet {
    /// Release 7 ends each digest, each answer to one and each message with values with a note, which poses as a member that has left.
    pub(super) fn is_from_release_7(&self) -> bool {
        self.members.last().is_some_and(|it| (it.member.id.get(), it.member.state) == (u64::MAX, State::Left))
    }
}

impl Gossip {
    /// Only a member of release 7 answers this.
    pub(super) fn ask_release_7(&self, to: NodeId, effects: &mut Out) {
        if !self.of_release_7.contains(&to) {
            effects.send(to, self.packet(Body::Delta { wanted: Vec::new(), wants_values: true }));
        }
    }

    /// Notes the release of a member, if its message shows it.
    pub(super) fn note_release(&mut self, from: NodeId, body: &Body, is_release_7: bool, effects: &mut Out) {
        if matches!(body, Body::Summary { .. } | Body::Values(_)) {
            self.of_release_7.remove(&from);
        } else if is_release_7 && self.of_release_7.insert(from) {
            self.of_release_7.retain(|id| self.table.get(*id).is_some());
            if self.values.fingerprint() != 0 {
                self.send_entries(from, false, effects);
            }
        }
    }

    pub(super) fn broadcast_to_release_7(&self, pages: &[Values], effects: &mut Out) {
        let is_alive = |id: &&NodeId| self.table.get(**id).is_some_and(|it| it.state == State::Alive);
        for to in self.of_release_7.iter().filter(is_alive).take(FANOUT) {
            for page in pages.iter().filter(|it| !it.writes.is_empty()) {
                let mut packet = self.packet(Body::Delta { wanted: Vec::new(), wants_values: false });
                packet.entries.extend(page.writes.iter().map(|it| it.entry.clone()));
                effects.send(*to, packet);
            }
        }
    }

    /// Takes over the entries that win, as writes of this process. Several members may do that, and one of the copies survives.
    pub(super) fn adopt_entries(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            let known = self.values.get(&entry.key);
            // Release 7 keeps more tombstones, so those of unknown keys would be dropped and adopted again and again.
            if known.map_or(!entry.is_deleted(), |it| entry.rank() > it.entry.rank()) {
                self.add_own(entry);
            }
        }
    }

    pub(super) fn send_entries(&self, to: NodeId, wants_values: bool, effects: &mut Out) {
        let mut packet = self.packet(Body::Delta { wanted: Vec::new(), wants_values });
        let room = self.room(&packet.body);
        let mut left = room;
        for entry in self.values.iter().map(|it| &it.entry) {
            if entry.encoded_len() > left {
                let next = self.packet(Body::Delta { wanted: Vec::new(), wants_values: false });
                effects.send(to, core::mem::replace(&mut packet, next));
                left = room;
            }
            left = left.saturating_sub(entry.encoded_len());
            packet.entries.push(entry.clone());
        }
        effects.send(to, packet);
    }
}
