//! What else a keeper does: stores that fail, clocks that were wrong, and values that belong to others.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use synod_idgen::generator::{Backward, Generator, GeneratorError, Options};
use synod_idgen::keeper::{Durable, Keeper, KeeperError, KeeperOptions};
use synod_idgen::layout::{Position, Twitter};
use synod_idgen::node::NodeId;
use synod_idgen::wall;
use synod_transport::store::{MemStateStore, StateStore};
use synod_transport::time::ManualTime;

use crate::disk::{Disk, Failure};
use crate::fakes::{Held, ManualClock, NOON, Small};

const WINDOW_MS: u64 = 2_000;
const HOUR_MS: u64 = 3_600_000;

fn node(node: u64) -> NodeId<Small> {
    NodeId::new(node).unwrap()
}

fn start<S: StateStore>(
    clock: &ManualClock,
    store: S,
) -> Result<Keeper<Generator<Small, ManualClock>, S>, KeeperError<GeneratorError>> {
    Keeper::start(ids(3, clock), store, KeeperOptions::default())
}

fn generator() -> Generator<Small, ManualClock> {
    ids(3, &ManualClock::at(NOON))
}

fn ids(number: u64, clock: &ManualClock) -> Generator<Small, ManualClock> {
    Generator::builder(node(number)).build(clock.clone()).unwrap()
}

fn stored(store: &impl StateStore) -> Position<Small> {
    Keeper::inspect(&generator(), store, &KeeperOptions::default()).unwrap().unwrap()
}

fn at(ms: u64) -> Position<Small> {
    Position::at(Duration::from_millis(ms))
}

#[test]
fn idgen_p06_a_restart_starts_at_the_ceiling_and_tells_how_far_ahead_it_is() {
    let (clock, disk) = (ManualClock::at(NOON), Disk::default());
    let first = start(&clock, disk.clone()).unwrap();
    assert_eq!((first.started_at(), first.ahead()), (Position::ZERO, Duration::ZERO));
    let before = first.shared().try_next().unwrap();
    assert_eq!(before.position(), at(NOON));
    clock.back(5_000);
    let second = start(&clock, disk).unwrap();
    assert_eq!(second.started_at(), at(NOON + WINDOW_MS));
    assert_eq!(second.ahead(), Duration::from_millis(WINDOW_MS + 5_000));
    let after = second.shared().try_next().unwrap();
    assert_eq!(after.position(), at(NOON + WINDOW_MS), "by default, ids continue right away");
    assert!(after > before);
}

/// These figures are in the docs of the module `keeper`.
#[test]
fn idgen_p06_while_ids_are_far_ahead_the_ceiling_doubles_each_time() {
    let wall = |ms| wall::from_fn(move || Duration::from_millis(ms));
    let builder = || Generator::builder(NodeId::<Twitter>::new(7).unwrap());
    let noon = 1_767_268_800_000;
    let store = MemStateStore::new();
    let first = Keeper::start(builder().build(wall(noon)).unwrap(), store, KeeperOptions::default()).unwrap();
    let store = first.into_store();
    let mut keeper =
        Keeper::start(builder().build(wall(noon - 3_000)).unwrap(), store, KeeperOptions::default()).unwrap();
    assert_eq!(keeper.due_in(), Duration::from_secs(2) / 64, "31 ms");
    for burst in [8_000, 8_000, 16_000, 32_000] {
        let given = (0..).take_while(|_| keeper.shared().try_next().is_ok()).count();
        assert_eq!((given, keeper.shared().try_next()), (burst, Err(GeneratorError::Ceiling)));
        keeper.extend().unwrap();
    }
}

