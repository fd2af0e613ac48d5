//! Placement, one rule at a time.

mod properties;
mod ranks;
mod world;

use std::collections::BTreeSet;

use synod::membership::placement::{Group, Node, Placement, PlacementError, State, Step};
use synod_transport::ids::NodeId;
use synod_transport::rng::Rng;

use world::World;

fn moved(group: u64, from: u64, to: u64) -> Step {
    Step::Move { group, from: NodeId::new(from), to: NodeId::new(to) }
}

fn start_moving(group: &mut Group, from: u64) {
    group.is_moving = true;
    group.leaving.push(NodeId::new(from));
}

#[test]
fn new_groups_span_uneven_zones_and_share_the_load() {
    let mut world = World::new("abbcccc");
    world.create(40, 3);
    assert!(world.groups.iter().all(|group| world.zones(group) == 3));
    assert_eq!(world.round(8, 0), []);
    let replicas: Vec<_> = world.nodes.iter().map(|node| node.replicas).collect();
    assert_eq!(replicas, [40, 20, 20, 10, 10, 10, 10]);
}

#[test]
fn a_node_shares_groups_with_all_nodes_of_other_zones() {
    let mut world = World::new(&"abc".repeat(4));
    world.create(100, 3);
    let shared = world.groups.iter().filter(|group| group.replicas.contains(&NodeId::new(0)));
    assert_eq!(shared.flat_map(|group| &group.replicas).collect::<BTreeSet<_>>().len(), 9);
}

#[test]
fn a_node_that_is_down_is_used_only_to_complete_a_live_majority() {
    let mut world = World::new("abc");
    world.nodes[0].state = State::Down;
    assert_eq!(world.placement().place(3).unwrap()[2], NodeId::new(0));
    assert!(!world.placement().place(2).unwrap().contains(&NodeId::new(0)));
    world.nodes[1].state = State::Down;
    assert_eq!(world.placement().place(3), Err(PlacementError::TooFewNodes { wanted: 3, up: 1 }));
    world.nodes[0].state = State::Up;
    for state in [State::Draining, State::Lost] {
        world.nodes[1].state = state;
        assert_eq!(world.placement().place(3), Err(PlacementError::TooFewNodes { wanted: 3, up: 2 }));
    }
}

#[test]
fn a_refused_group_takes_no_room() {
    let mut world = World::new("abc");
    world.nodes.iter_mut().zip([1, 2, 2]).for_each(|(node, capacity)| node.capacity = capacity);
    let mut placement = world.placement();
    assert_eq!(placement.place(0), Err(PlacementError::NoReplicas));
    assert!(placement.place(3).is_ok());
    assert_eq!(placement.place(3), Err(PlacementError::Full { wanted: 3, available: 2 }));
    assert!(placement.place(2).is_ok());
    assert_eq!(placement.place(1), Err(PlacementError::Full { wanted: 1, available: 0 }));
}

#[synod_slow::slow]
#[test]
fn sixty_four_groups_on_five_nodes_have_twelve_or_thirteen_leaders_each() {
    for (first, later) in [("aaaaa", ""), ("aaa", "aa"), ("abc", "ab"), ("abc", "de")] {
        let mut world = World::new(first);
        world.create(64, 3);
        world.grow(later);
        world.settle(2, &mut Rng::new(1));
        assert_eq!(world.range(|node| node.leaders), (12, 13));
    }
}

#[test]
fn a_node_in_a_new_zone_is_filled_at_full_speed() {
    let mut world = World::new("abc");
    world.create(40, 3);
    world.grow("d");
    assert_eq!(world.round(100, 0).len(), 30);
    assert_eq!(world.range(|node| node.replicas), (30, 30));
}

#[test]
fn leaders_move_along_a_chain() {
    let mut world = World::new("aaaa");
    for replicas in [[0, 1], [0, 1], [1, 2], [2, 3]] {
        world.add(&replicas);
    }
    assert_eq!(world.round(0, 1).len(), 3);
    assert_eq!(world.range(|node| node.leaders), (1, 1));
}

#[test]
fn urgent_moves_get_the_budget_first() {
    let mut world = World::new("abccca");
    world.nodes[2].state = State::Draining;
    world.nodes[3].state = State::Lost;
    world.add(&[0, 1, 5]);
    world.add(&[0, 1, 2]);
    world.add(&[0, 1]).wanted = 3;
    world.add(&[0, 1, 3]);
    let steps = world.placement().plan(&world.groups, 4, 0);
    let add = Step::Add { group: 2, to: NodeId::new(4) };
    assert_eq!(steps, [moved(3, 3, 4), add, moved(1, 2, 4), moved(0, 0, 4)]);
    for budget in 0..4 {
        assert_eq!(world.placement().plan(&world.groups, budget, 0), steps[..budget]);
    }
}

#[test]
fn a_node_that_is_not_listed_is_lost_and_its_replacement_leads() {
    let mut placement = Placement::new([1, 2, 3].map(|id| Node::new(NodeId::new(id))));
    let group = Group::new(0, [9, 1, 2].map(NodeId::new).to_vec());
    assert_eq!(placement.plan(&[group], 1, 1), [moved(0, 9, 3)]);
    assert_ne!(placement.place(3).unwrap()[0], NodeId::new(3));
}

#[test]
fn a_move_whose_target_died_gets_another() {
    for (replicas, source) in [(&[0, 1, 2][..], State::Up), (&[0, 1, 2], State::Lost), (&[2], State::Up)] {
        let mut world = World::new("aaaab");
        world.nodes[2].state = State::Lost;
        world.nodes[3].state = source;
        start_moving(world.add(replicas), 3);
        assert_eq!(world.round(1, 0).len(), 1);
        assert!(!world.groups[0].replicas.contains(&NodeId::new(2)));
    }
}

