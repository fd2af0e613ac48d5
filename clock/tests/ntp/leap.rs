//! A client of three servers around a leap second.

use std::time::Duration;

use synod_clock::UnixTime;
use synod_clock::ntp::{Client, ClientOptions, Leap, Packet, PollOptions};
use synod_transport::rng::Rng;

use super::rules::correction::{MILLISECOND, SECOND};

/// 2017-01-01, which followed a leap second.
const MIDNIGHT: UnixTime = UnixTime::from_secs(1_483_228_800);
const HOUR: i64 = 3600 * SECOND;
const DAY: i64 = 24 * HOUR;

/// What a server says, given the true time and the true announcement. `None` if it doesn't answer.
type Server<'a> = &'a dyn Fn(UnixTime, Leap) -> Option<(UnixTime, Leap)>;

const HONEST: Server<'_> = &|time, leap| Some((time, leap));

struct Run {
    rng: Rng,
    leap: Leap,
    /// Elapsed time since midnight, which includes the leap second.
    now_ns: i64,
    start_ns: i64,
    drift_ppb: i64,
    client: Client,
}

impl Run {
    fn new(seed: u64, leap: Leap, before_ns: i64, poll_s: u64) -> Self {
        let mut rng = Rng::new(seed);
        let start_ns = -before_ns - below(&mut rng, 64 * SECOND);
        let poll = PollOptions { interval: Duration::from_secs(poll_s), ..PollOptions::default() };
        let options = ClientOptions { poll, ..ClientOptions::default() };
        let client = Client::new(options, 3, 0, MIDNIGHT.shifted(start_ns + 20 * SECOND));
        let drift_ppb = below(&mut rng, 20_000) - 10_000;
        Self { rng, leap, now_ns: start_ns, start_ns, drift_ppb, client }
    }

    fn local(&self) -> u64 {
        let elapsed_ns = self.now_ns - self.start_ns;
        u64::try_from(elapsed_ns + elapsed_ns / 1000 * self.drift_ppb / 1_000_000).unwrap()
    }

    /// Unix time, which repeats or skips the last second of the day, and what honest servers announce.
    fn truth(&self) -> (UnixTime, Leap) {
        let (step_ns, announced) = match self.leap {
            Leap::Add if self.now_ns >= 0 => (-SECOND, self.now_ns < SECOND),
            Leap::Remove if self.now_ns >= -SECOND => (SECOND, false),
            _ => (0, true),
        };
        (MIDNIGHT.shifted(self.now_ns + step_ns), if announced { self.leap } else { Leap::None })
    }