#[test]
fn idgen_p06_if_the_store_fails_ids_continue_up_to_the_old_ceiling() {
    let (clock, disk) = (ManualClock::at(NOON), Disk::default());
    let mut keeper = start(&clock, disk.clone()).unwrap();
    clock.advance(WINDOW_MS / 2);
    assert!(keeper.due_in().is_zero());
    for failure in [Failure::ErrorBefore, Failure::ErrorAfter] {
        disk.failures.plan(Some((0, failure)));
        assert!(matches!(keeper.extend(), Err(KeeperError::Store(_))));
        assert_eq!(keeper.shared().ceiling(), at(NOON + WINDOW_MS));
    }
    clock.set(NOON + WINDOW_MS - 1);
    assert!(keeper.shared().try_next().is_ok(), "below the old ceiling");
    clock.advance(1);
    assert_eq!(keeper.shared().try_next(), Err(GeneratorError::Ceiling));
    assert_eq!(keeper.extend(), Ok(at(NOON + 2 * WINDOW_MS)), "the store works again");
    assert_eq!(keeper.shared().try_next().unwrap().position(), at(NOON + WINDOW_MS));
}

#[test]
fn idgen_p06_there_is_one_write_per_half_window() {
    let (clock, disk) = (ManualClock::at(NOON), Disk::default());
    let mut keeper = start(&clock, disk).unwrap();
    let mut ceilings = vec![keeper.shared().ceiling()];
    for _ in 0..1_000 {
        clock.advance(10);
        keeper.shared().try_next().unwrap();
        ceilings.push(keeper.extend().unwrap());
    }
    ceilings.dedup();
    assert_eq!(ceilings.len(), 1 + 10, "the window is two seconds, so there is one write per second");
}

#[test]
fn idgen_p06_many_restarts_do_not_push_ids_into_the_future() {
    let (clock, disk) = (ManualClock::at(NOON), Disk::default());
    for _ in 0..1_000 {
        let keeper = start(&clock, disk.clone()).unwrap();
        keeper.shared().try_next().unwrap();
        assert!(keeper.ahead() <= Duration::from_millis(WINDOW_MS + 2), "{:?}", keeper.ahead());
        clock.advance(2);
    }
}

#[test]
fn idgen_p06_a_ceiling_in_the_far_future_is_an_error_that_can_be_overruled() {
    let (clock, mut store) = (ManualClock::at(NOON + 24 * HOUR_MS), MemStateStore::new());
    // Start once while the clock shows tomorrow.
    store = start(&clock, store).unwrap().into_store();
    clock.set(NOON);
    let ahead = Duration::from_millis(24 * HOUR_MS + WINDOW_MS);
    let most = Duration::from_secs(10);
    assert_eq!(start(&clock, store.clone()).unwrap_err(), KeeperError::Future { ahead, most });
    assert_eq!(stored(&store).time(), Duration::from_millis(NOON) + ahead);
    // Another node is not affected.
    let options = KeeperOptions::named("node-4");
    let other = Keeper::start(ids(4, &clock), store.clone(), options).unwrap();
    assert_eq!(other.shared().try_next().unwrap().position(), at(NOON));
    // If no id from tomorrow is left, the ceiling can be overruled.
    Keeper::overrule(&generator(), &mut store, &KeeperOptions::default(), at(NOON)).unwrap();
    assert_eq!(start(&clock, store).unwrap().shared().try_next().unwrap().position(), at(NOON));
}

#[test]
fn idgen_p06_a_clock_that_jumps_ahead_is_only_stored_on_request() {
    let (clock, disk) = (ManualClock::at(NOON), Disk::default());
    let most = Duration::from_millis(HOUR_MS);
    let options = KeeperOptions { max_jump: most, ..KeeperOptions::default() };
    let mut keeper = Keeper::start(ids(3, &clock), disk.clone(), options).unwrap();
    clock.set(NOON + 24 * HOUR_MS);
    let by = Duration::from_millis(24 * HOUR_MS - WINDOW_MS);
    assert_eq!(keeper.extend(), Err(KeeperError::Jumped { by, most }));
    assert_eq!(keeper.shared().try_next(), Err(GeneratorError::Ceiling), "there is no id from the future");
    assert_eq!(stored(&disk).as_u64(), at(NOON + WINDOW_MS).as_u64());
    clock.set(NOON + 1);
    assert!(keeper.shared().try_next().is_ok(), "the clock is right again");
    clock.set(NOON + 24 * HOUR_MS);
    assert_eq!(keeper.extend_over_jump(), Ok(at(NOON + 24 * HOUR_MS + WINDOW_MS)));
}

