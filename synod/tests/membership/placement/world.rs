//! A cluster that carries out plans, and checks every step against the contract.

use std::collections::{BTreeMap, BTreeSet};

use synod::membership::placement::{Group, Node, Placement, State, Step};
use synod_transport::ids::NodeId;
use synod_transport::rng::Rng;

pub(super) struct World {
    pub(super) nodes: Vec<Node>,
    pub(super) groups: Vec<Group>,
    pub(super) moves: usize,
}

impl World {
    /// One node per letter, which names its zone. Ids start at 0.
    pub(super) fn new(zones: &str) -> Self {
        let mut world = Self { nodes: Vec::new(), groups: Vec::new(), moves: 0 };
        world.grow(zones);
        world
    }

    pub(super) fn grow(&mut self, zones: &str) {
        for zone in zones.chars() {
            let mut node = Node::new(NodeId::new(self.nodes.len() as u64));
            node.zone = zone.into();
            self.nodes.push(node);
        }
    }

    pub(super) fn add(&mut self, replicas: &[u64]) -> &mut Group {
        let replicas = replicas.iter().copied().map(NodeId::new).collect();
        self.groups.push(Group::new(self.groups.len() as u64, replicas));
        self.groups.last_mut().unwrap()
    }

    pub(super) fn create(&mut self, count: usize, wanted: usize) {
        let mut placement = self.placement();
        for _ in 0..count {
            self.groups.push(Group::new(self.groups.len() as u64, placement.place(wanted).unwrap()));
        }
    }

    pub(super) fn placement(&mut self) -> Placement {
        self.count();
        Placement::new(self.nodes.clone())
    }

    /// Plans once, and starts the steps.
    pub(super) fn round(&mut self, moves_per_node: usize, leads_per_node: usize) -> Vec<Step> {
        let steps = self.placement().plan(&self.groups, moves_per_node, leads_per_node);
        let (mut moved, mut led) = (BTreeSet::new(), BTreeSet::new());
        let (mut gained, mut given) = (BTreeMap::new(), BTreeMap::new());
        for &step in &steps {
            match step {
                Step::Move { group, from, to } => {
                    assert!(moved.insert(group));
                    self.start(index(group), Some(from), to, moves_per_node);
                }
                Step::Add { group, to } => {
                    assert!(moved.insert(group));
                    self.start(index(group), None, to, moves_per_node);
                }
                Step::Lead { group, node } => {
                    assert!(led.insert(group));
                    assert!(self.groups[index(group)].replicas.contains(&node));
                    assert_eq!(self.node(node).state, State::Up);
                    let old = std::mem::replace(&mut self.groups[index(group)].leader, node);
                    assert_ne!(old, node);
                    *gained.entry(node).or_insert(0) += 1;
                    *given.entry(old).or_insert(0) += usize::from(self.node(old).state == State::Up);
                }
                _ => panic!("unknown step {step:?}"),
            }
        }
        assert!(gained.values().chain(given.values()).all(|&count| count <= leads_per_node));
        steps
    }

    /// Plans until nothing is left. Each move in progress ends with a chance of one half per round.
    pub(super) fn settle(&mut self, budget: usize, rng: &mut Rng) {
        for _ in 0..2000 {
            if self.round(budget, budget).is_empty() && self.groups.iter().all(|group| !group.is_moving) {
                return;
            }
            for group in self.groups.iter_mut().filter(|group| group.is_moving && rng.below(2) == 0) {
                group.is_moving = false;
                group.leaving.clear();
            }
        }
        panic!("the steps don't stop");
    }

    pub(super) fn node(&self, id: NodeId) -> &Node {
        &self.nodes[index(id.get())]
    }

    pub(super) fn zones(&self, group: &Group) -> usize {
        group.replicas.iter().map(|&id| &self.node(id).zone).collect::<BTreeSet<_>>().len()
    }

    pub(super) fn live(&self, group: &Group) -> usize {
        holders(group).filter(|&id| matches!(self.node(id).state, State::Up | State::Draining)).count()
    }

    /// The lowest and highest load of the nodes that are up.
    pub(super) fn range(&mut self, load: fn(&Node) -> usize) -> (usize, usize) {
        self.count();
        let loads = || self.nodes.iter().filter(|node| node.state == State::Up).map(load);
        (loads().min().unwrap(), loads().max().unwrap())
    }

    fn count(&mut self) {
        self.nodes.iter_mut().for_each(|node| (node.replicas, node.leaders) = (0, 0));
        for group in &self.groups {
            group.replicas.iter().for_each(|id| self.nodes[index(id.get())].replicas += 1);
            self.nodes[index(group.leader.get())].leaders += 1;
        }
    }

    fn start(&mut self, at: usize, from: Option<NodeId>, to: NodeId, budget: usize) {
        let old = self.groups[at].clone();
        let source = from.map(|id| self.node(id).state);
        assert!(self.live(&old) > old.replicas.len() / 2);
        assert!(!old.is_moving || source == Some(State::Lost));
        let has_down = old.replicas.iter().any(|&id| self.node(id).state == State::Down);
        assert!(!has_down || matches!(source, None | Some(State::Lost)));
        assert_eq!(self.node(to).state, State::Up);
        assert!(holders(&old).all(|id| id != to));
        assert!(from.map_or(old.replicas.len() < old.wanted, |id| old.replicas.contains(&id)));

        let on = |id| self.groups.iter().filter(move |group| holders(group).any(|holder| holder == id));
        let is_active = |group: &Group| group.is_moving && 2 * self.live(group) > holders(group).count();
        assert!(on(to).count() < self.node(to).capacity);
        for id in holders(&old).filter(|_| !is_active(&old)).chain([to]) {
            if matches!(self.node(id).state, State::Up | State::Draining) {
                assert!(on(id).filter(|group| is_active(group)).count() < budget);
            }
        }

        let group = &mut self.groups[at];
        group.replicas.retain(|&id| Some(id) != from);
        group.replicas.push(to);
        group.leaving.extend(from);
        group.is_moving = true;
        if Some(group.leader) == from {
            group.leader = to;
        }
        assert!(source != Some(State::Up) || self.zones(&self.groups[at]) >= self.zones(&old));
        self.moves += 1;
    }
}

fn holders(group: &Group) -> impl Iterator<Item = NodeId> {
    group.replicas.iter().chain(&group.leaving).copied()
}

fn index(id: u64) -> usize {
    id.try_into().unwrap()
}
