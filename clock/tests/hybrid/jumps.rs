//! Wall clocks that jump, unreliable time sources, and waiting for the wall clock.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use synod_clock::hybrid::{
    Direction, HybridClock, HybridError, JumpPolicy, Millis48, Options, Timestamp, from_fn,
};
use synod_transport::rng::Rng;

use crate::hybrid::source::{HOUR, MILLI, NOW, SECOND, TestSource, boundless, clock, on_jump, setup, stamp};

const STEP: u64 = 250 * MILLI;

fn jumped(by: u64, direction: Direction) -> Result<Timestamp, HybridError> {
    Err(HybridError::Jumped { by: Duration::from_micros(by), direction })
}

/// What happens to the clocks between two stamps.
struct Case {
    what: &'static str,
    passes: u64,
    /// How far the wall clock is set after that, in microseconds.
    set_by: i64,
    jumps: Option<Direction>,
}

fn cases() -> Vec<Case> {
    let (step, hour) = (STEP as i64, HOUR as i64);
    let case = |what, passes, set_by, jumps| Case { what, passes, set_by, jumps };
    vec![
        case("a short time", MILLI, 0, None),
        case("a long time", HOUR, 0, None),
        case("a small step forward", 0, step, None),
        case("a larger step forward", 0, step + 1, Some(Direction::Forward)),
        case("a larger step forward after a long time", HOUR, step + 1, Some(Direction::Forward)),
        case("a suspended machine", 0, hour, Some(Direction::Forward)),
        case("a small step back", 0, -step, None),
        case("a larger step back", 0, -step - 1000, Some(Direction::Backward)),
        case("a step back by the time that has passed", HOUR, -hour, None),
    ]
}

#[test]
fn clock_p21_a_jump_is_reported_before_any_stamp_uses_the_new_time() {
    for Case { what, passes, set_by, jumps } in cases() {
        let (source, clock) = setup(on_jump(JumpPolicy::Report));
        let before = clock.now().unwrap();
        source.advance(passes);
        source.set(source.wall_us().checked_add_signed(set_by).unwrap());
        let first = clock.now();
        match jumps {
            Some(direction) => {
                assert_eq!(first, jumped(set_by.unsigned_abs(), direction), "{what}");
                assert_eq!(clock.last(), before, "{what}: the clock moved");
                assert!(clock.now().unwrap() > before, "{what}: it must be reported only once");
            }
            None => assert!(first.unwrap() > before, "{what}"),
        }
        let counted = clock.statistics();
        assert_eq!(counted.jumps_forward + counted.jumps_backward, u64::from(jumps.is_some()), "{what}");
    }
}

#[test]
fn clock_p21_a_jump_can_be_refused_until_it_is_accepted() {
    let (source, clock) = setup(on_jump(JumpPolicy::Refuse));
    let before = clock.now().unwrap();
    source.set(NOW + HOUR);
    for _ in 0..3 {
        assert_eq!(clock.now(), jumped(HOUR, Direction::Forward));
        assert_eq!(clock.recv(before), jumped(HOUR, Direction::Forward));
        let of_future = clock.observe(stamp(NOW + HOUR, 1)).map(|_| before);
        assert_eq!(of_future, jumped(HOUR, Direction::Forward));
    }
    assert_eq!(clock.last(), before);
    // If the wall clock comes back by itself, the clock continues.
    source.set(NOW + 1);
    assert_eq!(clock.now(), Ok(stamp(NOW + 1, 0)));
    // It also continues if the jump is accepted.
    source.set(NOW + HOUR);
    assert_eq!(clock.now(), jumped(HOUR - 1 + 1, Direction::Forward));
    clock.accept_jump();
    assert_eq!(clock.now(), Ok(stamp(NOW + HOUR, 0)));
    assert_eq!(clock.statistics().jumps_forward, 1);
}

#[test]
fn clock_p21_a_jump_can_be_counted_or_ignored() {
    for (policy, counted) in [(JumpPolicy::Count, 1), (JumpPolicy::Ignore, 0)] {
        let (source, clock) = setup(on_jump(policy));
        clock.now().unwrap();
        source.set(NOW + HOUR);
        assert_eq!(clock.now(), Ok(stamp(NOW + HOUR, 0)));
        assert_eq!(clock.statistics().jumps_forward, counted);
    }
}

