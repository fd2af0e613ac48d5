//! Plans the moves of replicas.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use synod_transport::ids::NodeId;

use super::cluster::{Cluster, Load, Rank, largest_minority};
use super::types::{Group, State, Step};

/// Returns the moves, and applies them to `cluster` and `groups`. A group that has got a step is `Cow::Owned` afterwards.
pub(super) fn plan(cluster: &mut Cluster, groups: &mut [Cow<'_, Group>], limit: usize) -> Vec<Step> {
    let mut planner = Planner::new(cluster, groups, limit);
    // Stop here while a repair waits. Otherwise less urgent moves could keep taking the budget of its nodes, and starve it.
    if planner.pursue(groups, &[Goal::ReplaceLost, Goal::AddMissing]) {
        return planner.steps;
    }
    planner.pursue(groups, &[Goal::Drain, Goal::RelieveOptional, Goal::Spread]);
    // Repairs go to the emptiest nodes, so balancing meanwhile would only add moves.
    if planner.steps.is_empty() {
        planner.balance(groups, true);
    }
    // Retry without regard to the means, because a node whose groups can't move distorts the mean of its zone.
    if planner.moves.is_empty() && planner.has_uneven_zone() {
        planner.balance(groups, false);
    }
    planner.steps
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    ReplaceLost,
    AddMissing,
    Drain,
    RelieveOptional,
    Spread,
}

/// A node that is up and has room. Better targets sort first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Target {
    is_busy: bool,
    rank: Rank,
}

/// How many of a group's other replicas are in a zone.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Crowding {
    staying: usize,
    draining: usize,
}

struct Planner<'a> {
    cluster: &'a mut Cluster,
    limit: usize,
    /// The moves in progress, per node.
    moves: BTreeMap<NodeId, usize>,
    /// The replicas that are leaving and still take room, per node.
    leaving: BTreeMap<NodeId, usize>,
    /// Invariant: holds `self.target(node)` for every node, by zone.
    targets: BTreeMap<usize, BTreeSet<Target>>,
    steps: Vec<Step>,
}

