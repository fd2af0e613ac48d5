//! Announces this node's departure.
//!
//! The node tells every live member itself. Gossip is not enough, because those who hear the goodbye
//! may be leaving too, and the rest would gossip mostly to members that are gone.

use synod_traits::ids::{NodeId, Tag};
use synod_traits::time::Instant;

use super::message::Body;
use super::state::{Gossip, News, Out, Phase, Recipients};

/// How many members get the values that may not have spread yet.
const HEIRS: usize = 3;
/// How often the goodbye is sent to a silent member, if another one has confirmed it and can pass it on.
const ATTEMPTS: u32 = 3;

impl Gossip {
    pub(super) fn say_goodbye(&mut self, now: Instant, tag: Tag, effects: &mut Out) {
        let probe = self.new_probe_id();
        self.phase = Phase::Leaving { tag, probe, until: now.plus(self.options.period) };
        self.next_writes = now;
        let heirs = self.some_others(HEIRS, self.options.id);
        heirs.iter().for_each(|heir| self.hand_over_values(*heir, effects));
        self.goodbye = Recipients {
            unconfirmed: self.table.live_ids().iter().copied().collect(),
            heirs,
            handed_over: self.values.fingerprint(),
            next_attempt: now,
            ..Recipients::default()
        };
    }

    /// Sends the goodbye when that is due, and stops when there is nothing more to wait for.
    pub(super) fn continue_leaving(&mut self, now: Instant, effects: &mut Out) {
        let Phase::Leaving { tag, probe, until } = self.phase else { return };
        let is_due = now >= self.goodbye.next_attempt;
        let is_heard = self.goodbye.attempts >= ATTEMPTS && !self.goodbye.confirmed.is_empty();
        let is_told = self.goodbye.unconfirmed.is_empty() || is_due && is_heard;
        let may_stop = |goodbye: &Recipients| is_told && now >= goodbye.quiet_at || now >= until;
        if may_stop(&self.goodbye) {
            self.hand_over_again(effects);
        }
        if may_stop(&self.goodbye) {
            self.phase = Phase::Gone;
            effects.report(Some(tag), News::Done);
        } else if is_due {
            self.goodbye.attempts += 1;
            self.goodbye.next_attempt = now.plus(self.options.period / 10);
            let receivers: Vec<NodeId> = self.goodbye.unconfirmed.iter().copied().collect();
            self.send_to_all(&receivers, Body::Ping { probe }, effects);
        }
    }

    /// Tells a member that has joined meanwhile, and stops counting on one that is gone.
    pub(super) fn update_recipient(&mut self, id: NodeId, is_live: bool, effects: &mut Out) {
        let Phase::Leaving { probe, .. } = self.phase else { return };
        if !is_live {
            self.goodbye.unconfirmed.remove(&id);
            self.goodbye.confirmed.remove(&id);
        } else if !self.goodbye.confirmed.contains(&id) && self.goodbye.unconfirmed.insert(id) {
            self.send_to_all(&[id], Body::Ping { probe }, effects);
        }
    }

    /// Sends the writes of this process, which this node can't be asked for later. The summary lets the heir ask for those of others meanwhile.
    fn hand_over_values(&self, heir: NodeId, effects: &mut Out) {
        self.send_values(heir, self.own_writes(0), effects);
        if self.values.fingerprint() != 0 {
            self.send_summary(heir, false, effects);
        }
    }

    pub(super) fn on_goodbye_ack(&mut self, from: NodeId) {
        if self.goodbye.unconfirmed.remove(&from) {
            self.goodbye.confirmed.insert(from);
        }
    }

    /// Keeps a node that is leaving until the other side of an exchange has had time to ask for values.
    pub(super) fn await_exchange(&mut self) {
        self.goodbye.quiet_at = self.now.plus(self.options.period / 10);
    }

    /// Hands over the values again if they have changed, or if none of the heirs is known to stay.
    fn hand_over_again(&mut self, effects: &mut Out) {
        let Recipients { confirmed, heirs, handed_over, .. } = &mut self.goodbye;
        let values = self.values.fingerprint();
        let has_changed = core::mem::replace(handed_over, values) != values;
        let is_replaced = !confirmed.is_empty() && !heirs.iter().any(|heir| confirmed.contains(heir));
        if is_replaced {
            *heirs = confirmed.iter().copied().take(HEIRS).collect();
        }
        if values != 0 && (has_changed || is_replaced) {
            self.goodbye.heirs.iter().for_each(|heir| self.hand_over_values(*heir, effects));
            self.await_exchange();
        }
    }
}
