//! Many restarts of one node, with crashes at every operation of the store and clocks that step back (P6).

use std::time::Duration;

use bytes::Bytes;
use synod_idgen::generator::{Backward, Exhausted, Generator, Options, Start};
use synod_idgen::keeper::{Keeper, KeeperOptions};
use synod_idgen::layout::{Id, Position};
use synod_idgen::node::NodeId;
use synod_idgen::wall::TimeSource as _;
use synod_transport::rng::Rng;
use synod_transport::store::StateStore;

use crate::disk::{Disk, FAILURES, Plan, every_plan, plan};
use crate::fakes::{ManualClock, NOON, Small};

/// When a ceiling is stored and raised. All orders except the keeper's are naive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Order {
    Keeper,
    /// Stores nothing.
    Never,
    /// Stores what was used, afterwards.
    UseFirst,
    /// Raises the ceiling before storing it.
    RaiseFirst,
    /// Raises the ceiling even if the store failed.
    IgnoreFailure,
    /// Starts at the last id below the stored ceiling.
    OneBelow,
}

const NAIVE: [Order; 5] =
    [Order::Never, Order::UseFirst, Order::RaiseFirst, Order::IgnoreFailure, Order::OneBelow];

type Ids = Generator<Small, ManualClock>;

/// A running generator, and what extends its ceiling.
enum Run {
    Keeper(Keeper<Generator<Small, ManualClock>, Disk>),
    Naive { generator: Box<Ids>, disk: Disk, order: Order, window: Duration },
}

impl Run {
    fn start(
        order: Order,
        options: Options,
        window: Duration,
        clock: &ManualClock,
        disk: &Disk,
    ) -> Option<Self> {
        let builder = Generator::builder(NodeId::new(3).unwrap()).options(options);
        if order == Order::Keeper {
            // A keeper refuses a window that is longer than the policy allows.
            let window = match options.backward {
                Backward::Wait(most) | Backward::Borrow(most) if !most.is_zero() => window.min(most),
                _ => window,
            };
            let options = KeeperOptions { window, ..KeeperOptions::default() };
            let keeper = Keeper::start(builder.build(clock.clone()).unwrap(), disk.clone(), options).ok()?;
            return Some(Self::Keeper(keeper));
        }
        let read = |value: Bytes| u64::from_be_bytes(value[..].try_into().unwrap());
        let stored = disk.get("mark").ok()?.map_or(0, read);
        let from = if order == Order::OneBelow { stored.saturating_sub(1) } else { stored };
        let ceiling = if matches!(order, Order::Never | Order::UseFirst) {
            Position::END
        } else {
            Position::from_u64(stored).unwrap()
        };
        let from = Position::from_u64(if order == Order::Never { 0 } else { from }).unwrap();
        let generator = builder.resume(from).ceiling(ceiling).build(clock.clone()).unwrap();
        let mut run = Self::Naive { generator: Box::new(generator), disk: disk.clone(), order, window };
        run.extend();
        (!disk.failures.has_crashed()).then_some(run)
    }

    fn generator(&self) -> &Ids {
        match self {
            Self::Keeper(keeper) => keeper.shared(),
            Self::Naive { generator, .. } => generator,
        }
    }

    fn extend(&mut self) {
        match self {
            Self::Keeper(keeper) => drop(keeper.extend()),
            Self::Naive { generator, disk, order, window } => {
                let high = generator.high_water();
                let target = Position::at(generator.clock().wall()).plus_time(*window).max(high.plus(4));
                let mut store =
                    |position: Position<Small>| disk.set("mark", &position.as_u64().to_be_bytes()).is_ok();
                match order {
                    Order::Keeper | Order::Never => {}
                    Order::UseFirst => drop(store(high)),
                    Order::RaiseFirst => {
                        generator.raise_ceiling(target);
                        store(target);
                    }
                    Order::IgnoreFailure => {
                        store(target);
                        generator.raise_ceiling(target);
                    }
                    Order::OneBelow => {
                        if target > generator.ceiling() && store(target) {
                            generator.raise_ceiling(target);
                        }
                    }
                }
            }
        }
    }
}

/// The ids of a node, in the order in which they were made.
type Given = Vec<Id<Small>>;

fn rises(given: &Given) -> bool {
    given.is_sorted_by(|a, b| a < b)
}

fn options(rng: &mut Rng) -> Options {
    let borrow = Duration::from_millis(rng.below(3_000));
    Options {
        backward: [Backward::Error, Backward::Wait(borrow), Backward::Borrow(borrow)][rng.below(3) as usize],
        exhausted: [Exhausted::Wait, Exhausted::Error, Exhausted::Borrow(borrow)][rng.below(3) as usize],
        start: [Start::Zero, Start::Continue, Start::Random(7)][rng.below(3) as usize],
    }
}

