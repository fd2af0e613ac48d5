//! The persisted upper bound: crashes during every operation of the store, wall clocks that go back, slow disks, and
//! bounds far in the future.

use std::sync::Arc;
use std::time::Duration;

use synod_clock::hybrid::{
    Durable, HybridClock, HybridError, JumpPolicy, Keeper, KeeperError, KeeperOptions, Millis48, Options,
    Timestamp,
};
use synod_transport::store::{StateStore, StoreError};

use crate::disk::{Disk, Failure, Plan, every_plan};
use crate::hybrid::source::{HOUR, MILLI, NOW, SECOND, TestSource, boundless, clock, on_jump, stamp};

const CRASHES: [Failure; 2] = [Failure::CrashBefore, Failure::CrashAfter];
const WINDOW: u64 = 2 * SECOND;

type Kept = Keeper<HybridClock<TestSource>, Disk>;

pub(crate) fn start(
    source: &TestSource,
    disk: &Disk,
    options: Options,
) -> Result<Kept, KeeperError<HybridError>> {
    Keeper::start(clock(source, options), disk.clone(), KeeperOptions::default())
}

fn first_start(options: Options) -> (TestSource, Disk, Kept) {
    let (source, disk) = (TestSource::at(NOW), Disk::default());
    let keeper = start(&source, &disk, options).unwrap();
    (source, disk, keeper)
}

/// When a process stores its bound. Only `StoreFirst` is correct.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Order {
    StoreFirst,
    UseFirst,
    Never,
}

/// Runs a process until it crashes or has given 40 stamps, 100 ms apart.
fn run_process(source: &TestSource, disk: &Disk, order: Order, stamps: &mut Vec<Timestamp>) -> Option<()> {
    let disk = if order == Order::Never { &Disk::default() } else { disk };
    let mut keeper = start(source, disk, boundless()).ok()?;
    if order != Order::StoreFirst {
        // The clock uses a bound that is not on the disk.
        keeper.shared().raise_bound(Timestamp::MAX);
    }
    for _ in 0..40 {
        stamps.push(keeper.shared().now().unwrap());
        source.advance(100 * MILLI);
        if order == Order::StoreFirst && keeper.due_in().is_zero() {
            keeper.extend().ok()?;
        }
    }
    Some(())
}

/// Starts a process three times. The first two crash, and the wall clock is set after each. Returns whether all stamps
/// rise.
fn stamps_rise_over_restarts(crashes: [Plan; 2], set_by: i64, order: Order) -> bool {
    let (source, disk, mut stamps) = (TestSource::at(NOW), Disk::default(), Vec::new());
    for crash in crashes.into_iter().chain([None]) {
        disk.failures.plan(crash);
        run_process(&source, &disk, order, &mut stamps);
        source.set(source.wall_us().checked_add_signed(set_by).unwrap());
    }
    assert!(stamps.len() >= 40, "the last process must give all of its stamps");
    stamps.windows(2).all(|pair| pair[0] < pair[1])
}

const SETS: [i64; 5] = [0, 3, -3, 3600, -3600];

#[synod_slow::slow]
#[test]
fn clock_p22_stamps_rise_over_restarts_wherever_the_process_crashed() {
    let mut tried = 0;
    for first in every_plan(11, &CRASHES) {
        for second in every_plan(11, &CRASHES) {
            for set_by in SETS.map(|seconds| seconds * SECOND as i64) {
                assert!(
                    stamps_rise_over_restarts([first, second], set_by, Order::StoreFirst),
                    "{first:?}, {second:?}, wall clock set by {set_by}"
                );
                tried += 1;
            }
        }
    }
    assert_eq!(tried, 23 * 23 * 5);
}

#[test]
fn clock_p22_stamps_repeat_if_the_bound_is_missing_or_stored_late() {
    for order in [Order::Never, Order::UseFirst] {
        let regresses = |seconds: &i64| !stamps_rise_over_restarts([None; 2], seconds * SECOND as i64, order);
        assert!(SETS.iter().any(regresses), "{order:?} is not found");
    }
}