    /// Checks the interval all along, and returns its largest width.
    fn until(&mut self, end_ns: i64, servers: [Server<'_>; 3]) -> Duration {
        let mut widest = Duration::ZERO;
        while self.now_ns < end_ns {
            let is_near = self.now_ns.abs() < 30 * SECOND;
            self.now_ns += if is_near { 100 * MILLISECOND } else { 4 * SECOND };
            while let Some((server, question)) = self.client.question(self.local(), self.rng.next_u64()) {
                self.now_ns += below(&mut self.rng, 20 * MILLISECOND);
                let (time, leap) = self.truth();
                self.now_ns += below(&mut self.rng, 20 * MILLISECOND);
                let Some((time, leap)) = servers[server](time, leap) else { continue };
                let answer = Packet { leap, ..super::answer(&question, time) }.encode();
                self.client.answer(server, &answer, self.local()).unwrap();
            }
            if let Some(interval) = self.client.interval(self.local()) {
                let (truth, _) = self.truth();
                assert!(interval.contains(truth), "{:?}: {interval:?} misses {truth:?}", self.leap);
                widest = widest.max(interval.width());
            }
        }
        widest
    }

    fn assert_settled(&self) {
        let width = self.client.interval(self.local()).unwrap().width();
        let error_ns = self.client.reading(self.local()).nanos_since(self.truth().0);
        assert!(width < NARROW && error_ns.abs() < 50 * MILLISECOND, "{width:?}, {error_ns} ns");
    }
}

const NARROW: Duration = Duration::from_millis(150);

fn below(rng: &mut Rng, end: i64) -> i64 {
    i64::try_from(rng.below(end.unsigned_abs())).unwrap()
}

fn both_signs() -> impl Iterator<Item = (u64, Leap)> {
    (0..8).flat_map(|seed| [(seed, Leap::Add), (seed, Leap::Remove)])
}

#[test]
fn clock_p28_the_interval_contains_true_time_around_a_leap_second() {
    for (seed, leap) in both_signs() {
        let mut run = Run::new(seed, leap, HOUR, 64);
        run.until(-HOUR / 2, [HONEST; 3]);
        assert!(run.until(-10 * SECOND, [HONEST; 3]) < NARROW, "an announcement alone costs nothing");
        assert!(run.until(HOUR, [HONEST; 3]) < Duration::from_secs(5));
        run.assert_settled();
    }
}

#[synod_slow::slow]
#[test]
fn clock_p28_a_client_may_start_just_before_a_leap_second_or_poll_at_any_rate() {
    for (seed, leap) in both_signs() {
        Run::new(seed, leap, 0, 1).until(60 * SECOND, [HONEST; 3]);
        Run::new(seed, leap, 0, 64).until(HOUR / 2, [HONEST; 3]);
        Run::new(seed, leap, 2 * HOUR, 1024).until(4 * HOUR, [HONEST; 3]);
    }
}

#[synod_slow::slow]
#[test]
fn clock_p28_a_leap_second_is_covered_although_one_server_is_wrong_about_it() {
    for (seed, leap) in both_signs() {
        let step_ns = if leap == Leap::Add { SECOND } else { -SECOND };
        let misses: Server<'_> =
            &|time, told| Some((if told == leap { time } else { time.shifted(step_ns) }, Leap::None));
        let keeps_announcing: Server<'_> = &|time, _| Some((time, leap));
        for wrong in [misses, keeps_announcing] {
            let mut run = Run::new(seed, leap, HOUR / 2, 64);
            run.until(HOUR, [wrong, HONEST, HONEST]);
            run.assert_settled();
        }
    }
}

#[synod_slow::slow]
#[test]
fn clock_p28_a_leap_second_is_covered_while_no_server_answers() {
    for leap in [Leap::Add, Leap::Remove] {
        // The second one is announced days ahead, as RFC 5905 allows.
        for silent_ns in [HOUR, DAY + HOUR] {
            let mut run = Run::new(1, leap, silent_ns + HOUR, 64);
            run.drift_ppb = if leap == Leap::Add { 14_000 } else { -14_000 };
            run.until(-silent_ns, [HONEST; 3]);
            run.until(HOUR, [&|_, _| None; 3]);
            run.until(3 * HOUR, [HONEST; 3]);
            run.assert_settled();
        }
    }
}

#[test]
fn clock_p29_a_false_announcement_does_not_move_the_clock() {
    let announces: Server<'_> = &|time, _| Some((time, Leap::Add));
    let mut run = Run::new(1, Leap::None, HOUR, 64);
    run.until(-HOUR / 2, [announces; 3]);
    while run.now_ns < HOUR / 2 {
        run.until(run.now_ns + 10 * SECOND, [announces; 3]);
        assert!(run.client.reading(run.local()).nanos_since(run.truth().0).abs() < 50 * MILLISECOND);
    }
    run.assert_settled();
}

#[test]
fn clock_p29_a_server_with_a_false_midnight_does_not_widen_the_interval() {
    let mut run = Run::new(1, Leap::None, 3 * HOUR, 64);
    run.until(-2 * HOUR, [HONEST; 3]);
    let stuck: Server<'_> = &|_, _| Some((MIDNIGHT.shifted(-SECOND), Leap::Add));
    assert!(run.until(-HOUR, [stuck, HONEST, HONEST]) < NARROW);
}
