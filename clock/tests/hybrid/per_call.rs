//! Clocks that are created for each call. They share the state of their process, so each test has its own resolution.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex};
use std::time::Duration;

use synod_clock::hybrid::{
    HybridClock, Millis48, Observed, Options, Resolution, TimeSource, Timestamp, from_fn,
};
use synod_transport::time::{Coarse, Instant, System};

use crate::shared::in_threads;

#[track_caller]
fn assert_no_ties<L: Resolution>(stamps: impl Fn() -> [Timestamp<L>; 2] + Sync) {
    let made = in_threads(4, || Vec::from_iter((0..1000).flat_map(|_| stamps()).map(Timestamp::as_u64)));
    assert!(made.iter().all(|stamps| stamps.is_sorted()));
    assert_eq!(BTreeSet::from_iter(made.concat()).len(), 8000);
}

fn twice<L: Resolution>(clock: &HybridClock<impl TimeSource, L>) -> [Timestamp<L>; 2] {
    let first = clock.now().unwrap();
    [first, clock.recv(first).unwrap()]
}

#[test]
fn a_clock_for_each_call_gives_rising_stamps_without_ties() {
    assert_no_ties(|| twice(&HybridClock::system()));
    assert_no_ties(|| twice(&HybridClock::new(Coarse)));
    assert_no_ties(|| twice(&HybridClock::<_, Millis48>::with_options(System, Options::default())));
}

#[test]
fn two_system_clocks_still_act_as_two_nodes() {
    let (here, there) = (HybridClock::system(), HybridClock::system());
    let sent = here.now().unwrap();
    assert_eq!(there.last(), Timestamp::ZERO);
    assert_eq!(there.observe(sent), Ok(Observed::Raised));
}

#[test]
fn simulated_clocks_stay_repeatable() {
    let stamp = || HybridClock::new(from_fn(|| Duration::from_secs(100))).now().unwrap();
    assert_eq!([stamp(), stamp()], [Timestamp::from_parts(100_000_000, 0).unwrap(); 2]);
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Seconds;

impl Resolution for Seconds {
    const TICKS_PER_SECOND: u64 = 1;
    const LOGICAL_BITS: u32 = 7;
}

/// A system clock that the test sets, in seconds.
struct Settable(AtomicU64);

impl TimeSource for Settable {
    fn wall(&self) -> Duration {
        Duration::from_secs(self.0.load(Ordering::Relaxed))
    }
    fn monotonic(&self) -> Instant {
        Instant::ZERO
    }
    fn is_system(&self) -> bool {
        true
    }
}

#[test]
fn other_clocks_never_push_a_new_one_beyond_its_limits() {
    let wall = Settable(AtomicU64::new(1000));
    let stamp = |seconds, logical| Timestamp::<Seconds>::from_parts(seconds, logical).unwrap();
    let first = |options, bound| HybridClock::resume(&wall, options, Timestamp::ZERO, bound).now().unwrap();
    let plain = || first(Options::default(), Timestamp::MAX);
    assert_eq!([plain(), plain()], [stamp(1000, 0), stamp(1000, 1)]);
    wall.0.store(995, Ordering::Relaxed);
    assert_eq!(plain(), stamp(1000, 2), "a small step back repeats nothing");
    let short = Options { max_lead: Duration::from_secs(1), ..Options::default() };
    assert_eq!(first(short, Timestamp::MAX), stamp(995, 0));
    assert_eq!(first(short, Timestamp::MAX), stamp(995, 1), "those that can't lead so far don't tie");
    assert_eq!(first(Options::default(), stamp(997, 0)), stamp(995, 2));
    wall.0.store(500, Ordering::Relaxed);
    assert_eq!([plain(), plain()], [stamp(500, 0), stamp(500, 1)], "a large one is followed");
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct OtherSeconds;

impl Resolution for OtherSeconds {
    const TICKS_PER_SECOND: u64 = 1;
    const LOGICAL_BITS: u32 = 8;
}

/// A system clock at 1000 s. If this holds another time, that is the next reading, as for a thread that is paused after it.
struct Paused(AtomicU64);

impl TimeSource for Paused {
    fn wall(&self) -> Duration {
        Duration::from_secs(self.0.swap(1000, Ordering::Relaxed))
    }
    fn monotonic(&self) -> Instant {
        Instant::ZERO
    }
    fn is_system(&self) -> bool {
        true
    }
}

#[test]
fn an_old_reading_is_no_step_back() {
    let wall = Paused(AtomicU64::new(1000));
    let clock = |reading| {
        let clock = HybridClock::<_, OtherSeconds>::with_options(&wall, Options::default());
        wall.0.store(reading, Ordering::Relaxed);
        clock
    };
    let stamps = [1000, 900, 1000].map(|reading| clock(reading).now().unwrap());
    assert_eq!(stamps, [0, 1, 2].map(|logical| Timestamp::from_parts(1000, logical).unwrap()));
    let (_, interval) = clock(900).now_interval().unwrap();
    assert_eq!(interval.width(), Duration::from_millis(10_500));
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct ThirdSeconds;

impl Resolution for ThirdSeconds {
    const TICKS_PER_SECOND: u64 = 1;
    const LOGICAL_BITS: u32 = 9;
}

/// A system clock at 1000 s. It runs a task when a call looks for jumps, which is just before that call stores its stamp.
struct Interrupting(Mutex<Option<fn()>>);

impl TimeSource for Interrupting {
    fn wall(&self) -> Duration {
        Duration::from_secs(1000)
    }
    fn monotonic(&self) -> Instant {
        let task = self.0.lock().unwrap().take();
        task.inspect(|task| task());
        Instant::ZERO
    }
    fn is_system(&self) -> bool {
        true
    }
}

#[test]
fn a_call_that_another_thread_overtakes_does_not_tie_with_a_new_clock() {
    static WALL: Interrupting = Interrupting(Mutex::new(None));
    static SHARED: LazyLock<HybridClock<&Interrupting, ThirdSeconds>> =
        LazyLock::new(|| HybridClock::with_options(&WALL, Options::default()));
    LazyLock::force(&SHARED);
    *WALL.0.lock().unwrap() = Some(|| assert_eq!(SHARED.now().unwrap().logical(), 1));
    let overtaken = SHARED.now().unwrap();
    assert_eq!(overtaken.logical(), 2);
    assert!(
        HybridClock::<_, ThirdSeconds>::with_options(&WALL, Options::default()).now().unwrap() > overtaken
    );
}
