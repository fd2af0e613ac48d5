//! Shares values with members of release 7, during a rolling upgrade.
//!
//! Those know no dots, and drop summaries and slices. Their fingerprints never equal ours, so every few periods they send a digest. Both sides
//! then send all their entries, which have the same ranks in both releases.

use synod_traits::ids::NodeId;

use super::member::State;
use super::message::{Body, Packet};
use super::state::{Gossip, Out};
use super::value::Entry;

impl Packet {
    /// Release 7 ends each digest, each answer to one and each message with values with a note, which poses as a member that has left.
    pub(super) fn is_from_release_7(&self) -> bool {
        self.members.last().is_some_and(|it| (it.member.id.get(), it.member.state) == (u64::MAX, State::Left))
    }
}

impl Gossip {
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
