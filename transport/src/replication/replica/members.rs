//! What a node knows about its members after a restart, and about its change after it has stopped leading.

use super::log::Replica;
use crate::ids::{LogIndex, NodeId, Position, Tag};
use crate::machine::{Effects, Event, Refusal};
use crate::quorum::{ConfigurationHistory, QuorumSystem, Situation};
use crate::replication::{Config, News};
use crate::time::Instant;

/// How many election timeouts a former leader waits for the end of its change: enough for two elections.
const CHANGE_TIMEOUTS: u32 = 4;

/// The candidate with the next id after `own`, or else the lowest. If several nodes resign in turn, this
/// rotation reaches every candidate.
pub fn next_leader(own: NodeId, candidates: impl IntoIterator<Item = NodeId>) -> Option<NodeId> {
    candidates.into_iter().filter(|id| *id != own).min_by_key(|id| (*id < own, *id))
}

impl<H: ConfigurationHistory> Replica<H> {
    /// The live, caught-up voter to which a resigning leader transfers its leadership.
    pub fn next_leader(&self, now: &Situation) -> Option<NodeId> {
        let ready = now.live.and(now.caught_up).and(self.history.quorum().voters());
        next_leader(now.leader, ready.slots().filter_map(|slot| self.history.members().id(slot)))
    }

    /// Whether this node has no vote. Fixed members are never learners, because each of them may lead.
    pub fn is_learner(&self, id: NodeId) -> bool {
        let voters = self.history.quorum().voters();
        let votes = self.history.members().slot(id).is_some_and(|slot| voters.contains(slot));
        voters.is_empty() || !votes && self.latest_configuration().is_some()
    }

    /// Whether this node may start an election.
    pub fn may_campaign(&self, id: NodeId) -> bool {
        !self.awaits_members() && self.history.may_campaign(id)
    }

    /// A leader steps down before it has answered the request whose configuration is at `index`. If that
    /// entry is committed, any later leader completes the change. Otherwise it may also be undone.
    #[cold]
    pub fn hand_over_change<M>(
        &mut self,
        (tag, index): (Tag, LogIndex),
        now: Instant,
        config: &Config,
        effects: &mut Effects<M, News<H::Configuration, H::Refusal>>,
    ) {
        if index > self.commit {
            return effects.events.push(Event::Refused { tag, reason: Refusal::Unknown });
        }
        // A request from an earlier term has to make room.
        self.answer_change(Instant::MAX, effects);
        self.handed_over = Some((tag, now.plus(config.election_timeout.saturating_mul(CHANGE_TIMEOUTS))));
        self.answer_change(now, effects);
    }

    /// Answers the request for a change that was handed over, once the change is complete or overdue.
    pub fn answer_change<M>(
        &mut self,
        now: Instant,
        effects: &mut Effects<M, News<H::Configuration, H::Refusal>>,
    ) {
        let Some((tag, until)) = self.handed_over else { return };
        let is_committed = self.latest_configuration().unwrap_or(Position::ZERO).index <= self.commit;
        if is_committed && self.history.committed(self.commit).is_none() {
            effects.report(Some(tag), News::Changed);
        } else if now >= until {
            effects.events.push(Event::Refused { tag, reason: Refusal::Unknown });
        } else {
            return;
        }
        self.handed_over = None;
    }
}