#[test]
fn a_move_in_progress_uses_the_budget_unless_it_is_stuck() {
    let mut world = World::new("aaaaaa");
    world.nodes[5].state = State::Draining;
    start_moving(world.add(&[0, 1, 2]), 3);
    world.add(&[0, 5]);
    assert_eq!(world.round(1, 0), []);
    world.nodes[1].state = State::Down;
    world.nodes[2].state = State::Down;
    assert!(matches!(world.round(1, 0)[..], [Step::Move { group: 1, .. }]));
}

#[test]
fn a_group_without_a_live_majority_stays() {
    let mut world = World::new("aaaa");
    world.nodes[1].state = State::Lost;
    world.nodes[2].state = State::Down;
    world.add(&[0, 1, 2]);
    assert_eq!(world.round(8, 8), []);
}

#[test]
fn a_drain_waits_until_a_replica_that_is_down_returns() {
    let mut world = World::new("aaaa");
    world.nodes[1].state = State::Draining;
    world.nodes[2].state = State::Down;
    world.add(&[0, 1, 2]);
    assert_eq!(world.round(8, 8), []);
    world.nodes[2].state = State::Up;
    assert_eq!(world.round(8, 8), [moved(0, 1, 3)]);
}

#[test]
fn a_node_whose_groups_cannot_move_does_not_hold_up_the_others() {
    let mut world = World::new("aaaa");
    world.nodes[3].state = State::Down;
    for _ in 0..20 {
        world.add(&[0, 3]);
    }
    world.add(&[1]);
    world.add(&[1]);
    assert_eq!(world.round(8, 8), [moved(21, 1, 2)]);
}

#[test]
fn extreme_input_causes_no_panic() {
    let mut nodes = [1, 1, 2, u64::MAX].map(|id| Node::new(NodeId::new(id)));
    (nodes[1].replicas, nodes[1].leaders) = (usize::MAX, usize::MAX);
    let mut placement = Placement::new(nodes);
    let mut twice = Group::new(0, [1, 1].map(NodeId::new).to_vec());
    (twice.wanted, twice.leader) = (usize::MAX, NodeId::new(7));
    let groups = [twice, Group::new(0, Vec::new())];
    assert_eq!(placement.plan(&groups, usize::MAX, usize::MAX).len(), 2);
    assert_eq!(placement.place(usize::MAX), Err(PlacementError::TooFewNodes { wanted: usize::MAX, up: 3 }));
    assert_eq!(Placement::new([]).plan(&groups, 1, 1), []);
}

fn ids<const N: usize>(ids: [u64; N]) -> Vec<NodeId> {
    ids.map(NodeId::new).into()
}

fn nodes_with(count: u64, change: impl Fn(u64, &mut Node)) -> Placement {
    Placement::new((0..count).map(|id| {
        let mut node = Node::new(NodeId::new(id));
        change(id, &mut node);
        node
    }))
}

#[test]
fn a_full_node_counts_for_a_majority_and_takes_nothing() {
    let mut placement =
        nodes_with(4, |id, node| node.state = if matches!(id, 1 | 2) { State::Full } else { State::Up });
    assert_eq!(placement.plan(&[Group::new(7, ids([0, 1, 9]))], 1, 0), [moved(7, 9, 3)]);
}

#[test]
fn a_stalled_move_takes_no_budget() {
    let mut groups = [Group::new(1, ids([0, 1, 3])), Group::new(2, ids([0, 1, 9]))];
    start_moving(&mut groups[0], 2);
    assert_eq!(nodes_with(4, |_, _| ()).plan(&groups, 1, 0), []);
    groups[0].is_stalled = true;
    assert!(matches!(nodes_with(4, |_, _| ()).plan(&groups, 1, 0)[..], [Step::Move { group: 2, .. }]));
}

#[test]
fn no_other_move_starts_while_a_repair_waits() {
    let mut groups = vec![Group::new(1, ids([0])), Group::new(2, ids([4])), Group::new(3, ids([0, 2, 9]))];
    start_moving(&mut groups[0], 1);
    let draining =
        || nodes_with(5, |id, node| node.state = if id == 4 { State::Draining } else { State::Up });
    assert_eq!(draining().plan(&groups, 1, 0), []);
    groups.pop();
    assert!(matches!(draining().plan(&groups, 1, 0)[..], [Step::Move { group: 2, .. }]));
}

#[test]
fn optional_nodes_get_only_a_minority_unless_a_replica_is_lost() {
    let placement = |required| nodes_with(5, move |id, node| node.is_optional = id >= required);
    let mut two_required = placement(2);
    for wanted in [1, 2, 3, 3, 3] {
        let placed = two_required.place(wanted).unwrap();
        assert_eq!(placed.iter().filter(|id| id.get() >= 2).count(), wanted / 3);
    }
    assert_eq!(placement(1).place(3), Err(PlacementError::TooFewNodes { wanted: 3, up: 2 }));

    let steps = placement(2).plan(&[Group::new(7, ids([0, 2, 3]))], 1, 0);
    assert_eq!(steps, [moved(7, 2, 1)]);
    let mut incomplete = Group::new(7, ids([0]));
    incomplete.wanted = 3;
    assert_eq!(placement(1).plan(&[incomplete], 1, 0), []);
    assert_eq!(placement(1).plan(&[Group::new(7, ids([0, 2, 9]))], 1, 0).len(), 1);
}