#[test]
fn idgen_p06_a_keeper_that_was_taken_over_ends_below_the_other_and_reports_it() {
    let (clock, disk) = (ManualClock::at(NOON), Disk::default());
    let mut first = start(&clock, disk.clone()).unwrap();
    let second = start(&clock, disk.clone()).unwrap();
    let of_second = second.shared().try_next().unwrap();
    assert!(of_second.position() >= first.shared().ceiling());
    assert!(first.shared().try_next().unwrap() < of_second, "it may continue up to its ceiling");
    clock.advance(WINDOW_MS);
    assert_eq!(first.extend(), Err(KeeperError::TakenOver { turn: 2, own: 1 }));
    assert_eq!(first.shared().try_next(), Err(GeneratorError::Ceiling));
    // A running keeper also notices that its ceiling was overruled.
    let mut second = second;
    Keeper::overrule(&generator(), &mut disk.clone(), &KeeperOptions::default(), at(NOON)).unwrap();
    assert_eq!(second.extend(), Err(KeeperError::TakenOver { turn: 3, own: 2 }));
}

#[test]
fn a_value_that_belongs_to_others_is_an_error_and_not_changed() {
    let clock = ManualClock::at(NOON);
    let mut store = start(&clock, Disk::default()).unwrap().into_store();
    let before = store.get("idgen").unwrap();
    let other = Keeper::start(ids(4, &clock), store.clone(), KeeperOptions::default());
    assert!(matches!(other, Err(KeeperError::OtherNode { stored: 3, node: 4 })));
    assert_eq!(store.get("idgen").unwrap(), before);
    store.set("idgen", b"1704110400000").unwrap();
    let damaged = start(&clock, store.clone()).unwrap_err();
    assert_eq!(damaged, KeeperError::Damaged);
    assert_eq!(&store.get("idgen").unwrap().unwrap()[..], b"1704110400000");
}

#[test]
fn windows_that_are_too_short_or_too_long_are_rejected() {
    let (least, most) = (Duration::from_millis(1), Duration::from_secs(10));
    let nano = Duration::from_nanos(1);
    for (window, is_good) in [(least - nano, false), (least, true), (most, true), (most + nano, false)] {
        let options = KeeperOptions { window, ..KeeperOptions::default() };
        let started = Keeper::start(generator(), MemStateStore::new(), options);
        match started {
            Ok(_) => assert!(is_good, "{window:?}"),
            Err(error) => assert_eq!((error, is_good), (KeeperError::Window { window, least, most }, false)),
        }
    }
}

#[test]
fn spare_nodes_also_start_at_the_ceiling() {
    let (clock, disk) = (ManualClock::at(NOON), Disk::default());
    let options = Options { backward: Backward::Spill, ..Options::default() };
    let builder = || Generator::builder(node(3)).options(options).spare(node(4), Position::ZERO);
    let kept = |clock: &ManualClock| {
        Keeper::start(builder().build(clock.clone()).unwrap(), disk.clone(), KeeperOptions::default())
            .unwrap()
    };
    let mut first = kept(&clock);
    first.shared().try_next().unwrap();
    clock.back(500);
    let spilled = first.shared().try_next().unwrap();
    assert_eq!((spilled.node(), spilled.position()), (node(4), at(NOON - 500)));
    first.extend().unwrap();
    clock.advance(500);
    let second = kept(&clock);
    for (_, mark) in second.shared().marks() {
        assert!(mark >= at(NOON + WINDOW_MS), "{mark:?}");
    }
}

#[test]
fn the_ceiling_of_a_lost_node_is_not_extended() {
    let (clock, disk) = (ManualClock::at(NOON), Disk::default());
    let lease = Held(Cell::new(true));
    let builder = Generator::builder(node(3)).ownership(&lease);
    let mut keeper =
        Keeper::start(builder.build(clock.clone()).unwrap(), disk.clone(), KeeperOptions::default()).unwrap();
    lease.0.set(false);
    let other = Generator::builder(node(4)).ownership(&lease);
    let options = KeeperOptions::named("node-4");
    let refused = Keeper::start(other.build(clock.clone()).unwrap(), disk.clone(), options);
    assert_eq!(refused.map(drop), Err(KeeperError::Source(GeneratorError::NotHeld)));
    assert_eq!(disk.get("node-4").unwrap(), None, "nothing was written");
    clock.advance(WINDOW_MS);
    assert_eq!(keeper.extend(), Err(KeeperError::Source(GeneratorError::NotHeld)));
    assert_eq!(stored(&disk).as_u64(), at(NOON + WINDOW_MS).as_u64());
}

