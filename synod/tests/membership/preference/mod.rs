//! The policy for a preferred leader, with one poll per second.

use std::time::Duration;

use synod::membership::preference::{Health, Preference};
use synod_transport::ids::{Incarnation, NodeId};
use synod_transport::time::Instant;

const OWN: NodeId = NodeId::new(1);
const OTHER: NodeId = NodeId::new(2);

struct Observer {
    preference: Preference,
    now: Instant,
    incarnation: u64,
}

impl Observer {
    fn new() -> Self {
        Self { preference: Preference::new(OWN, Duration::from_secs(1)), now: Instant::ZERO, incarnation: 1 }
    }

    /// The other node has the priority 2. `None` is a poll without an answer.
    fn poll(&mut self, health: Option<Health>) {
        self.now = self.now.plus(Duration::from_secs(1));
        match health {
            Some(it) => self.preference.answered(self.now, OTHER, Incarnation::new(self.incarnation), 2, it),
            None => self.preference.missed(self.now, OTHER),
        }
    }

    /// For how many seconds the other node has to be healthy.
    fn wait(&mut self) -> usize {
        let is_permitted = |_: &usize| {
            self.poll(Some(Health::Healthy));
            self.preference.permits(OTHER)
        };
        (0..1000).find(is_permitted).unwrap()
    }

    fn successor(&mut self) -> Option<NodeId> {
        self.preference.successor(self.now, Instant::ZERO, [OTHER])
    }
}

#[test]
fn each_restart_doubles_the_wait_until_the_node_has_been_stable() {
    let mut observer = Observer::new();
    for expected in [5, 10, 20, 40, 80, 160, 320, 640, 640] {
        observer.incarnation += 1;
        assert_eq!(observer.wait(), expected);
    }
    (0..640).for_each(|_| observer.poll(Some(Health::Healthy)));
    observer.incarnation += 1;
    assert_eq!(observer.wait(), 10);
}

#[test]
fn silence_and_lag_are_failures_only_if_they_last() {
    let lagging = Some(Health::Lagging);
    for (health, polls, wait) in
        [(None, 2, 5), (None, 3, 10), (lagging, 2, 5), (lagging, 99, 10), (Some(Health::Unhealthy), 1, 10)]
    {
        let mut observer = Observer::new();
        observer.wait();
        (0..polls).for_each(|_| observer.poll(health));
        assert_eq!(observer.successor(), None);
        assert_eq!(observer.wait(), wait, "{polls} polls with {health:?}");
    }
}

#[test]
fn transfers_that_do_not_last_become_rare() {
    let mut observer = Observer::new();
    let is_chosen = |_: &u32| {
        observer.poll(Some(Health::Healthy));
        observer.successor().is_some()
    };
    assert_eq!(Vec::from_iter((0..2000).filter(is_chosen)), [5, 15, 35, 75, 155, 315, 635, 1275, 1915]);
}

#[test]
fn a_healthy_leader_yields_only_to_a_higher_priority_and_balances_only_with_an_equal_one() {
    for (priority, health, is_permitted, is_chosen) in [
        (0, Health::Healthy, true, true),
        (1, Health::Healthy, true, true),
        (2, Health::Healthy, true, false),
        (3, Health::Healthy, false, false),
        (3, Health::Unhealthy, true, true),
    ] {
        let mut observer = Observer::new();
        observer.wait();
        // An earlier failure of the leader doesn't count.
        for health in [Health::Unhealthy, health] {
            observer.preference.answered(observer.now, OWN, Incarnation::new(1), priority, health);
        }
        let found = (observer.preference.permits(OTHER), observer.successor().is_some());
        assert_eq!(found, (is_permitted, is_chosen), "{priority}, {health:?}");
    }
}
