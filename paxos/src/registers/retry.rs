//! What happens to rounds that aren't complete: they wait, repeat their request, begin again or give up.

use bytes::Bytes;
use synod_traits::quorum::{ConfigurationHistory, NodeSet};
use synod_traits::time::Instant;

use super::pace::{MAX_TIME, SILENCE_TIMEOUT, TICK};
use super::round::Round;
use super::{EffectsOf, News, Registers};

impl<H: ConfigurationHistory + Clone + Eq> Registers<H> {
    pub(super) fn on_tick(&mut self, now: Instant, out: &mut EffectsOf<H>) {
        // Any answer may have to wait behind the largest value.
        let largest = self.rounds.values().map(|round| round.bytes).max().unwrap_or(0);
        let unreachable = self.pace.unreachable(now, &self.view.members, largest);
        let mut rounds = core::mem::take(&mut self.rounds);
        rounds.retain(|key, round| {
            let age = now.since(round.begun_at);
            let has_no_quorum = age >= SILENCE_TIMEOUT && !self.view.works_without(key, unreachable);
            if has_no_quorum || age >= MAX_TIME || (self.is_disk_full && round.writes()) {
                round.report(&News::Unknown, out);
                return false;
            }
            if round.resumes(now) {
                self.send(now, key, round, out);
            } else if now.since(round.resend.sent_at) >= TICK {
                self.repeat(now, key, round, out);
            }
            self.survives_rivals(now, key, round, out)
        });
        self.rounds = rounds;
        self.retry_reconfiguration(now, unreachable, out);
        let is_idle =
            !self.review_waiting(now, out) && self.rounds.is_empty() && self.reconfiguration.is_none();
        self.next_tick = if is_idle { Instant::MAX } else { now.plus(TICK) };
    }

    /// Lets a round that was overtaken begin again. Returns false if it had to give up instead.
    pub(super) fn survives_rivals(
        &self,
        now: Instant,
        key: &Bytes,
        round: &mut Round,
        out: &mut EffectsOf<H>,
    ) -> bool {
        if round.is_overtaken(key, &self.view, || self.pace.suspects(now, &self.view.members)) {
            if round.may_have_changed() {
                round.report(&News::Unknown, out);
                return false;
            }
            round.back_off(now);
        }
        true
    }

    /// Pings the acceptors that haven't answered, and asks those again whose request or answer must be lost.
    fn repeat(&mut self, now: Instant, key: &Bytes, round: &mut Round, out: &mut EffectsOf<H>) {
        let (members, mut passed) = (&self.view.members, NodeSet::EMPTY);
        let own = members.slot(self.id);
        for (slot, peer) in members.ids().iter().enumerate().filter(|(slot, _)| round.awaits(*slot, own)) {
            self.pace.ping(now, *peer, self.view.version, out);
            if self.pace.has_passed(*peer, round.resend.sent_at) && !round.is_choosing_ballot() {
                passed.insert(slot);
            }
        }
        for peer in
            round.resend.on_tick(now, passed, self.pace.disk()).slots().filter_map(|it| members.id(it))
        {
            out.send(peer, round.request(self.id, self.view.version, key));
        }
    }
}