#[test]
fn clock_p22_a_slow_disk_causes_an_error_and_no_panic() {
    let (source, _, mut keeper) = first_start(Options::default());
    let clock = Arc::clone(keeper.shared());
    assert_eq!(keeper.started_at(), Timestamp::ZERO);
    assert_eq!(clock.bound(), stamp(NOW + WINDOW, 0));
    source.advance(WINDOW - 1);
    let last = clock.now().unwrap();
    assert_eq!(last, stamp(NOW + WINDOW - 1, 0));
    source.advance(1);
    assert_eq!(clock.now(), Err(HybridError::UpperBound));
    assert_eq!(clock.recv(stamp(NOW, 0)), Err(HybridError::UpperBound));
    assert_eq!(clock.observe(stamp(NOW + WINDOW, 0)), Err(HybridError::UpperBound));
    assert_eq!((clock.last(), clock.statistics().bound_reached), (last, 3));
    // The disk has finished.
    assert_eq!(keeper.extend(), Ok(stamp(NOW + 2 * WINDOW, 0)));
    assert_eq!(clock.now(), Ok(stamp(NOW + WINDOW, 0)));
}

#[test]
fn clock_p22_a_failed_write_leaves_the_old_bound() {
    let (source, disk, mut keeper) = first_start(Options::default());
    let bound = keeper.shared().bound();
    source.advance(WINDOW / 2);
    for crash in CRASHES {
        disk.failures.plan(Some((1, crash))); // the keeper reads once before it writes
        assert!(matches!(keeper.extend(), Err(KeeperError::Store(_))));
        assert_eq!(keeper.shared().bound(), bound);
    }
    assert!(keeper.shared().now().is_ok(), "the old bound is still valid");
    source.advance(WINDOW);
    assert_eq!(keeper.shared().now(), Err(HybridError::UpperBound));
}

#[test]
fn clock_p22_the_bound_is_written_once_per_half_window() {
    let (source, _, mut keeper) = first_start(Options::default());
    let mut bounds = vec![keeper.shared().bound()];
    for _ in 0..1000 {
        assert_eq!(keeper.due_in().is_zero(), keeper.due_in() < Duration::from_millis(10));
        source.advance(10 * MILLI);
        keeper.shared().now().unwrap();
        bounds.push(keeper.extend().unwrap());
    }
    bounds.dedup();
    assert_eq!(bounds.len(), 1 + 10, "once a second, because the window is 2 s");
}

#[test]
fn clock_p22_a_restarted_clock_starts_at_the_bound_and_says_how_long_to_wait() {
    let (source, disk) = (TestSource::at(NOW), Disk::default());
    let before = start(&source, &disk, Options::default()).unwrap().shared().now().unwrap();
    let keeper = start(&source, &disk, Options::default()).unwrap();
    let started = keeper.started_at();
    assert_eq!(started, stamp(NOW + WINDOW, 0));
    assert_eq!(keeper.shared().now(), Ok(started));
    assert!(started > before);
    // Other nodes would reject this stamp by default, so the restarted process may wait first.
    let mut waited = Duration::ZERO;
    while let Some(left) = keeper.shared().remaining(started) {
        source.advance(left.as_micros() as u64);
        waited += left;
    }
    assert_eq!(waited, Duration::from_micros(WINDOW + 1));
    assert_eq!(keeper.shared().lead(), Duration::ZERO);
}

/// Restarts a process this many times, `apart` microseconds apart. Each one gives a single stamp. Returns the largest
/// lead.
fn crash_loop(restarts: u64, apart: u64) -> Result<Duration, KeeperError<HybridError>> {
    let (source, disk, mut before, mut most) =
        (TestSource::at(NOW), Disk::default(), Timestamp::ZERO, Duration::ZERO);
    for _ in 0..restarts {
        let keeper = start(&source, &disk, Options::default())?;
        let stamp = keeper.shared().now().unwrap();
        assert!(stamp > before);
        before = stamp;
        most = most.max(keeper.shared().lead());
        source.advance(apart);
    }
    Ok(most)
}

#[synod_slow::slow]
#[test]
fn clock_p22_frequent_restarts_do_not_increase_the_lead() {
    for (restarts, apart) in [(100, WINDOW / 8 + 1), (2_000, 50 * MILLI), (20_000, 2 * MILLI)] {
        let most = crash_loop(restarts, apart).unwrap();
        assert!(most > Duration::from_micros(WINDOW - SECOND), "{apart} us apart: {most:?}");
        assert!(most < Duration::from_micros(WINDOW + 2 * MILLI), "{apart} us apart: {most:?}");
    }
    // The lead grows if restarts are less than a thousandth of a window apart. This ends with an error.
    let beyond = crash_loop(20_000, MILLI / 2);
    assert!(matches!(beyond, Err(KeeperError::Future { .. })), "{beyond:?}");
}

