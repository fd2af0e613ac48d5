//! A durable clock with the default options, while its wall clock is stepped and its host is suspended.

use std::time::Duration;

use synod_clock::hybrid::{
    Durable, HybridClock, HybridError, JumpPolicy, Keeper, KeeperError, KeeperOptions, Options, Timestamp,
};
use synod_kit::until;

use crate::disk::Disk;
use crate::hybrid::source::{HOUR, NOW, SECOND, TestSource, clock, on_jump, stamp};

const DAY: u64 = 24 * HOUR;

/// A host whose program stamps events and is restarted. Each stamp must be greater than the last one.
struct Host {
    source: TestSource,
    disk: Disk,
    clock: Durable<HybridClock<TestSource>>,
    last: Timestamp,
}

impl Host {
    fn new() -> Self {
        let mut host = Self::boot(TestSource::at(NOW), Disk::default(), Timestamp::ZERO);
        assert_eq!(host.stamp(), NOW);
        host
    }

    fn boot(source: TestSource, disk: Disk, last: Timestamp) -> Self {
        let clock = Durable::start(HybridClock::new(source.clone()), disk.clone()).unwrap();
        Self { source, disk, clock, last }
    }

    fn restart(self) -> Self {
        self.clock.close().unwrap();
        Self::boot(self.source, self.disk, self.last)
    }

    /// The physical part of a new stamp.
    fn stamp(&mut self) -> u64 {
        let stamp = self.clock.now().unwrap();
        assert!(stamp > self.last, "{stamp} after {}", self.last);
        self.last = stamp;
        stamp.physical()
    }

    /// The same after a second.
    fn stamp_later(&mut self) -> u64 {
        self.source.advance(SECOND);
        self.stamp()
    }
}

#[test]
fn a_date_that_is_briefly_ahead_reaches_neither_stamps_nor_the_store() {
    // The second date is beyond the range of the stamps.
    for ahead in [DAY, 150 * 365 * DAY] {
        let mut host = Host::new();
        host.source.set(NOW + ahead);
        assert_eq!([host.stamp(), host.stamp_later()], [NOW, NOW + SECOND]);
        assert_eq!(host.stamp_later(), NOW + 2 * SECOND);
        assert!(host.clock.bound().physical() <= NOW + 4 * SECOND);
        host.source.set(NOW + 2 * SECOND);
        assert_eq!(host.stamp_later(), NOW + 3 * SECOND);
        until(|| host.clock.statistics().jumps_backward == 1);
        assert_eq!(host.restart().stamp_later(), NOW + 4 * SECOND);
    }
}

#[test]
fn a_date_that_stays_ahead_is_followed_after_ten_seconds() {
    let mut host = Host::new();
    host.source.set(NOW + DAY);
    assert_eq!(host.stamp(), NOW);
    host.source.advance(9 * SECOND);
    assert_eq!(host.stamp(), NOW + 9 * SECOND);
    host.source.advance(SECOND);
    until(|| host.clock.now().unwrap().physical() == NOW + DAY + 10 * SECOND);
}

#[test]
fn a_second_step_has_to_last_for_ten_seconds_itself() {
    for second in [DAY, HOUR / 2] {
        let mut host = Host::new();
        host.source.set(NOW + HOUR);
        assert_eq!(host.stamp(), NOW);
        host.source.advance(9 * SECOND);
        host.source.set(NOW + second);
        // This is beyond the ceiling, so the next stamp waits for the keeper.
        host.source.advance(3 * SECOND);
        assert_eq!(host.stamp(), NOW + 12 * SECOND);
        host.source.advance(10 * SECOND);
        until(|| host.clock.now().unwrap().physical() == NOW + second + 13 * SECOND);
    }
}

#[test]
fn a_suspension_and_a_short_step_are_followed_at_once() {
    let mut host = Host::new();
    host.source.advance(DAY);
    assert_eq!(host.stamp(), NOW + DAY);
    host.source.set(NOW + DAY + 9 * SECOND);
    assert_eq!(host.stamp(), NOW + DAY + 9 * SECOND);
    host.source.advance(DAY);
    let remote = stamp(host.source.wall_us(), 5);
    host.clock.observe(remote).unwrap();
    assert_eq!(host.clock.last(), remote);
}

#[test]
fn a_source_without_a_monotonic_clock_is_followed_at_once() {
    let mut host = Host::boot(TestSource::without_monotonic(NOW), Disk::default(), Timestamp::ZERO);
    host.source.set(NOW + DAY);
    assert_eq!(host.stamp(), NOW + DAY);
}

