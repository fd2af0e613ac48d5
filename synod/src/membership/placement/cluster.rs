//! The nodes by id, with their loads.

use std::collections::BTreeMap;

use synod_transport::ids::NodeId;

use super::types::{Group, Node, State};
use crate::membership::preference;

#[derive(Clone, Debug)]
pub(super) struct Cluster {
    /// Invariant: sorted by id, without duplicates.
    nodes: Vec<Load>,
}

/// A [`Node`] whose zone is a number.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) id: NodeId,
    pub(super) zone: usize,
    pub(super) state: State,
    pub(super) capacity: usize,
    pub(super) replicas: usize,
    pub(super) leaders: usize,
    pub(super) is_optional: bool,
    leader_rank: preference::Rank,
}

/// Orders nodes by their replicas, fewest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    pub(super) replicas: usize,
    scatter: u64,
    pub(super) id: NodeId,
}

impl Cluster {
    pub(super) fn new(nodes: impl IntoIterator<Item = Node>) -> Self {
        let mut zones = BTreeMap::new();
        let nodes = nodes.into_iter().map(
            |Node { id, zone, state, capacity, replicas, leaders, is_optional, rank }| {
                let next = zones.len();
                let zone = *zones.entry(zone).or_insert(next);
                (id, Load { id, zone, state, capacity, replicas, leaders, is_optional, leader_rank: rank })
            },
        );
        Self { nodes: nodes.collect::<BTreeMap<_, _>>().into_values().collect() }
    }

    pub(super) fn get(&self, id: NodeId) -> Option<&Load> {
        self.nodes.get(self.position(id)?)
    }

    pub(super) fn with(&self, state: State) -> impl Iterator<Item = &Load> {
        self.nodes.iter().filter(move |node| node.state == state)
    }

    pub(super) fn state(&self, id: NodeId) -> State {
        self.get(id).map_or(State::Lost, |node| node.state)
    }

    pub(super) fn leaders(&self, id: NodeId) -> usize {
        self.get(id).map_or(0, |node| node.leaders)
    }

    pub(super) fn leader_rank(&self, id: NodeId) -> preference::Rank {
        self.get(id).map_or_default(|node| node.leader_rank)
    }

    pub(super) fn is_live(&self, id: NodeId) -> bool {
        matches!(self.state(id), State::Up | State::Draining | State::Full)
    }

    pub(super) fn is_optional(&self, id: NodeId) -> bool {
        self.get(id).is_some_and(|node| node.is_optional)
    }

    /// How many of these nodes are optional.
    pub(super) fn count_optional(&self, ids: &[NodeId]) -> usize {
        ids.iter().filter(|&&id| self.is_optional(id)).count()
    }

    /// Whether `group` may be able to commit. During a move its voters aren't known: a replica that is leaving may
    /// still vote in place of a target that died.
    pub(super) fn may_have_majority(&self, group: &Group) -> bool {
        group.has_majority || self.live_holders(group) > group.replicas.len() / 2
    }

    /// Whether `group` is moving and not stuck.
    pub(super) fn is_progressing(&self, group: &Group) -> bool {
        group.is_moving
            && !group.is_stalled
            && (group.has_majority || self.live_holders(group) > group.holders().count() / 2)
    }

    pub(super) fn shift_replica(&mut self, from: Option<NodeId>, to: NodeId) {
        self.shift(from, to, |node| &mut node.replicas);
    }

    pub(super) fn shift_leader(&mut self, from: Option<NodeId>, to: NodeId) {
        self.shift(from, to, |node| &mut node.leaders);
    }

    fn get_mut(&mut self, id: NodeId) -> Option<&mut Load> {
        self.position(id).and_then(|position| self.nodes.get_mut(position))
    }

    /// The index of a node in `nodes`. Planning spends most of its time here, so it first assumes consecutive ids, which saves the search.
    fn position(&self, id: NodeId) -> Option<usize> {
        let offset = id.get().checked_sub(self.nodes.first()?.id.get())?;
        let guess =
            usize::try_from(offset).ok().filter(|&at| self.nodes.get(at).is_some_and(|it| it.id == id));
        guess.or_else(|| self.nodes.binary_search_by_key(&id, |node| node.id).ok())
    }

    fn live_holders(&self, group: &Group) -> usize {
        group.holders().filter(|&id| self.is_live(id)).count()
    }

    fn shift(&mut self, from: Option<NodeId>, to: NodeId, field: fn(&mut Load) -> &mut usize) {
        if let Some(count) = from.and_then(|id| self.get_mut(id)).map(field) {
            *count = count.saturating_sub(1);
        }
        if let Some(count) = self.get_mut(to).map(field) {
            *count = count.saturating_add(1);
        }
    }
}

impl Load {
    /// The node's sort key. Ties are broken by a hash of its id and its load. By id alone, the same few nodes would share all their groups, and
    /// after the loss of one, the others would have to rebuild all its replicas without help.
    pub(super) fn rank(&self) -> Rank {
        const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
        let mix = |value: u64| (value ^ (value >> 32)).wrapping_mul(GOLDEN_RATIO);
        let scatter = mix(mix(mix(self.id.get()).wrapping_add(self.replicas as u64)));
        Rank { replicas: self.replicas, scatter, id: self.id }
    }
}

/// How many of so many replicas a group can do without.
pub(super) fn largest_minority(replicas: usize) -> usize {
    replicas.saturating_sub(1) / 2
}