#[test]
fn clock_p21_frequent_checks_see_no_false_jumps_and_hide_no_real_ones() {
    for source in [TestSource::at(NOW), TestSource::without_monotonic(NOW)] {
        let clock = clock(&source, on_jump(JumpPolicy::Report));
        for _ in 0..1000 {
            source.advance(STEP / 2);
            clock.now().unwrap();
        }
        source.set(source.wall_us() + STEP + 1);
        assert_eq!(clock.now(), jumped(STEP + 1, Direction::Forward));
    }
}

#[test]
fn clock_p21_without_a_monotonic_clock_a_long_pause_is_a_jump() {
    let source = TestSource::without_monotonic(NOW);
    let clock = clock(&source, on_jump(JumpPolicy::Report));
    source.advance(HOUR);
    assert_eq!(clock.now(), jumped(HOUR, Direction::Forward));
    assert!(clock.now().is_ok());
}

#[test]
fn clock_p21_being_ahead_because_of_remote_stamps_is_no_jump() {
    let (source, clock) = setup(on_jump(JumpPolicy::Report));
    for round in 1..100 {
        source.advance(MILLI);
        let remote = stamp(NOW + round * MILLI + 400 * MILLI, 0);
        assert!(clock.recv(remote).unwrap() > remote);
    }
    assert_eq!(clock.statistics().jumps_backward, 0);
}

#[test]
fn clock_p21_the_limit_for_steps_back_is_exact() {
    for (by, expected) in [(STEP, None), (STEP + 1, Some(jumped(STEP + 1, Direction::Backward)))] {
        let (source, clock) = setup(on_jump(JumpPolicy::Report));
        // The clock is ahead of its wall clock already, so both steps cause a check.
        let ahead = clock.recv(stamp(NOW + MILLI, 0)).unwrap();
        source.set(NOW - by);
        assert_eq!(clock.now(), expected.unwrap_or(Ok(ahead.next().unwrap())));
    }
}

#[test]
fn clock_p21_the_direction_of_very_long_jumps_is_correct() {
    const YEARS_300: u64 = 300 * 365 * 24 * 3_600 * 1_000_000_000;
    let (forward, backward) = (Direction::Forward, Direction::Backward);
    for (from, to, direction) in [
        (0, u64::MAX, forward),
        (0, (1 << 63) + 1_000, forward),
        (NOW * 1_000, u64::MAX, forward),
        (1, YEARS_300, forward),
        (u64::MAX, 0, backward),
        (u64::MAX, NOW * 1_000, backward),
        (YEARS_300, 1, backward),
    ] {
        let wall = AtomicU64::new(from);
        let source = from_fn(|| Duration::from_nanos(wall.load(Ordering::Relaxed)));
        let clock = HybridClock::<_, Millis48>::with_options(source, on_jump(JumpPolicy::Refuse));
        let before = clock.now().unwrap();
        wall.store(to, Ordering::Relaxed);
        for _ in 0..2 {
            let Err(HybridError::Jumped { by, direction: seen }) = clock.now() else {
                panic!("{from} to {to}: no jump was reported")
            };
            assert_eq!(seen, direction, "{from} to {to}");
            // The clock stores the shift with a precision of two nanoseconds.
            assert!(
                by.abs_diff(Duration::from_nanos(from.abs_diff(to))) <= Duration::from_nanos(1),
                "{by:?}"
            );
        }
        assert_eq!(clock.last(), before);
        clock.accept_jump();
        let counted = clock.statistics();
        let expected = if direction == forward { (1, 0) } else { (0, 1) };
        assert_eq!((counted.jumps_forward, counted.jumps_backward), expected);
    }
}

#[test]
fn clock_p21_a_thread_suspended_between_two_readings_sees_no_jump() {
    let (source, clock) = setup(on_jump(JumpPolicy::Report));
    for round in 1..5 {
        source.advance(STEP);
        let stamp = clock.now().unwrap();
        // The thread is suspended during the next check.
        source.advance(STEP);
        source.pause.store(HOUR, Ordering::Relaxed);
        clock.accept_jump();
        assert!(clock.now().unwrap() > stamp, "round {round}");
        assert_eq!(source.pause.load(Ordering::Relaxed), 0);
    }
    let counted = clock.statistics();
    assert_eq!((counted.jumps_forward, counted.jumps_backward), (0, 0));
}