/// Runs a process whose clock is ahead of its wall clock for a second, with `per_ms` stamps a millisecond. Returns how
/// often the bound was written, and how many stamps were refused because of it.
fn writes_ahead(set_back: u64, per_ms: u64) -> (u64, u64) {
    let (source, disk, _) = first_start(Options::default());
    source.set(NOW - set_back);
    let mut keeper = start(&source, &disk, Options::default()).unwrap();
    let (mut writes, mut refused, mut due) = (0, 0, Duration::ZERO);
    for _ in 0..1_000 {
        if due.is_zero() {
            let before = keeper.shared().bound();
            writes += u64::from(keeper.extend().unwrap() > before);
            due = keeper.due_in();
            assert!(!due.is_zero(), "another write is due immediately");
        }
        refused +=
            (0..per_ms).filter(|_| keeper.shared().now() == Err(HybridError::UpperBound)).count() as u64;
        due = due.saturating_sub(Duration::from_millis(1));
        source.advance(MILLI);
    }
    (writes, refused)
}

#[synod_slow::slow]
#[test]
fn clock_p22_a_clock_ahead_of_its_wall_clock_rarely_writes() {
    for set_back in [0, SECOND, 5 * SECOND] {
        for per_ms in [0, 1, 100, 1_000] {
            let (writes, refused) = writes_ahead(set_back, per_ms);
            assert!(writes <= 4 && refused == 0, "{set_back}, {per_ms}: {writes} writes, {refused} refused");
        }
    }
}

#[test]
fn clock_p22_an_unusable_window_is_rejected() {
    let start = |window, max_lead| {
        let options = KeeperOptions { window, ..KeeperOptions::default() };
        let limits = Options { max_lead, ..Options::default() };
        Keeper::start(clock(&TestSource::at(NOW), limits), Disk::default(), options)
    };
    let (tick, lead) = (Duration::from_micros(1), Options::default().max_lead);
    for window in [Duration::ZERO, tick / 2, lead + tick, Duration::from_secs(60), Duration::MAX] {
        let refused = start(window, lead).unwrap_err();
        assert_eq!(refused, KeeperError::Window { window, least: tick, most: lead });
    }
    for window in [tick, lead] {
        let mut keeper = start(window, lead).unwrap();
        for _ in 0..100 {
            keeper.shared().now().unwrap();
            keeper.shared().source().advance(1);
            keeper.extend().unwrap();
        }
    }
    assert!(start(Duration::from_secs(60), Duration::from_secs(60)).is_ok());
}

#[test]
fn clock_p22_restarts_work_with_the_longest_window() {
    let (source, disk) = (TestSource::at(NOW), Disk::default());
    let options = KeeperOptions { window: Options::default().max_lead, ..KeeperOptions::default() };
    for _ in 0..50 {
        let keeper =
            Keeper::start(clock(&source, Options::default()), disk.clone(), options.clone()).unwrap();
        keeper.shared().now().unwrap();
        source.advance(50 * MILLI);
    }
}

/// The wall clock was far in the future for a moment. Unless the jump is refused, this gets into the stored bound.
fn after_a_bad_future(policy: JumpPolicy) -> (TestSource, Disk, Timestamp) {
    let (source, disk, mut keeper) = first_start(on_jump(policy));
    let good = keeper.shared().now().unwrap();
    source.set(NOW + 600_000 * HOUR);
    match policy {
        JumpPolicy::Refuse => {
            let refused = Err(KeeperError::Source(keeper.shared().now().unwrap_err()));
            assert_eq!(keeper.extend(), refused, "the bound must not follow");
        }
        _ => {
            keeper.extend().unwrap();
            keeper.shared().now().unwrap();
        }
    }
    source.set(NOW + SECOND);
    (source, disk, good)
}

