//! Places the replicas and leaders of many consensus groups on the nodes of a cluster.
//!
//! A group survives the loss of a zone only if its replicas are in different zones, and a cluster is only as fast as its
//! busiest node. Every move copies a group's state, so there should be few moves, and few at a time.
//!
//! [`Placement::place`] chooses the nodes of a new group. [`Placement::plan`] suggests the next steps for existing groups,
//! in this order:
//!
//! 1. Replace replicas on lost nodes.
//! 2. Add missing replicas.
//! 3. Empty draining nodes.
//! 4. Give each group a majority on nodes that aren't [optional](Node::is_optional).
//! 5. Spread each group evenly over as many zones as possible.
//! 6. Even out the replicas per node, but never at the expense of a group's spread.
//! 7. Let each group be led by one of its replicas with the highest [rank](Node::rank).
//! 8. Even out the preferred leaders per node, among replicas of the same rank.
//!
//! Every step improves one of these goals and harms no earlier one, so the steps eventually stop. Both functions are
//! deterministic. The caller carries out a move with the safe changes of [`configuration`](synod_membership::configuration).
//!
//! ```
//! use synod::membership::placement::{Group, Node, Placement, State, Step};
//! use synod::transport::ids::NodeId;
//!
//! let [one, two, three, four] = [1, 2, 3, 4].map(NodeId::new);
//! let mut nodes = [one, two, three, four].map(Node::new);
//! nodes[2].state = State::Lost;
//! let groups = [Group::new(7, vec![one, two, three])];
//!
//! let steps = Placement::new(nodes).plan(&groups, 4, 4);
//! assert_eq!(steps, [Step::Move { group: 7, from: three, to: four }]);
//! ```
//!
//! # Limits
//!
//! All replicas weigh the same, and [`Node::capacity`] is a limit, not a weight. Zones come before balance, so the nodes
//! of a small zone hold more replicas than those of a large one. Replicas are balanced by single moves: nodes of one
//! zone end up at most one apart, but between zones a better result may need a chain of moves, which isn't looked for.
//! Nothing is removed from a group with more replicas than it wants, or from a node just because it is over its capacity.

mod cluster;
mod leaders;
mod moves;
mod types;

use std::borrow::Cow;
use std::cmp::Reverse;

use synod_transport::ids::NodeId;

use cluster::{Cluster, largest_minority};
pub use types::{Group, Node, PlacementError, State, Step};

/// The nodes of a cluster and their loads.
#[derive(Clone, Debug)]
pub struct Placement {
    cluster: Cluster,
}

impl Placement {
    /// Starts from the loads that `nodes` state. If an id occurs twice, the last one counts.
    pub fn new(nodes: impl IntoIterator<Item = Node>) -> Self {
        Self { cluster: Cluster::new(nodes) }
    }

    /// Chooses `wanted` nodes for a new group, and adds it to their loads. The first is the preferred leader.
    ///
    /// If fewer than `wanted` nodes are up, but a majority of `wanted` is, nodes that are full or down make up the rest. Optional
    /// nodes get at most a minority of the replicas.
    ///
    /// # Errors
    ///
    /// If too few nodes are up or have room. The loads are then unchanged.
    pub fn place(&mut self, wanted: usize) -> Result<Vec<NodeId>, PlacementError> {
        if wanted == 0 {
            return Err(PlacementError::NoReplicas);
        }
        let usable = |states: &[State]| {
            let nodes = || states.iter().flat_map(|&state| self.cluster.with(state));
            let optional = nodes().filter(|node| node.is_optional).count();
            nodes().count() - optional.saturating_sub(largest_minority(wanted))
        };
        let up = usable(&[State::Up]);
        if up <= wanted / 2 || usable(&[State::Up, State::Full, State::Down]) < wanted {
            return Err(PlacementError::TooFewNodes { wanted, up });
        }
        let mut chosen = Vec::new();
        self.choose(State::Up, wanted, &mut chosen);
        if up < wanted && chosen.len() > wanted / 2 {
            self.choose(State::Full, wanted, &mut chosen);
            self.choose(State::Down, wanted, &mut chosen);
        }
        if chosen.len() < wanted {
            return Err(PlacementError::Full { wanted, available: chosen.len() });
        }
        chosen.sort_by_key(|&id| {
            let (is_up, rank) = (self.cluster.state(id) == State::Up, self.cluster.leader_rank(id));
            (!is_up, !rank.is_eligible(), Reverse(rank.claim()), self.cluster.leaders(id))
        });
        for &id in &chosen {
            self.cluster.shift_replica(None, id);
        }
        if let Some(&leader) = chosen.first() {
            self.cluster.shift_leader(None, leader);
        }
        Ok(chosen)
    }

    /// Suggests the next steps, to be applied in order, and updates the loads as if they were done.
    ///
    /// A group gets at most one [`Step::Move`] or [`Step::Add`], and only if it has a live majority. One that is moving gets
    /// none, unless one of its replicas is lost. While a lost or missing replica waits for its turn, no other kind of move
    /// starts. Balancing waits for a call that has no more urgent moves.
    ///
    /// While a group has a replica on a node that is down, only its lost and missing replicas are made up for. Any other
    /// move would stall, because a configuration doesn't shrink by a live voter while a dead one stays.
    ///
    /// A move counts against `moves_per_node` on every live node of its group, since any of them may have to send the
    /// snapshot. So do groups that are already moving, unless they are stalled or have no live majority. Each node gains at
    /// most `leads_per_node` leaders through [`Step::Lead`], and a node that is up gives up at most as many.
    ///
    /// Takes about O(groups × zones + steps × nodes).
    pub fn plan(&mut self, groups: &[Group], moves_per_node: usize, leads_per_node: usize) -> Vec<Step> {
        let mut groups: Vec<_> = groups.iter().map(Cow::Borrowed).collect();
        let mut steps = moves::plan(&mut self.cluster, &mut groups, moves_per_node);
        // Balance the leaders only if no move was planned, because a move can change a group's leader and undo the balance.
        let should_balance = steps.is_empty();
        steps.extend(leaders::plan(&mut self.cluster, &groups, leads_per_node, should_balance));
        steps
    }

    /// Adds nodes in `state` until there are `wanted`, or no more with room.
    fn choose(&self, state: State, wanted: usize, chosen: &mut Vec<NodeId>) {
        while chosen.len() < wanted {
            let zones: Vec<_> = chosen.iter().filter_map(|&id| Some(self.cluster.get(id)?.zone)).collect();
            let takes_optional = self.cluster.count_optional(chosen) < largest_minority(wanted);
            let best = self
                .cluster
                .with(state)
                .filter(|node| node.replicas < node.capacity && !chosen.contains(&node.id))
                .filter(|node| takes_optional || !node.is_optional)
                .min_by_key(|node| (zones.iter().filter(|&&zone| zone == node.zone).count(), node.rank()));
            let Some(node) = best else { return };
            chosen.push(node.id);
        }
    }
}
