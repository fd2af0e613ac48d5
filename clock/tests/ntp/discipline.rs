//! How offsets are turned into a clock: slewed, stepped, doubted or refused.

use std::time::Duration;

use proptest::prelude::*;
use synod_clock::UnixTime;
use synod_clock::ntp::{Correction, Discipline, DisciplineOptions, Outcome};

use super::rules::correction::{MILLISECOND, SECOND, START, local, right, tell};

#[test]
fn the_published_thresholds_are_the_defaults() {
    let vectors: serde_json::Value = serde_json::from_str(include_str!("../vectors/ntp.json")).unwrap();
    let published = |name: &str| vectors["ntpd"][name].as_f64().unwrap();
    let options = DisciplineOptions::default();
    let seconds =
        [options.step_threshold, options.stepout, options.panic_threshold].map(|it| it.as_secs_f64());
    assert_eq!(seconds, [published("step_s"), published("stepout_s"), published("panic_s")]);
    let ppm = [Discipline::MAXIMUM_SLEW_PPB, options.drift_bound_ppb].map(|it| format!("{}", it / 1000));
    assert_eq!(ppm, ["max_slew_ppm", "dispersion_rate_ppm"].map(|it| format!("{}", published(it))));
}

#[test]
fn clock_p29_the_first_offset_is_stepped_at_once_unless_it_is_over_1000_s() {
    let mut clock = Discipline::new(DisciplineOptions::default(), 0, START);
    assert_eq!(clock.interval(0), None);
    assert_eq!(tell(&mut clock, SECOND, 999 * SECOND), Outcome::Stepped { offset_ns: 999 * SECOND });
    let mut clock = Discipline::new(DisciplineOptions::default(), 0, START);
    assert_eq!(tell(&mut clock, SECOND, 1001 * SECOND), Outcome::Panicked { offset_ns: 1001 * SECOND });
    let options = DisciplineOptions { first_may_be_any: true, ..DisciplineOptions::default() };
    let mut clock = Discipline::new(options, 0, UnixTime::EPOCH);
    let years = START.nanos_since(UnixTime::EPOCH);
    assert_eq!(tell(&mut clock, SECOND, years), Outcome::Stepped { offset_ns: years });
    // Only the first offset may be of any size.
    assert_eq!(
        tell(&mut clock, 2 * SECOND, years - 1001 * SECOND),
        Outcome::Panicked { offset_ns: -1001 * SECOND }
    );
}

#[test]
fn a_smaller_error_of_the_same_measurement_narrows_only_the_interval() {
    let mut clock = right();
    let now = local(64 * SECOND);
    let wide = Correction { at: clock.free(now), offset_ns: 10 * MILLISECOND, error_ns: 100 * MILLISECOND };
    clock.correct(wide, now);
    let (reading, later) = (clock.reading(now), local(65 * SECOND));
    let narrow = Correction { offset_ns: 11 * MILLISECOND, error_ns: MILLISECOND, ..wide };
    assert_eq!(clock.correct(narrow, now), Outcome::Old);
    assert_eq!(clock.reading(now), reading);
    let told = clock.interval(now).unwrap();
    assert_eq!(told.width(), Duration::from_millis(2));
    assert!(told.contains(START.shifted(64 * SECOND + 11 * MILLISECOND)));
    // A larger error or an older measurement changes nothing.
    clock.correct(wide, later);
    clock.correct(Correction { at: wide.at.shifted(-1), error_ns: 0, ..wide }, later);
    assert_eq!(clock.interval(now), Some(told));
}

#[test]
fn an_outlier_that_disappears_changes_nothing() {
    let mut clock = right();
    assert_eq!(tell(&mut clock, 64 * SECOND, SECOND), Outcome::Doubted { offset_ns: SECOND });
    assert_eq!(tell(&mut clock, 128 * SECOND, 0), Outcome::Slewing { offset_ns: 0 });
    assert!(!clock.doubts());
    // The stepout starts again.
    assert_eq!(tell(&mut clock, 192 * SECOND, SECOND), Outcome::Doubted { offset_ns: SECOND });
    assert_eq!(tell(&mut clock, 1000 * SECOND, SECOND), Outcome::Doubted { offset_ns: SECOND });
    assert_eq!(tell(&mut clock, 1028 * SECOND, SECOND), Outcome::Stepped { offset_ns: SECOND });
}

