//! Completes the first sync of a process, and introduces the process to the members that it learns of.
//!
//! An exchange of values has many messages, and none is marked as the last. But each has a fingerprint
//! of the sender's values, so the sync is complete when this node's values have the same one.

use core::time::Duration;

use synod_traits::ids::NodeId;
use synod_traits::time::Instant;

use super::message::Body;
use super::state::{Gossip, Out};

/// The longest wait for further seeds after the first answer, and between two attempts to sync.
const MAX_PAUSE: Duration = Duration::from_millis(200);
/// After this time since the first answer, the regular anti-entropy takes over.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The most nodes whose values are awaited.
const MAX_PEERS: usize = 16;

impl Gossip {
    /// Whether this process has the values of the nodes that have answered it since its start. It stops
    /// waiting for them two seconds after the first answer. Once true, this stays true.
    pub const fn is_joined(&self) -> bool {
        self.joining.is_none()
    }

    /// Records whether a node has values that this one may lack. Call it after merging the message. `values` is the fingerprint
    /// of its values, if the message has one.
    pub(super) fn track_join(
        &mut self,
        now: Instant,
        from: NodeId,
        fingerprint: u64,
        values: Option<u64>,
        is_answer: bool,
    ) {
        let (is_same, own_values) = (fingerprint == self.fingerprint(), self.values.fingerprint());
        let Some(joining) = &mut self.joining else { return };
        if joining.peers.is_empty() {
            joining.pause = MAX_PAUSE.min(self.options.period / 5);
            (joining.next_check, joining.until) = (now.plus(joining.pause), now.plus(TIMEOUT));
        }
        if joining.peers.len() < MAX_PEERS || joining.peers.contains_key(&from) {
            let peer = joining.peers.entry(from).or_default();
            peer.is_synced = is_same || values.map_or(peer.is_synced, |it| [0, own_values].contains(&it));
            peer.has_answered |= is_answer;
        }
        // The first seed to answer may have just started too, and know nothing.
        let have_answered = self.seeds.iter().all(|it| it.member.is_some() || it.id == self.options.id);
        if have_answered && joining.peers.values().all(|it| it.has_answered && it.is_synced) {
            self.joining = None;
        }
    }

    /// Stops waiting for silent seeds, and repeats the syncs that have lost a message.
    pub(super) fn check_join(&mut self, now: Instant, effects: &mut Out) {
        let Some(joining) = self.joining.as_mut().filter(|it| now >= it.next_check) else { return };
        let behind: Vec<NodeId> = joining.peers.iter().filter(|it| !it.1.is_synced).map(|it| *it.0).collect();
        if behind.is_empty() || now >= joining.until {
            self.joining = None;
            return;
        }
        joining.pause = MAX_PAUSE.min(joining.pause * 2);
        joining.next_check = now.plus(joining.pause);
        for peer in behind {
            // The ack shows that nothing is missing, or starts a sync.
            self.send_own_record(peer, Body::Ping { probe: 0 }, effects);
        }
    }

    /// Tells a member of this process at once. Otherwise it might leave without telling this process.
    pub(super) fn introduce(&mut self, to: NodeId, effects: &mut Out) {
        if let Some(left) = self.introductions_left.checked_sub(1) {
            self.introductions_left = left;
            self.send_own_record(to, Body::News, effects);
        }
    }
}