const SKEW: u64 = 1_600 * MILLI;

#[synod_slow::slow]
#[test]
fn clock_p27_stamps_rise_although_two_cores_disagree() {
    let (truth_us, readings) = (AtomicU64::new(NOW), AtomicU64::new(0));
    // A raw processor counter. It runs 85 ppm fast, and about half of the readings come from a core that is behind.
    let source = from_fn(|| {
        let truth = truth_us.load(Ordering::Relaxed);
        let other = Rng::new(readings.fetch_add(1, Ordering::Relaxed)).below(2);
        Duration::from_micros(truth + (truth - NOW) * 85 / SECOND - other * SKEW)
    });
    let clock = HybridClock::<_>::with_options(source, Options::default());
    let (mut rng, mut last, mut truth) = (Rng::new(27), Timestamp::ZERO, NOW);
    for _ in 0..100_000 {
        truth += rng.below(2 * MILLI);
        truth_us.store(truth, Ordering::Relaxed);
        let stamp = clock.now().unwrap();
        assert!(stamp > last);
        last = stamp;
        // The stamp is between the readings of the two cores.
        let drift = (truth - NOW) * 85 / SECOND;
        assert!((truth + drift - SKEW..=truth + drift + 1).contains(&stamp.physical()));
    }
    assert!(truth > NOW + 50 * SECOND);
    assert!(clock.statistics().jumps_backward > 100, "the disagreement is missing in the statistics");
}

/// Waits like a caller would: sleeps as long as it is told, and asks again. `set_at` sets the wall clock in between.
/// Returns the number of sleeps and their total length.
fn wait(clock: &HybridClock<TestSource>, stamp: Timestamp, set_at: &[(u64, i64)]) -> (u64, u64) {
    let (mut polls, mut waited) = (0, 0);
    while let Some(left) = clock.remaining(stamp) {
        assert!(!left.is_zero() && left <= Duration::from_secs(1));
        polls += 1;
        let before = waited;
        waited += left.as_micros() as u64;
        clock.source().advance(left.as_micros() as u64);
        for (_, by) in set_at.iter().filter(|(at, _)| (before..waited).contains(at)) {
            clock.source().set(clock.source().wall_us().checked_add_signed(*by).unwrap());
        }
        assert!(polls < 10_000, "this is a busy loop");
    }
    (polls, waited)
}

#[test]
fn clock_p23_waiting_for_the_wall_clock_is_no_busy_loop_and_survives_steps() {
    let (_, clock) = setup(boundless());
    let past = clock.now().unwrap();
    assert_eq!(wait(&clock, past, &[]), (1, 1), "waits until the tick has passed");
    assert_eq!(clock.remaining(past), None);
    assert_eq!(clock.remaining(Timestamp::ZERO), None, "a stamp long ago needs no wait");
    let due = |wait: u64| stamp(clock.source().wall_us() + wait, 0);
    assert_eq!(wait(&clock, due(300), &[]), (1, 301));
    assert_eq!(wait(&clock, due(10 * SECOND), &[]), (11, 10 * SECOND + 1));
    // The clock is set forward by an hour after 3.5 s. The wait ends at the next check, not an hour late.
    assert_eq!(wait(&clock, due(HOUR), &[(3_500_000, HOUR as i64)]), (4, 4 * SECOND));
    // The clock is set back by 5 s. The wait takes that much longer, because the wall clock must pass the stamp.
    assert_eq!(wait(&clock, due(10 * SECOND), &[(500_000, -5 * SECOND as i64)]), (16, 15 * SECOND + 1));
    assert_eq!(clock.remaining(Timestamp::MAX), Some(Duration::from_secs(1)));
}

#[test]
fn only_steps_longer_than_the_limit_are_jumps() {
    for (wall, expected) in
        [(NOW + STEP, (0, 0)), (NOW + STEP + 1, (1, 0)), (NOW - STEP, (0, 0)), (NOW - STEP - 1, (0, 1))]
    {
        let (source, clock) = setup(Options::default());
        clock.now().unwrap();
        source.set(wall);
        clock.now().unwrap();
        clock.accept_jump(); // forces a check, which `now` skips for short steps back
        let counted = clock.statistics();
        assert_eq!((counted.jumps_forward, counted.jumps_backward), expected, "{wall}");
    }
}
