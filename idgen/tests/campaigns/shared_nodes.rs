//! Processes on one host that take any free node (P6). When a process crashes, the kernel releases its lock, and the
//! node's ceiling stays in the store. Some processes use the same node at the same time by mistake.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use synod_idgen::generator::{Backward, Generator, Options};
use synod_idgen::keeper::{Keeper, KeeperError, KeeperOptions};
use synod_idgen::layout::Id;
use synod_idgen::node::NodeId;
use synod_transport::rng::Rng;
use synod_transport::store::{StateStore, StoreError};

use crate::disk::{Disk, Failures, plan};
use crate::fakes::{ManualClock, NOON, Small};

type Kept = Keeper<Generator<Small, ManualClock>, View>;

/// A mistake in the setup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mistake {
    None,
    /// Each process stores its own ceilings, instead of one per node.
    OwnNames,
    /// Processes don't check whether a node is in use.
    NoLocks,
    /// In addition, keepers don't see what others have stored.
    NoLocksAndBlind,
}

/// The store as a process sees it. If it is blind, the process only sees its own writes.
struct View {
    disk: Disk,
    blind: bool,
    own: Option<Bytes>,
}

impl StateStore for View {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        match &self.own {
            Some(own) if self.blind => Ok(Some(own.clone())),
            _ => self.disk.get(name),
        }
    }
    fn set(&mut self, name: &str, value: &[u8]) -> Result<(), StoreError> {
        self.disk.set(name, value)?;
        self.own = Some(Bytes::copy_from_slice(value));
        Ok(())
    }
}

struct Process {
    failures: Failures,
    keeper: Option<(u32, Kept)>,
}

/// The ids of a simulation, and what went wrong.
#[derive(Default)]
struct Outcome {
    last: BTreeMap<u32, Id<Small>>,
    given: BTreeSet<Id<Small>>,
    repeats: u32,
    falls: u32,
    taken_over: u32,
}

impl Outcome {
    fn push(&mut self, node: u32, id: Id<Small>) {
        self.falls += u32::from(self.last.insert(node, id).is_some_and(|last| last > id));
        self.repeats += u32::from(!self.given.insert(id));
    }
}

/// Runs three processes on two nodes until there were `starts` of them. They share a clock.
fn simulate(seed: u64, starts: u64, mistake: Mistake) -> Outcome {
    let mut rng = Rng::new(seed);
    let (clock, disk) = (ManualClock::at(NOON), Disk::default());
    let (mut outcome, mut left) = (Outcome::default(), starts);
    let mut processes: Vec<_> =
        (0..3).map(|_| Process { failures: Failures::default(), keeper: None }).collect();
    while left > 0 {
        let index = rng.below(3) as usize;
        let taken: Vec<u32> = processes.iter().filter_map(|it| it.keeper.as_ref().map(|it| it.0)).collect();
        let is_free = |node: &u32| !taken.contains(node);
        let node = match mistake {
            Mistake::NoLocks | Mistake::NoLocksAndBlind => Some(rng.below(2) as u32),
            Mistake::None | Mistake::OwnNames => (0..2).find(is_free),
        };
        let process = &mut processes[index];
        if let Some((node, keeper)) = &mut process.keeper {
            for _ in 0..rng.between(1, 6) {
                let Ok(id) = keeper.shared().try_next() else { break };
                outcome.push(*node, id);
            }
            let extended = keeper.extend();
            outcome.taken_over += u32::from(matches!(extended, Err(KeeperError::TakenOver { .. })));
            if process.failures.has_crashed() || rng.below(20) == 0 {
                process.keeper = None;
            }
        } else if let Some(node) = node {
            left -= 1;
            process.failures.plan(plan(&mut rng, 6));
            let blind = mistake == Mistake::NoLocksAndBlind;
            let view = View { disk: disk.of(&process.failures), blind, own: None };
            let owner = (mistake == Mistake::OwnNames).then_some(index);
            process.keeper = start(&mut rng, node, owner, &clock, view).map(|keeper| (node, keeper));
        }
        match rng.below(12) {
            0 => clock.back(rng.below(300)),
            1 | 2 => clock.advance(rng.below(200)),
            _ => {}
        }
    }
    outcome
}

fn start(rng: &mut Rng, node: u32, owner: Option<usize>, clock: &ManualClock, view: View) -> Option<Kept> {
    let node = NodeId::<Small>::try_from(node).unwrap();
    let mut options = KeeperOptions {
        window: Duration::from_millis(rng.between(1, 60)),
        ..KeeperOptions::named(format!("node-{node}"))
    };
    if let Some(owner) = owner {
        options.name = Some(format!("process-{owner}-node-{node}"));
    }
    let backward = Backward::Borrow(Duration::from_millis(rng.below(3_000)));
    let builder = Generator::builder(node).options(Options { backward, ..Options::default() });
    Keeper::start(builder.build(clock.clone()).unwrap(), view, options).ok()
}

#[test]
fn idgen_p06_processes_that_take_turns_with_nodes_repeat_no_id() {
    let mut ids = 0;
    for seed in 0..2_000 {
        let outcome = simulate(seed, 50, Mistake::None);
        assert_eq!((outcome.repeats, outcome.falls, outcome.taken_over), (0, 0, 0), "seed {seed}");
        ids += outcome.given.len();
    }
    assert!(ids > 400_000, "too few ids: {ids}");
}

#[test]
fn idgen_p06_ids_repeat_if_ceilings_are_stored_per_process_instead_of_per_node() {
    assert!((0..100).any(|seed| simulate(seed, 50, Mistake::OwnNames).repeats > 0));
}

#[test]
fn idgen_p06_if_two_processes_share_a_node_no_id_repeats_and_the_first_is_told() {
    let mut taken_over = 0;
    for seed in 0..2_000 {
        let outcome = simulate(seed, 50, Mistake::NoLocks);
        assert_eq!(outcome.repeats, 0, "seed {seed}");
        taken_over += outcome.taken_over;
    }
    assert!(taken_over > 1_000, "this should happen often: {taken_over}");
    assert!((0..100).any(|seed| simulate(seed, 50, Mistake::NoLocksAndBlind).repeats > 0));
}
