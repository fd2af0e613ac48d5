//! Leaders follow the ranks of the nodes.

use std::time::Duration;

use synod::membership::preference::{Health, Preference, Rank};
use synod_transport::ids::{Incarnation, NodeId};
use synod_transport::rng::Rng;
use synod_transport::time::Instant;

use super::world::World;

/// The rank of a node after these answers, five election timeouts apart.
fn rank(priority: u32, answers: &[Health]) -> Rank {
    let mut preference = Preference::new(NodeId::ZERO, Duration::from_millis(1));
    for (at, health) in (0..).zip(answers) {
        preference.answered(
            Instant::from_millis(5 * at),
            NodeId::ZERO,
            Incarnation::new(1),
            priority,
            *health,
        );
    }
    preference.rank(NodeId::ZERO)
}

fn eligible(priority: u32) -> Rank {
    rank(priority, &[Health::Healthy; 2])
}

fn leaders(world: &mut World) -> Vec<usize> {
    world.settle(2, &mut Rng::new(1));
    world.nodes.iter().map(|node| node.leaders).collect()
}

#[test]
fn leaders_are_balanced_only_among_the_highest_ranks() {
    let mut world = World::new("abc");
    world.create(12, 3);
    (world.nodes[1].rank, world.nodes[2].rank) = (eligible(1), eligible(1));
    assert_eq!(leaders(&mut world), [0, 6, 6]);
    world.nodes[2].rank = eligible(2);
    assert_eq!(leaders(&mut world), [0, 0, 12]);
    world.create(1, 3);
    assert_eq!(world.round(2, 2), []);
}

#[test]
fn an_unproven_node_keeps_its_leaders_and_a_failed_one_loses_them() {
    let mut world = World::new("abc");
    world.create(12, 3);
    world.nodes[2].rank = rank(1, &[Health::Healthy]);
    assert_eq!(leaders(&mut world), [4, 4, 4]);
    world.nodes[2].rank = rank(1, &[Health::Unhealthy]);
    assert_eq!(leaders(&mut world), [6, 6, 0]);
    world.nodes[2].rank = rank(1, &[Health::Healthy]);
    assert_eq!(leaders(&mut world), [6, 6, 0]);
}

#[test]
fn ranks_move_no_replicas() {
    let mut world = World::new("aaaaaa");
    for replicas in [[0, 1, 2], [3, 4, 5]].repeat(3) {
        world.add(&replicas);
    }
    world.nodes[1].rank = eligible(1);
    assert_eq!((leaders(&mut world), world.moves), (vec![0, 3, 0, 1, 1, 1], 0));
}