#[test]
fn only_a_peer_that_has_left_the_old_date_confirms_the_new_one() {
    for observes in [false, true] {
        let mut host = Host::new();
        host.source.set(NOW + DAY);
        assert_eq!(host.clock.recv(stamp(NOW + 1, 0)), Ok(stamp(NOW + 1, 1)));
        let remote = stamp(NOW + DAY - HOUR, 0);
        if observes {
            host.clock.observe(remote).unwrap();
        } else {
            assert!(host.clock.recv(remote).unwrap() > remote);
        }
        assert_eq!(host.stamp(), NOW + DAY);
    }
}

#[test]
fn a_peer_that_is_a_few_seconds_ahead_does_not_confirm_a_new_date() {
    let mut host = Host::new();
    host.source.set(NOW + DAY);
    assert_eq!(host.clock.recv(stamp(NOW + 3 * SECOND, 0)), Ok(stamp(NOW + 3 * SECOND, 1)));
    host.clock.observe(stamp(NOW + 5 * SECOND, 0)).unwrap();
    assert_eq!(host.stamp(), NOW + 5 * SECOND);
}

#[test]
fn stamps_go_on_while_the_date_is_behind_and_follow_its_correction_at_once() {
    for wrong in [NOW - DAY, 0] {
        let mut host = Host::new();
        host.source.set(wrong);
        assert_eq!([host.stamp(), host.stamp_later()], [NOW; 2]);
        // The host boots with the wrong date.
        let mut host = host.restart();
        assert_eq!(host.stamp_later(), NOW);
        host.source.set(NOW + HOUR);
        assert_eq!(host.stamp(), NOW + HOUR);
    }
}

#[test]
fn a_date_that_is_first_behind_and_then_ahead_is_not_followed() {
    let mut host = Host::new();
    host.source.set(0);
    // Only the keeper reads the clock meanwhile, a few times in each round.
    let readings = host.source.readings();
    until(|| host.source.readings() > readings + 10);
    host.source.set(NOW + DAY);
    assert_eq!(host.stamp_later(), NOW + SECOND);
}

#[test]
fn stamps_go_on_after_a_start_with_a_wrong_date() {
    let host = Host::new();
    host.source.set(NOW + DAY);
    let mut host = host.restart();
    assert_eq!(host.stamp(), NOW + DAY);
    host.source.set(NOW);
    assert_eq!(host.stamp_later(), NOW + DAY);
    assert!(host.clock.ahead() > Duration::from_secs(23 * 3600));
    assert!(matches!(host.clock.now_interval(), Err(HybridError::Lead { .. })));
    assert!(matches!(host.clock.recv(stamp(NOW + 2 * DAY, 0)), Err(HybridError::Offset { .. })));

    // As after a crash: the first run never stores its exact position.
    let mut crashed = Host::boot(host.source.clone(), host.disk.clone(), host.last);
    assert_eq!(crashed.stamp(), NOW + DAY + 2 * SECOND);
    let mut host = crashed.restart();
    host.source.advance(DAY + 2 * SECOND);
    assert_eq!(host.stamp(), NOW + DAY + 3 * SECOND);
}

#[test]
fn a_peer_that_rejects_the_stamps_from_a_wrong_date_names_the_way_out() {
    let (host, peer) = (Host::new(), HybridClock::new(TestSource::at(NOW + SECOND)));
    let accepted = host.last;
    host.source.set(NOW + DAY);
    let mut host = host.restart();
    host.stamp();
    host.source.set(NOW);
    host.stamp_later();
    let error = peer.recv(host.last).unwrap_err().to_string();
    assert!(error.contains("`Keeper::overrule`"), "{error}");

    host.clock.close().unwrap();
    let fresh = HybridClock::new(host.source.clone());
    Keeper::overrule(&fresh, &mut host.disk, &KeeperOptions::default(), fresh.now().unwrap()).unwrap();
    let mut host = Host::boot(host.source, host.disk, accepted);
    assert_eq!(host.stamp(), NOW + SECOND);
    peer.recv(host.last).unwrap();
}

#[test]
fn a_chosen_limit_or_policy_still_stops_the_clock_and_the_errors_name_the_way_out() {
    let chosen = Options { max_lead: Duration::from_secs(5), ..Options::default() };
    for (options, remedy) in [(chosen, "raise `max_lead`"), (on_jump(JumpPolicy::Refuse), "`accept_jump`")] {
        let (source, disk) = (TestSource::at(NOW), Disk::default());
        let start = || Durable::start(clock(&source, options), disk.clone());
        let strict = start().unwrap();
        strict.now().unwrap();
        source.set(NOW - DAY);
        let error = strict.now().unwrap_err().to_string();
        assert!(error.contains(remedy), "{error}");
        drop(strict);
        let error = start().unwrap_err();
        assert!(matches!(error, KeeperError::Future { .. }));
        assert!(error.to_string().contains("`Keeper::overrule`"), "{error}");
    }
}