#[test]
fn the_offset_after_a_long_silence_teaches_a_64th_of_the_apparent_frequency() {
    let mut clock = right();
    tell(&mut clock, 100_000 * SECOND, 100 * MILLISECOND);
    // 100 ms in 100 000 s are 1000 ppb. The time constant is four times as long, and two of them are squared.
    assert_eq!(clock.frequency_ppb(), 1000 / 64);
    // The offset itself is slewed away in the configured time.
    assert_eq!(
        clock.reading(local(100_300 * SECOND)),
        START.shifted(100_300 * SECOND + 100 * MILLISECOND + 300 * 15)
    );
    // Learning speeds up again in fewer than 100 answers, one every 64 s.
    let learned = (1..100).any(|polls| {
        let before = clock.frequency_ppb();
        tell(&mut clock, (100_000 + polls * 64) * SECOND, 100 * MILLISECOND + polls * MILLISECOND);
        clock.frequency_ppb() - before > 10
    });
    assert!(learned);
}

#[test]
fn the_offset_left_over_from_a_long_interval_teaches_no_wrong_frequency() {
    let (mut clock, slow_ppb) = (right(), 10_000);
    for polls in 0..400 {
        let seconds = 8192 + polls * 64;
        tell(&mut clock, seconds * SECOND, seconds * slow_ppb);
        assert!((0..12_000).contains(&clock.frequency_ppb()), "{} after {polls}", clock.frequency_ppb());
    }
    assert!((clock.frequency_ppb() - slow_ppb).abs() < 500, "{}", clock.frequency_ppb());
}

#[test]
fn the_interval_covers_both_the_counters_rate_and_the_learned_one() {
    // The oscillator is worse than the stated 15 ppm, but its frequency was learned.
    for slow_ppb in [80_000, -80_000] {
        let mut clock = Discipline::new(DisciplineOptions::default(), 0, START);
        for polls in 0..400 {
            tell(&mut clock, polls * 64 * SECOND, polls * 64 * slow_ppb);
        }
        let (last, now) = (399 * 64, 399 * 64 + 3600);
        let interval = clock.interval(local(now * SECOND)).unwrap();
        assert!(interval.contains(clock.reading(local(now * SECOND))));
        assert!(interval.contains(START.shifted(now * SECOND + now * slow_ppb)));
        assert!(interval.contains(START.shifted(now * SECOND + last * slow_ppb)));
        // The width is 2 ms from the start, plus 80 ppm, plus 15 ppm in both directions.
        let width_ns = i64::try_from(interval.width().as_nanos()).unwrap();
        assert!((width_ns - 2 * MILLISECOND - 3600 * 110_000).abs() < MILLISECOND, "{width_ns}");
    }
}

#[test]
fn a_measurement_reported_late_is_extrapolated() {
    let mut clock = Discipline::new(DisciplineOptions::default(), 0, START);
    let slow_ppb = 20_000;
    let ahead = |seconds: i64| seconds * slow_ppb;
    for polls in 0..400 {
        tell(&mut clock, polls * 64 * SECOND, ahead(polls * 64));
    }
    assert!((clock.frequency_ppb() - slow_ppb).abs() < 100);
    let (measured, now) = (400 * 64, 406 * 64);
    let at = clock.free(local(measured * SECOND));
    let late = Correction { at, offset_ns: ahead(measured), error_ns: MILLISECOND };
    let Outcome::Slewing { offset_ns } = clock.correct(late, local(now * SECOND)) else { panic!("no slew") };
    // Without extrapolation this would be the 7.7 ms that the counter has lost in the meantime.
    assert!(offset_ns.abs() < 100_000, "{offset_ns}");
}

#[test]
fn the_first_outlier_after_a_long_silence_is_also_doubted() {
    let mut clock = right();
    assert_eq!(tell(&mut clock, 5000 * SECOND, SECOND), Outcome::Doubted { offset_ns: SECOND });
    assert_eq!(tell(&mut clock, 5064 * SECOND, SECOND), Outcome::Stepped { offset_ns: SECOND });
}

#[test]
fn the_frequency_is_learned_until_offsets_disappear() {
    for rate_ppb in [-80_000_i64, 37_000, 400_000] {
        let mut clock = Discipline::new(DisciplineOptions::default(), 0, START);
        let mut offsets = Vec::new();
        for polls in 0..200 {
            let true_ns = polls * 64 * SECOND;
            let counter = true_ns + true_ns / SECOND * rate_ppb;
            let ahead = START.shifted(true_ns).nanos_since(clock.free(local(counter)));
            let Outcome::Slewing { offset_ns } = tell(&mut clock, counter, ahead) else { panic!("no slew") };
            offsets.push(offset_ns.abs());
        }
        let learned = clock.frequency_ppb() + rate_ppb;
        assert!(learned.abs() <= 1000, "{rate_ppb}: off by {learned} ppb");
        assert!(offsets.iter().max().unwrap() < &(128 * MILLISECOND));
        assert!(offsets.last().unwrap() < &20_000, "{rate_ppb}: {offsets:?}");
    }
}