/// Makes ids for a while, or until the process crashes.
fn make_ids(rng: &mut Rng, run: &mut Run, clock: &ManualClock, disk: &Disk, given: &mut Given) {
    for _ in 0..rng.between(1, 40) {
        match rng.below(10) {
            0..=3 => given.extend((0..rng.between(1, 6)).flat_map(|_| run.generator().try_next())),
            4 => given.extend(run.generator().reserve(rng.between(1, 8) as u32).into_iter().flatten()),
            5 => clock.advance(rng.below(30)),
            6 => clock.back(rng.below(200)),
            7 => clock.advance(rng.below(400)),
            _ => {
                run.extend();
                if disk.failures.has_crashed() {
                    return;
                }
            }
        }
    }
}

/// Starts a process `count` times. Returns all ids.
fn simulate(seed: u64, count: u64, order: Order) -> Given {
    let mut rng = Rng::new(seed);
    let (clock, disk, mut given) = (ManualClock::at(NOON), Disk::default(), Given::new());
    for _ in 0..count {
        disk.failures.plan(plan(&mut rng, 7));
        let window = Duration::from_millis(rng.between(1, 60));
        let options = options(&mut rng);
        if let Some(mut run) = Run::start(order, options, window, &clock, &disk) {
            make_ids(&mut rng, &mut run, &clock, &disk, &mut given);
        }
        match rng.below(4) {
            0 => clock.back(rng.below(3_000)),
            1 => clock.advance(rng.below(6_000)),
            _ => {}
        }
    }
    given
}

#[test]
fn idgen_p06_a_hundred_thousand_restarts_repeat_no_id() {
    let mut ids = 0;
    // Some starts are refused, because the clock is too far behind.
    for seed in 0..6_000 {
        let given = simulate(seed, 20, Order::Keeper);
        assert!(rises(&given), "seed {seed}");
        ids += given.len();
    }
    assert!(ids > 400_000, "too few ids: {ids}");
}

#[test]
fn idgen_p06_the_simulation_notices_naive_keepers() {
    for order in NAIVE {
        let found = (0..100).find(|seed| !rises(&simulate(*seed, 20, order)));
        assert!(found.is_some(), "{order:?} is not noticed");
    }
}

/// Runs a process three times, for twelve rounds each. The first two runs have a planned failure, and after each run
/// the clock is set. If the store fails, the process either ends one round later or continues.
fn three_runs(failures: [Plan; 2], set_by: i64, goes_on: bool, order: Order) -> Given {
    let (clock, disk, mut given) = (ManualClock::at(NOON), Disk::default(), Given::new());
    let borrow = Duration::from_secs(1 << 30);
    let options = Options {
        backward: Backward::Borrow(borrow),
        exhausted: Exhausted::Borrow(borrow),
        ..Options::default()
    };
    for failure in failures.into_iter().chain([None]) {
        disk.failures.plan(failure);
        if let Some(mut run) = Run::start(order, options, Duration::from_millis(8), &clock, &disk) {
            for _ in 0..12 {
                let is_last = disk.failures.has_failed() && !goes_on;
                (0..20).flat_map(|_| run.generator().try_next()).for_each(|id| given.push(id));
                if is_last {
                    break;
                }
                clock.advance(2);
                run.extend();
                if disk.failures.has_crashed() {
                    break;
                }
            }
        }
        clock.set(clock.0.get().checked_add_signed(set_by).unwrap());
    }
    given
}

const SETS_MS: [i64; 7] = [0, 5, -5, 1_000, -1_000, 3_600_000, -3_600_000];

#[test]
fn idgen_p06_a_failure_at_any_operation_of_two_runs_repeats_no_id() {
    let mut tried = 0;
    for first in every_plan(16, &FAILURES) {
        for second in every_plan(16, &FAILURES) {
            for (set_by, goes_on) in SETS_MS.into_iter().flat_map(|set_by| [(set_by, false), (set_by, true)])
            {
                let given = three_runs([first, second], set_by, goes_on, Order::Keeper);
                assert!(rises(&given), "{first:?}, {second:?}, clock set by {set_by} ms, {goes_on}");
                assert!(given.len() >= 12, "the last run must make ids");
                tried += 1;
            }
        }
    }
    assert_eq!(tried, 65 * 65 * 14);
}

#[test]
fn idgen_p06_some_failure_reveals_each_naive_keeper() {
    for order in NAIVE {
        let repeats = every_plan(16, &FAILURES).any(|first| {
            SETS_MS.iter().any(|set_by| !rises(&three_runs([first, None], *set_by, false, order)))
        });
        assert!(repeats, "{order:?} is not noticed");
    }
}