#[test]
fn clock_p22_a_bound_far_in_the_future_is_reported_and_can_be_overruled() {
    let (source, mut disk, good) = after_a_bad_future(JumpPolicy::Count);
    for _ in 0..2 {
        let refused = start(&source, &disk, Options::default()).unwrap_err();
        assert!(matches!(refused, KeeperError::Future { ahead, .. } if ahead > Duration::from_secs(1 << 31)));
    }
    // One way out is to continue from there. The order of stamps is still correct, but their dates are not.
    let ahead = start(&source, &disk, boundless()).unwrap();
    assert!(ahead.shared().now().unwrap().physical() > NOW + 600_000 * HOUR);
    // The other way is to replace the bound by hand.
    Keeper::overrule(&**ahead.shared(), &mut disk, &KeeperOptions::default(), good.next().unwrap()).unwrap();
    let keeper = start(&source, &disk, Options::default()).unwrap();
    assert_eq!(keeper.shared().now(), Ok(stamp(NOW + SECOND, 0)));
}

#[test]
fn clock_p22_a_refused_jump_is_never_stored() {
    let (source, disk, good) = after_a_bad_future(JumpPolicy::Refuse);
    let keeper = start(&source, &disk, Options::default()).unwrap();
    assert!(keeper.shared().now().unwrap() > good);
    assert!(keeper.shared().lead() <= Duration::from_micros(WINDOW));
}

#[test]
fn clock_p34_a_clock_does_not_start_below_the_bound_if_the_wall_clock_is_not_set() {
    let (source, disk) = (TestSource::at(NOW), Disk::default());
    let before = start(&source, &disk, Options::default()).unwrap().shared().now().unwrap();
    source.set(0);
    assert!(matches!(start(&source, &disk, Options::default()), Err(KeeperError::Future { .. })));
    source.set(NOW - SECOND);
    assert!(start(&source, &disk, Options::default()).unwrap().shared().now().unwrap() > before);
}

#[test]
fn an_invalid_stored_bound_is_an_error() {
    let (source, mut disk) = (TestSource::at(NOW), Disk::default());
    disk.set("hybrid-clock", b"something else").unwrap();
    assert!(matches!(start(&source, &disk, Options::default()), Err(KeeperError::Damaged)));
    let name = KeeperOptions::named("no such/name");
    let misnamed = Keeper::start(clock(&source, Options::default()), disk, name);
    assert!(matches!(misnamed, Err(KeeperError::Store(StoreError::Misuse(_)))));
}

#[test]
fn a_stored_bound_can_only_be_read_with_its_own_resolution() {
    let (source, disk, _) = first_start(Options::default());
    let other = HybridClock::<_, Millis48>::with_options(source, Options::default());
    assert_eq!(Keeper::start(other, disk, KeeperOptions::default()).unwrap_err(), KeeperError::OtherFormat);
}

#[test]
fn peers_accept_a_clock_that_was_closed_and_started_again() {
    let (source, disk) = (TestSource::at(NOW), Disk::default());
    let peer = HybridClock::new(source.clone());
    let mut before = Timestamp::ZERO;
    for run in 0..4 {
        let clock = Durable::start(HybridClock::new(source.clone()), disk.clone()).unwrap();
        let first = clock.now().unwrap();
        assert!(first > before && peer.recv(first).is_ok(), "{first} after {before}");
        // What the clock has only observed counts, too.
        before = stamp(NOW + (run + 1) * MILLI, 7);
        clock.observe(before).unwrap();
        if run % 2 == 0 {
            clock.close().unwrap();
        }
    }
}

#[test]
fn after_a_crash_the_start_waits_until_peers_accept_the_clock() {
    let (mut disk, clock) = (Disk::default(), || HybridClock::new(synod_transport::time::System));
    let ceiling = stamp(clock().now().unwrap().physical() + 700 * MILLI, 0);
    Keeper::overrule(&clock(), &mut disk, &KeeperOptions::default(), ceiling).unwrap();
    let restarted = Durable::start(clock(), disk).unwrap();
    assert_eq!(restarted.last().next(), Some(ceiling));
    assert!(clock().recv(ceiling).is_ok());
}

#[test]
fn a_keeper_does_not_swallow_the_report_of_a_jump() {
    let (source, _, mut keeper) = first_start(on_jump(JumpPolicy::Report));
    source.set(NOW + HOUR);
    assert!(keeper.extend().is_err() && keeper.extend().is_err());
    assert!(matches!(keeper.shared().now(), Err(HybridError::Jumped { .. })));
    assert!(keeper.extend().is_ok() && keeper.shared().now().is_ok());
}
