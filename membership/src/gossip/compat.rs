//! Knows which members run a release up to 2078c7b4.
//!
//! Such a member takes a tombstone for an empty value, and keeps it for ever. Beyond 256 keys it would drop live values, so nobody
//! adds such a key while it runs.

use synod_transport::ids::{Incarnation, NodeId};

use super::message::Packet;
use super::state::Gossip;

impl Gossip {
    /// Learns from a message whether its sender, or a member that the sender knows, runs an earlier release.
    pub(super) fn notice_release(&mut self, from: NodeId, packet: &Packet) {
        if let Some(note) = &packet.note {
            self.earlier.remove(&from);
            let rumored = note.earlier.filter(|it| it.0 != self.options.id && !self.is_earlier(it.0));
            self.earlier.extend(rumored.map(|(id, incarnation)| (id, (incarnation, false))));
        } else if packet.body.has_note() || !packet.values.is_empty() {
            let sender = self.table.get(from).filter(|it| it.id != self.options.id);
            self.earlier.extend(sender.map(|it| (from, (it.version.incarnation, true))));
        }
        if self.earlier.is_empty() {
            return;
        }
        let table = &self.table;
        self.earlier.retain(|id, it| table.get(*id).is_some_and(|member| member.version.incarnation == it.0));
    }

    /// Whether this member is live and is known to run an earlier release.
    pub(super) fn is_earlier(&self, id: NodeId) -> bool {
        let known = self.earlier.get(&id).zip(self.table.get(id));
        known.is_some_and(|(it, member)| member.state.is_live() && member.version.incarnation == it.0)
    }

    pub(super) fn has_earlier(&self) -> bool {
        self.earlier.keys().any(|id| self.is_earlier(*id))
    }

    /// A member to warn others of. Rumors aren't passed on, so that a wrong one dies out.
    pub(super) fn earlier_witnessed(&self) -> Option<(NodeId, Incarnation)> {
        self.earlier.iter().find(|(id, it)| it.1 && self.is_earlier(**id)).map(|(id, it)| (*id, it.0))
    }
}