impl<'a> Planner<'a> {
    fn new(cluster: &'a mut Cluster, groups: &[Cow<'_, Group>], limit: usize) -> Self {
        let (mut moves, mut leaving) = (BTreeMap::new(), BTreeMap::new());
        for group in groups {
            if cluster.is_progressing(group) {
                group.holders().for_each(|id| *moves.entry(id).or_default() += 1);
            }
            group.leaving.iter().for_each(|&id| *leaving.entry(id).or_default() += 1);
        }
        let up: Vec<_> = cluster.with(State::Up).map(|node| node.id).collect();
        let mut planner =
            Self { cluster, limit, moves, leaving, targets: BTreeMap::new(), steps: Vec::new() };
        planner.set_listed(&up, true);
        planner
    }

    /// Starts the moves for these goals that the budget allows. Returns whether another one has to wait.
    fn pursue(&mut self, groups: &mut [Cow<'_, Group>], goals: &[Goal]) -> bool {
        let mut is_waiting = false;
        for &goal in goals {
            for group in groups.iter_mut().filter(|group| matches!(group, Cow::Borrowed(_))) {
                match self.repair(group, goal) {
                    // If the best zone is busy, wait: a worse one would cost a second move.
                    Some((_, to)) if to.is_busy || !self.has_budget(group) => is_waiting = true,
                    Some((from, to)) => self.apply(group.to_mut(), from, to.rank.id),
                    None => {}
                }
            }
        }
        is_waiting
    }

    /// The source, if any, and the target of a move that brings `group` closer to `goal`.
    fn repair(&self, group: &Group, goal: Goal) -> Option<(Option<NodeId>, Target)> {
        if group.is_moving && goal != Goal::ReplaceLost {
            return None;
        }
        let first = |state| group.replicas.iter().copied().find(|&id| self.cluster.state(id) == state);
        let (from, to_beat) = match goal {
            Goal::ReplaceLost => (Some(first(State::Lost)?), None),
            Goal::AddMissing if group.replicas.len() < group.wanted => (None, None),
            Goal::AddMissing => return None,
            Goal::Drain => (Some(first(State::Draining).filter(|_| first(State::Down).is_none())?), None),
            Goal::RelieveOptional => (Some(self.surplus_optional(group)?), None),
            Goal::Spread => self.most_crowded(group).map(|(crowding, id)| (Some(id), Some(crowding)))?,
        };
        let needs_rest = matches!(goal, Goal::RelieveOptional | Goal::Spread);
        if !self.cluster.may_have_majority(group) || (needs_rest && !self.is_settled(group)) {
            return None;
        }
        let best = |takes_optional| {
            let choices = self.best_per_zone(group, takes_optional);
            choices.map(|(zone, to)| (self.crowding(group, from, zone), to)).min()
        };
        let (crowding, to) = match goal {
            Goal::RelieveOptional => best(false)?,
            // A replica on an optional node is better than a lost one.
            Goal::ReplaceLost => best(self.takes_optional(group, from)).or_else(|| best(true))?,
            _ => best(self.takes_optional(group, from))?,
        };
        to_beat.is_none_or(|old| crowding < old).then_some((from, to))
    }

    /// A replica on an optional node, if `group` has no majority without those.
    fn surplus_optional(&self, group: &Group) -> Option<NodeId> {
        let is_dependent =
            self.cluster.count_optional(&group.replicas) > largest_minority(group.replicas.len());
        group.replicas.iter().copied().find(|&id| is_dependent && self.cluster.is_optional(id))
    }

    /// Whether an optional node may replace `from`, or get an additional replica.
    fn takes_optional(&self, group: &Group, from: Option<NodeId>) -> bool {
        let replicas = group.replicas.len() + usize::from(from.is_none());
        from.is_some_and(|id| self.cluster.is_optional(id))
            || self.cluster.count_optional(&group.replicas) < largest_minority(replicas)
    }

    /// Moves replicas from the fullest nodes to the emptiest.
    ///
    /// With `across_mean`, a source must be at or above the mean of its zone, and a target at or below. Otherwise, while
    /// the emptiest nodes are busy, replicas would go to nodes that have to pass them on.
    fn balance(&mut self, groups: &mut [Cow<'_, Group>], across_mean: bool) {
        let mut means = self.means();
        let mut held = BTreeMap::<_, Vec<_>>::new();
        for (index, group) in groups.iter().enumerate() {
            group.replicas.iter().for_each(|&id| held.entry(id).or_default().push(index));
        }
        let mut sources: BinaryHeap<_> = self.cluster.with(State::Up).map(Load::rank).collect();
        while let Some(Rank { id, .. }) = sources.pop() {
            let (Some(&from), Some(held)) = (self.cluster.get(id), held.get_mut(&id)) else { continue };
            let mean_of = |zone| means.get(&zone).copied().filter(|_| across_mean);
            let helps = |zone, to: &Target| {
                !to.is_busy
                    && mean_of(zone).is_none_or(|mean| to.rank.replicas as f64 <= mean)
                    && to.rank.replicas < from.replicas.saturating_sub(1)
            };
            let has_target =
                self.targets.iter().any(|(&zone, nodes)| nodes.first().is_some_and(|to| helps(zone, to)));
            let is_below = mean_of(from.zone).is_some_and(|mean| (from.replicas as f64) < mean);
            if !has_target || is_below || self.is_busy(id) {
                continue;
            }
            while let Some(group) = held.pop().and_then(|index| groups.get_mut(index)) {
                if let Some(to) = self.balancing_target(group, &from, helps) {
                    self.apply(group.to_mut(), Some(id), to);
                    sources.extend(self.cluster.get(id).map(Load::rank));
                    means = self.means();
                    break;
                }
            }
        }
    }

    fn has_uneven_zone(&self) -> bool {
        self.cluster.with(State::Up).any(|from| {
            let emptiest = self.targets.get(&from.zone).and_then(BTreeSet::first);
            emptiest.is_some_and(|to| to.rank.replicas < from.replicas.saturating_sub(1))
        })
    }

    /// The mean load of each zone's targets.
    fn means(&self) -> BTreeMap<usize, f64> {
        self.targets.iter().map(|(&zone, nodes)| (zone, mean(nodes))).collect()
    }

    fn balancing_target(
        &self,
        group: &Group,
        from: &Load,
        helps: impl Fn(usize, &Target) -> bool,
    ) -> Option<NodeId> {
        let crowding = |zone| self.crowding(group, Some(from.id), zone);
        let (_, to) = self
            .best_per_zone(group, self.takes_optional(group, Some(from.id)))
            .filter(|(zone, to)| helps(*zone, to) && crowding(*zone) <= crowding(from.zone))
            .min_by_key(|&(_, to)| to)?;
        (self.is_settled(group) && self.has_budget(group)).then_some(to.rank.id)
    }

    fn apply(&mut self, group: &mut Group, from: Option<NodeId>, to: NodeId) {
        let involved: Vec<_> = group.holders().chain([to]).collect();
        self.set_listed(&involved, false);
        let is_counted = self.cluster.is_progressing(group);
        for &id in involved.iter().filter(|&&id| id == to || !is_counted) {
            *self.moves.entry(id).or_default() += 1;
        }
        self.cluster.shift_replica(from, to);
        group.replicas.retain(|&id| Some(id) != from);
        group.replicas.push(to);
        group.is_moving = true;
        if let Some(from) = from {
            group.leaving.push(from);
            *self.leaving.entry(from).or_default() += 1;
            if group.leader == from {
                group.leader = to;
                self.cluster.shift_leader(Some(from), to);
            }
            self.steps.push(Step::Move { group: group.id, from, to });
        } else {
            self.steps.push(Step::Add { group: group.id, to });
        }
        self.set_listed(&involved, true);
    }

    /// Whether the nodes of `group` have the budget for its move.
    fn has_budget(&self, group: &Group) -> bool {
        self.cluster.is_progressing(group)
            || !group.holders().any(|id| self.is_busy(id) && self.cluster.is_live(id))
    }

    /// Whether `group` is at rest, complete and on nodes that are up. Otherwise a move would delay a repair, or stall.
    fn is_settled(&self, group: &Group) -> bool {
        let is_up = |&id: &NodeId| self.cluster.state(id) == State::Up;
        !group.is_moving && group.replicas.len() >= group.wanted && group.replicas.iter().all(is_up)
    }

    fn is_busy(&self, id: NodeId) -> bool {
        self.moves.get(&id).copied().unwrap_or(0) >= self.limit
    }

    /// The replica that shares its zone with the most others, and is free to leave.
    fn most_crowded(&self, group: &Group) -> Option<(Crowding, NodeId)> {
        let nodes = group.replicas.iter().filter_map(|&id| self.cluster.get(id));
        let (crowding, rank) = nodes
            .filter(|node| node.state == State::Up)
            .map(|node| (self.crowding(group, Some(node.id), node.zone), node.rank()))
            .max()?;
        (crowding.staying > 0).then_some((crowding, rank.id))
    }

    fn crowding(&self, group: &Group, except: Option<NodeId>, zone: usize) -> Crowding {
        let others = group.replicas.iter().filter(|&&id| Some(id) != except);
        let mut crowding = Crowding::default();
        for node in others.filter_map(|&id| self.cluster.get(id)).filter(|node| node.zone == zone) {
            match node.state {
                State::Up | State::Down | State::Full => crowding.staying += 1,
                State::Draining => crowding.draining += 1,
                State::Lost => {}
            }
        }
        crowding
    }

    /// Each zone's best target that holds no replica of `group`.
    fn best_per_zone(&self, group: &Group, takes_optional: bool) -> impl Iterator<Item = (usize, Target)> {
        let fits = move |to: &&Target| {
            group.holders().all(|id| id != to.rank.id)
                && (takes_optional || !self.cluster.is_optional(to.rank.id))
        };
        self.targets.iter().filter_map(move |(&zone, nodes)| Some((zone, *nodes.iter().find(fits)?)))
    }

    /// Takes nodes out of `targets` before their loads change, or puts them back afterwards.
    fn set_listed(&mut self, ids: &[NodeId], is_listed: bool) {
        for node in ids.iter().filter_map(|&id| self.cluster.get(id)) {
            let Some(target) = self.target(node) else { continue };
            let zone = self.targets.entry(node.zone).or_default();
            if is_listed {
                zone.insert(target);
            } else {
                zone.remove(&target);
            }
        }
    }

    fn target(&self, node: &Load) -> Option<Target> {
        let used = node.replicas.saturating_add(self.leaving.get(&node.id).copied().unwrap_or(0));
        (node.state == State::Up && used < node.capacity)
            .then(|| Target { is_busy: self.is_busy(node.id), rank: node.rank() })
    }
}

fn mean(nodes: &BTreeSet<Target>) -> f64 {
    nodes.iter().map(|node| node.rank.replicas as f64).sum::<f64>() / nodes.len().max(1) as f64
}