proptest! {
    /// The servers' claims are true, however imprecise. The counter drifts by at most 15 ppm in changing directions.
    #[test]
    fn clock_p28_the_interval_contains_true_time_whatever_honest_answers_teach(
        answers in proptest::collection::vec(
            (1_i64..5000, -15_000_i64..=15_000, -1000_i64..=1000, 0_i64..300, 0_i64..=1000), 1..60,
        ),
        constant_s in 1_u64..5000,
    ) {
        let options = DisciplineOptions { time_constant: Duration::from_secs(constant_s), ..DisciplineOptions::default() };
        let mut clock = Discipline::new(options, 0, START);
        // The counter, and how far true time is ahead of it.
        let (mut now, mut ahead) = (0, 0);
        for (wait_s, slow_ppb, wrong_permille, error_ms, late_permille) in answers {
            let (mut at_now, mut at_ahead) = (now, ahead);
            for permille in [1, 250, 500, 999, 1000, late_permille] {
                let (local_ns, more) = (now + wait_s * MILLISECOND * permille, wait_s * permille * slow_ppb / 1000);
                if permille == late_permille {
                    (at_now, at_ahead) = (local_ns, ahead + more);
                }
                if let Some(interval) = clock.interval(local(local_ns)) {
                    let truth = START.shifted(local_ns + ahead + more);
                    prop_assert!(interval.contains(truth), "{interval:?} does not contain {truth:?}");
                }
            }
            now += wait_s * SECOND;
            ahead += wait_s * slow_ppb;
            let error_ns = error_ms * MILLISECOND;
            let offset_ns = at_ahead + error_ns / 1000 * wrong_permille;
            let at = clock.free(local(at_now));
            clock.correct(Correction { at, offset_ns, error_ns }, local(now));
            let truth = START.shifted(now + ahead);
            prop_assert!(clock.interval(local(now)).unwrap().contains(truth));
        }
    }

    /// Whatever the servers claim, the reading stays within 500 ppm of the counter's rate except in steps, the monotone
    /// reading never goes back, and the interval contains the last accepted claim.
    #[synod_slow::slow]
    #[test]
    fn rate_and_order_are_bounded_for_any_corrections(
        moves in proptest::collection::vec((1_i64..2000, -400_i64..400, 0_i64..50), 1..60),
        constant_s in 1_u64..1000,
    ) {
        let options = DisciplineOptions {
            time_constant: Duration::from_secs(constant_s),
            stepout: Duration::from_secs(300),
            ..DisciplineOptions::default()
        };
        let mut clock = Discipline::new(options, 0, START);
        let (mut now, mut held) = (0_i64, UnixTime::MIN);
        for (wait_s, ahead_ms, error_ms) in moves {
            let (before, from) = (clock.reading(local(now)), now);
            let fractions = [1, 2, SECOND / 3, wait_s * SECOND / 2, wait_s * SECOND];
            let mut previous = before;
            for elapsed in fractions {
                let reading = clock.reading(local(from + elapsed));
                prop_assert!(reading >= previous);
                let gained = reading.nanos_since(before) - elapsed;
                let most = i64::try_from(i128::from(elapsed) * i128::from(Discipline::MAXIMUM_SLEW_PPB) / 1_000_000_000).unwrap() + 1;
                prop_assert!(gained.abs() <= most, "{gained} in {elapsed}");
                previous = reading;
                let monotone = clock.monotone(local(from + elapsed));
                prop_assert!(monotone >= held && monotone >= reading);
                held = monotone;
            }
            now += wait_s * SECOND;
            let (free, reading) = (clock.free(local(now)), clock.reading(local(now)));
            let offset_ns = reading.nanos_since(free) + ahead_ms * MILLISECOND;
            let correction = Correction { at: free, offset_ns, error_ns: error_ms * MILLISECOND };
            let outcome = clock.correct(correction, local(now));
            let after = clock.reading(local(now));
            match outcome {
                Outcome::Stepped { offset_ns } => {
                    prop_assert_eq!(after, reading.shifted(offset_ns));
                    prop_assert!(ahead_ms.abs() > 128);
                }
                Outcome::Slewing { .. } => prop_assert!(ahead_ms.abs() <= 128 && after == reading),
                _ => prop_assert!(ahead_ms.abs() > 128 && after == reading),
            }
            if !matches!(outcome, Outcome::Doubted { .. }) {
                prop_assert!(clock.interval(local(now)).unwrap().contains(free.shifted(offset_ns)));
            }
        }
    }
}
