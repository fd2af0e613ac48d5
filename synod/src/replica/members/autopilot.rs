//! Keeps the number of voters, without an operator.
//!
//! A node whose removal is in progress when it starts may be ready for a moment before it exits.

use std::collections::BTreeMap;

use crate::membership::autopilot::{Action, Goal, Liveness, Node as Seen, View, advise};
use synod_membership::configuration::History;
use synod_transport::ids::NodeId;
use synod_transport::quorum::Situation;
use synod_transport::time::Instant;

/// Tracks on the leader which members are alive and since when, and derives membership changes from that.
pub(in crate::replica) struct Autopilot {
    goal: Goal,
    seen: BTreeMap<NodeId, (Liveness, Instant)>,
}

impl Autopilot {
    pub(crate) fn new(goal: Goal) -> Self {
        Self { goal, seen: BTreeMap::new() }
    }

    /// The steps towards the goal that are possible now. There are none unless this node leads.
    ///
    /// Each dead learner gets its own advice, and the last advice ignores them all. Groups may need a dead learner for as long as it is down,
    /// and its refused removal must not block the removal of a dead voter or of another dead learner.
    pub(super) fn advise(
        &mut self,
        now: Instant,
        history: &History,
        situation: Option<Situation>,
    ) -> Vec<Action> {
        let Some(situation) = situation else {
            self.seen.clear();
            return Vec::new();
        };
        let (_, members) = history.latest();
        let nodes = members.iter().enumerate().map(|(slot, (id, member))| {
            let liveness = if situation.live.contains(slot) { Liveness::Alive } else { Liveness::Dead };
            let seen = self.seen.entry(id).or_insert((liveness, now));
            if seen.0 != liveness {
                *seen = (liveness, now);
            }
            Seen { id, store: member.store, address: member.address, liveness, since: seen.1, may_vote: true }
        });
        let nodes: Vec<Seen> = nodes.collect();
        self.seen.retain(|id, _| members.get(*id).is_some());
        let is_dead_learner = |node: &Seen| node.liveness == Liveness::Dead && !members.votes(node.id);
        let advice = |removable: Option<NodeId>| {
            let mut nodes = nodes.clone();
            let kept = nodes.iter_mut().filter(|node| is_dead_learner(node) && Some(node.id) != removable);
            kept.for_each(|node| node.liveness = Liveness::Suspect);
            advise(&self.goal, &View { now, history, situation, nodes: &nodes, health: 0 }).action
        };
        let dead = nodes.iter().filter(|node| is_dead_learner(node)).map(|node| Some(node.id));
        dead.chain([None]).filter_map(advice).collect()
    }
}