#[test]
fn idgen_p06_a_clock_that_steps_back_during_a_call_does_not_lower_the_stored_ceiling() {
    let mut writes = 0;
    for steps_at in 0..6 {
        // One of the readings in `extend` is an hour too early.
        let (ms, left) = (Cell::new(NOON), Cell::new(u32::MAX));
        let wall = wall::from_fn(|| {
            left.set(left.get().wrapping_sub(1));
            Duration::from_millis(if left.get() == u32::MAX { ms.get() - HOUR_MS } else { ms.get() })
        });
        let disk = Disk::default();
        let builder = Generator::builder(node(3));
        let mut keeper =
            Keeper::start(builder.build(wall).unwrap(), disk.clone(), KeeperOptions::default()).unwrap();
        keeper.shared().try_next().unwrap();
        let before = keeper.shared().ceiling();
        ms.set(NOON + WINDOW_MS * 3 / 4);
        left.set(steps_at);
        keeper.extend().unwrap();
        let stored = stored(&disk).as_u64();
        assert!(stored >= before.as_u64(), "reading {steps_at} was an hour too early");
        writes += u32::from(stored > before.as_u64());
    }
    assert!(writes > 0, "later readings must not matter");
}

#[test]
fn if_the_start_succeeds_so_does_the_first_id() {
    for fast_ms in [0, 7_999, 8_000, 8_001, 3_000_000] {
        let (clock, disk) = (ManualClock::at(NOON + fast_ms), Disk::default());
        drop(start(&clock, disk.clone()).unwrap());
        clock.set(NOON);
        match start(&clock, disk) {
            Ok(keeper) => assert_eq!(keeper.shared().try_next().map(drop), Ok(()), "{fast_ms} ms"),
            Err(error) => assert!(fast_ms > 8_000 && matches!(error, KeeperError::Future { .. }), "{error}"),
        }
    }
}

#[test]
fn closing_stores_the_exact_position_unless_somebody_can_still_make_ids() {
    let (clock, disk) = (ManualClock::at(NOON), Disk::default());
    let keeper = start(&clock, disk.clone()).unwrap();
    let last = keeper.shared().reserve(2).unwrap().last().unwrap();
    assert_eq!(stored(&keeper.close().unwrap()), last.position().plus(1));

    let (replaced, keeper) = (start(&clock, disk.clone()).unwrap(), start(&clock, disk.clone()).unwrap());
    let ids = Arc::clone(keeper.shared());
    assert_eq!(replaced.close().err(), Some(KeeperError::TakenOver { turn: 3, own: 2 }));
    assert_eq!(keeper.close().err(), Some(KeeperError::InUse));
    assert_eq!(stored(&disk), ids.ceiling());
}

#[test]
fn a_durable_generator_goes_on_by_itself_and_says_when_it_cannot() {
    let time = Arc::new(ManualTime::default());
    time.set_wall(Duration::from_millis(NOON));
    let generator = Generator::builder(node(3)).build(Arc::clone(&time)).unwrap();
    let options = KeeperOptions { max_jump: Duration::from_secs(60), ..KeeperOptions::default() };
    let ids = Durable::start_with(generator, MemStateStore::new(), options).unwrap();
    for minutes in 1..3 {
        time.set_wall(Duration::from_millis(NOON + HOUR_MS));
        synod_kit::until(|| matches!(ids.last_error(), Some(KeeperError::Jumped { .. })));
        assert!(matches!(ids.try_next(), Err(GeneratorError::NotYet { .. })), "`next` would wait");
        time.set_wall(Duration::from_millis(NOON + minutes * 60_000));
        synod_kit::until(|| ids.try_next().is_ok() && ids.last_error().is_none());
    }
    assert_eq!(ids.close(), Ok(()));
}
