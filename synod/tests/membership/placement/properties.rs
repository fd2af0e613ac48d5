//! Random clusters. [`World`] checks each step, and these tests check where the steps end.

use std::collections::BTreeSet;

use synod::membership::placement::{Group, Node, State};
use synod_transport::ids::NodeId;
use synod_transport::rng::Rng;

use super::world::World;

#[synod_slow::slow]
#[test]
fn any_cluster_settles_with_nothing_left_to_improve() {
    for seed in 0..300 {
        println!("seed {seed}");
        let mut rng = Rng::new(seed);
        let mut world = random_world(&mut rng);
        let budget = 1 + below(&mut rng, 4);
        // Nodes also fail and return while moves are in progress.
        for _ in 0..3 {
            let node = below(&mut rng, world.nodes.len());
            world.nodes[node].state =
                [State::Up, State::Down, State::Draining, State::Lost][below(&mut rng, 4)];
            world.round(budget, budget);
        }
        world.settle(budget, &mut rng);
        let movable = || world.groups.iter().filter(|group| world.live(group) > group.replicas.len() / 2);
        movable().for_each(|group| check_replicas(&world, group));
        check_leaders(&world, &movable().collect::<Vec<_>>());
    }
}

#[test]
fn the_same_input_gives_the_same_steps() {
    for seed in 0..20 {
        let [mut first, mut second] = [seed; 2].map(|seed| random_world(&mut Rng::new(seed)));
        assert_eq!(first.round(3, 3), second.round(3, 3));
    }
}

#[synod_slow::slow]
#[test]
fn growing_and_shrinking_take_few_moves() {
    for seed in 0..12 {
        let mut rng = Rng::new(seed);
        let zones = ["aaa", "abc"][below(&mut rng, 2)];
        let mut world = World::new(&zones.repeat(2 + below(&mut rng, 3)));
        world.create(150, 3);
        let budget = 1 + below(&mut rng, 8);

        world.grow(zones);
        world.settle(budget, &mut rng);
        let (low, high) = world.range(|node| node.replicas);
        assert!(high - low <= 1, "seed {seed}");
        assert!(world.moves <= 3 * high * 11 / 10, "seed {seed}: {} moves for 3 × {high}", world.moves);

        for (node, state) in [(0, State::Lost), (1, State::Draining)] {
            world.moves = 0;
            world.nodes[node].state = state;
            let needed = world.nodes[node].replicas;
            world.settle(budget, &mut rng);
            assert_eq!(world.nodes[node].replicas, 0);
            assert!(world.moves <= needed * 5 / 4, "seed {seed}: {} moves for {needed}", world.moves);
        }
    }
}

/// Uneven zones, some limits, and groups that are placed badly or lack a replica.
fn random_world(rng: &mut Rng) -> World {
    let (nodes, zones) = (5 + below(rng, 6), 1 + below(rng, 5));
    let zones: String = (0..nodes).map(|_| ['a', 'b', 'c', 'd', 'e'][below(rng, zones)]).collect();
    let mut world = World::new(&zones);
    for _ in 0..rng.below(30) {
        let mut free: Vec<_> = (0..nodes as u64).collect();
        let replicas: Vec<_> =
            (0..=rng.below(5)).map(|_| free.remove(below(rng, free.len().min(4)))).collect();
        world.add(&replicas).wanted += usize::from(rng.below(5) == 0);
    }
    for node in &mut world.nodes {
        if rng.below(3) == 0 {
            node.capacity = below(rng, 15);
        }
    }
    world
}

fn check_replicas(world: &World, group: &Group) {
    let is_free = |node: &&Node| {
        node.state == State::Up && node.replicas < node.capacity && !group.replicas.contains(&node.id)
    };
    let has = |state| group.replicas.iter().any(|&id| world.node(id).state == state);
    for to in world.nodes.iter().filter(is_free) {
        assert!(!has(State::Lost));
        assert!(group.replicas.len() >= group.wanted);
        for from in group.replicas.iter().map(|&id| world.node(id)).filter(|_| !has(State::Down)) {
            assert_eq!(from.state, State::Up);
            let others = |zone| {
                group.replicas.iter().filter(|&&id| id != from.id && world.node(id).zone == zone).count()
            };
            assert!(others(to.zone.as_str()) >= others(from.zone.as_str()), "{group:?} could spread");
            assert!(from.zone != to.zone || from.replicas <= to.replicas + 1, "{from:?} and {to:?}");
        }
    }
}

/// No node can pass a leader, however indirectly, to one that has two fewer.
fn check_leaders(world: &World, groups: &[&Group]) {
    let up = |group: &Group| -> Vec<NodeId> {
        group.replicas.iter().copied().filter(|&id| world.node(id).state == State::Up).collect()
    };
    assert!(groups.iter().all(|group| up(group).is_empty() || up(group).contains(&group.leader)));
    for from in &world.nodes {
        let mut reached = BTreeSet::from([from.id]);
        for _ in &world.nodes {
            for group in groups {
                if reached.contains(&group.leader) {
                    reached.extend(up(group));
                }
            }
        }
        assert!(reached.iter().all(|&id| from.leaders <= world.node(id).leaders + 1), "{from:?}");
    }
}

fn below(rng: &mut Rng, bound: usize) -> usize {
    rng.below(bound as u64).try_into().unwrap()
}
