//! Plans the preferred leaders.
//!
//! A node can hand a group only to another of its replicas, so the node that leads most may have no direct way to the
//! one that leads least. A breadth-first search finds a chain of handovers, which changes the load only at its ends. When
//! no chain lowers a load, the balance is optimal: these are the cost-reducing paths of a semi-matching.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use synod_transport::ids::NodeId;

use super::cluster::Cluster;
use super::types::{Group, State, Step};

/// Returns the changes of leaders, at most one per group, and applies them to `cluster`.
pub(super) fn plan(
    cluster: &mut Cluster,
    groups: &[Cow<'_, Group>],
    limit: usize,
    should_balance: bool,
) -> Vec<Step> {
    let mut planner =
        Planner { cluster, limit, gained: BTreeMap::new(), given: BTreeMap::new(), steps: Vec::new() };
    for group in groups {
        planner.evacuate(group);
    }
    if should_balance {
        planner.balance(groups);
    }
    planner.steps
}

struct Planner<'a> {
    cluster: &'a mut Cluster,
    limit: usize,
    gained: BTreeMap<NodeId, usize>,
    given: BTreeMap<NodeId, usize>,
    steps: Vec<Step>,
}

impl Planner<'_> {
    /// Replaces a leader that isn't up, isn't a replica, has failed lately, or is outranked.
    fn evacuate(&mut self, group: &Group) {
        if self.has_valid_leader(group) || (self.is_up(group.leader) && !self.may_give(group.leader)) {
            return;
        }
        let claim = |id| self.cluster.leader_rank(id).claim();
        let highest = self.eligible(group).map(claim).max();
        let candidates = self.eligible(group).filter(|&id| Some(claim(id)) == highest && self.may_gain(id));
        if let Some(to) = candidates.min_by_key(|&id| self.cluster.leaders(id)) {
            self.apply(group, to);
        }
    }

    fn balance(&mut self, groups: &[Cow<'_, Group>]) {
        let mut sources: BTreeSet<_> = self.cluster.with(State::Up).map(|node| node.id).collect();
        let mut handovers = None;
        while let Some(source) = sources.iter().copied().max_by_key(|&id| self.cluster.leaders(id)) {
            let below = self.cluster.leaders(source).saturating_sub(1);
            if self.cluster.with(State::Up).all(|node| node.leaders >= below) {
                return;
            }
            let handovers = handovers.get_or_insert_with(|| self.handovers(groups));
            let chain = match handovers.chain(source, below, self.cluster) {
                Ok(chain) => chain,
                Err(reached) => {
                    // Skip the reached nodes too: they lead no more groups than the source and reach no other nodes, so they have no chain either.
                    sources.retain(|id| !reached.contains(id));
                    continue;
                }
            };
            // Stop at the limit. Continuing with other nodes would plan handovers that a later call has to undo.
            if !chain.iter().all(|&(from, to)| self.may_give(from) && self.may_gain(to)) {
                return;
            }
            for (from, to) in chain {
                if let Some(group) = handovers.take(from, to) {
                    self.apply(group, to);
                }
            }
        }
    }

    fn handovers<'g>(&self, groups: &'g [Cow<'_, Group>]) -> Handovers<'g> {
        let mut handovers = Handovers::default();
        for (index, group) in groups.iter().enumerate() {
            if !group.is_moving && self.has_valid_leader(group) && self.cluster.may_have_majority(group) {
                let edges = handovers.edges.entry(group.leader).or_default();
                let rank = self.cluster.leader_rank(group.leader);
                let is_peer = |id| id != group.leader && rank.may_yield_to(self.cluster.leader_rank(id));
                for to in self.eligible(group).filter(|&id| is_peer(id)) {
                    edges.entry(to).or_default().push((index, group));
                }
            }
        }
        handovers
    }

    fn apply(&mut self, group: &Group, to: NodeId) {
        *self.given.entry(group.leader).or_default() += 1;
        *self.gained.entry(to).or_default() += 1;
        self.cluster.shift_leader(Some(group.leader), to);
        self.steps.push(Step::Lead { group: group.id, node: to });
    }

    fn has_valid_leader(&self, group: &Group) -> bool {
        let rank = self.cluster.leader_rank(group.leader);
        self.is_up(group.leader)
            && group.replicas.contains(&group.leader)
            && !rank.has_failed()
            && !self.eligible(group).any(|id| rank.must_yield_to(self.cluster.leader_rank(id)))
    }

    /// The replicas that may take over.
    fn eligible(&self, group: &Group) -> impl Iterator<Item = NodeId> {
        group
            .replicas
            .iter()
            .copied()
            .filter(|&id| self.is_up(id) && self.cluster.leader_rank(id).is_eligible())
    }

    fn is_up(&self, id: NodeId) -> bool {
        self.cluster.state(id) == State::Up
    }

    fn may_gain(&self, id: NodeId) -> bool {
        self.gained.get(&id).copied().unwrap_or(0) < self.limit
    }

    fn may_give(&self, id: NodeId) -> bool {
        self.given.get(&id).copied().unwrap_or(0) < self.limit
    }
}

/// Groups with their positions in the input.
type Stack<'g> = Vec<(usize, &'g Group)>;

/// The groups that each node could hand to each other node.
#[derive(Default)]
struct Handovers<'g> {
    /// Invariant: no stack is empty, and the group on top isn't taken.
    edges: BTreeMap<NodeId, BTreeMap<NodeId, Stack<'g>>>,
    taken: BTreeSet<usize>,
}

impl<'g> Handovers<'g> {
    /// A shortest chain from `source` to a node with fewer than `below` leaders, or else all nodes that it reaches.
    fn chain(
        &self,
        source: NodeId,
        below: usize,
        cluster: &Cluster,
    ) -> Result<Vec<(NodeId, NodeId)>, BTreeSet<NodeId>> {
        let mut parents = BTreeMap::new();
        let mut reached = BTreeSet::from([source]);
        let mut level = vec![source];
        while let Some(mut end) = level.iter().copied().min_by_key(|&id| cluster.leaders(id)) {
            if cluster.leaders(end) < below {
                let mut chain = Vec::new();
                while let Some(&parent) = parents.get(&end) {
                    chain.push((parent, end));
                    end = parent;
                }
                return Ok(chain);
            }
            for from in std::mem::take(&mut level) {
                for &to in self.edges.get(&from).into_iter().flat_map(BTreeMap::keys) {
                    if reached.insert(to) {
                        parents.insert(to, from);
                        level.push(to);
                    }
                }
            }
        }
        Err(reached)
    }

    fn take(&mut self, from: NodeId, to: NodeId) -> Option<&'g Group> {
        let edges = self.edges.get_mut(&from)?;
        let &(index, group) = edges.get(&to)?.last()?;
        self.taken.insert(index);
        edges.retain(|_, stack| {
            while stack.last().is_some_and(|(index, _)| self.taken.contains(index)) {
                stack.pop();
            }
            !stack.is_empty()
        });
        Some(group)
    }
}
