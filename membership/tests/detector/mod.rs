//! Failure detectors for a single peer.

use std::time::Duration;

use proptest::prelude::*;
use synod_membership::detector::{Accrual, Accusations, Detector, Heartbeats, Timeout};
use synod_transport::ids::NodeId;
use synod_transport::time::Instant;

const SECOND: Duration = Duration::from_secs(1);

/// What every detector must do, whatever its deadlines are.
fn check(mut detector: impl Detector) {
    assert_eq!(detector.deadline(), Instant::MAX, "nothing is known yet");
    detector.heard(Instant::from_millis(1000));
    let first = detector.deadline();
    detector.heard(Instant::from_millis(2000));
    assert!(detector.deadline() >= first, "a sign of life never brings the deadline closer");
    let before = detector.deadline();
    detector.paused(SECOND);
    assert!(detector.deadline() >= before, "a pause never brings the deadline closer");
}

#[test]
fn detectors_give_more_time_after_a_sign_of_life_and_after_a_pause() {
    check(Timeout::new(SECOND));
    check(Accrual::new(8.0, SECOND));
    check(Accusations::new(5, SECOND, 6 * SECOND));
}

#[test]
fn accrual_learns_how_regular_the_heartbeats_are() {
    let deadline_after = |pauses: &[u64]| {
        let mut detector = Accrual::new(8.0, SECOND);
        let mut now = Instant::ZERO;
        for pause in pauses.iter().cycle().take(400) {
            now = now.plus(Duration::from_millis(*pause));
            detector.heard(now);
        }
        detector.deadline().since(now).as_millis()
    };
    let (regular, irregular) = (deadline_after(&[1000]), deadline_after(&[400, 1600]));
    assert!((1400..1700).contains(&regular), "{regular} ms");
    assert!((4000..5000).contains(&irregular), "{irregular} ms");
}

#[test]
fn phi_8_is_reached_at_the_deadline() {
    let mut detector = Accrual::new(8.0, SECOND);
    detector.heard(Instant::ZERO);
    let phi = detector.phi(detector.deadline());
    assert!((7.99..8.01).contains(&phi), "{phi}");
}

#[test]
fn an_interval_of_zero_gives_a_level_of_suspicion() {
    let mut detector = Accrual::new(8.0, Duration::ZERO);
    detector.heard(Instant::ZERO);
    assert!(detector.phi(Instant::ZERO) < 1.0 && detector.phi(Instant::from_millis(1)) > 8.0);
}

proptest! {
    // Go's memberlist spread a NaN to a whole cluster.
    #[test]
    fn f11_no_sequence_of_heartbeats_makes_a_deadline_useless(
        threshold in -10.0f64..1000.0, interval_ms in 0u64..10_000, pauses in proptest::collection::vec(0u64..100_000, 0..50)
    ) {
        let mut detector = Accrual::new(threshold, Duration::from_millis(interval_ms));
        let mut now = Instant::from_millis(1);
        detector.heard(now);
        for pause in pauses {
            now = now.plus(Duration::from_millis(pause));
            detector.heard(now);
            prop_assert!(detector.deadline() >= now);
            prop_assert!(detector.deadline() < now.plus(Duration::from_secs(100_000_000)));
            prop_assert!(!detector.phi(now).is_nan());
        }
    }
}

#[test]
fn f17_a_monitor_that_was_paused_gives_everybody_more_time() {
    let mut peers = Heartbeats::new(SECOND, || Timeout::new(3 * SECOND));
    peers.heard(NodeId::new(1), Instant::ZERO);
    assert_eq!(peers.check(Instant::from_millis(1000)), Duration::ZERO);
    assert_eq!(peers.check(Instant::from_millis(60_000)), 58 * SECOND);
    assert_eq!(peers.failed().count(), 0);
    peers.check(Instant::from_millis(61_000));
    assert_eq!(peers.failed().collect::<Vec<_>>(), [NodeId::new(1)]);
    peers.heard(NodeId::new(1), Instant::from_millis(61_000));
    assert_eq!(peers.failed().count(), 0);
}

#[test]
fn a_heartbeat_that_was_queued_during_a_pause_counts_for_one_timeout() {
    /// The second at which each peer fails. Only the first has a heartbeat in the queue.
    fn failures<D: Detector + 'static>(create: fn() -> D) -> [u64; 2] {
        let (mut peers, at) = (Heartbeats::new(SECOND, create), |second| Instant::from_millis(second * 1000));
        let names = [NodeId::new(1), NodeId::new(2)];
        for second in 0..=10 {
            names.iter().for_each(|name| peers.heard(*name, at(second)));
            peers.check(at(second));
        }
        peers.heard(names[0], at(610));
        assert_eq!(peers.check(at(610)), 599 * SECOND);
        let failed = Vec::from_iter((611..1300).map(|second| {
            peers.check(at(second));
            (second, Vec::from_iter(peers.failed()))
        }));
        names.map(|name| failed.iter().find(|it| it.1.contains(&name)).unwrap().0)
    }
    assert_eq!(failures(|| Timeout::new(3 * SECOND)), [613, 612]);
    assert_eq!(failures(|| Accrual::new(8.0, SECOND)), [613, 612]);
}

#[test]
fn peers_can_have_names_and_a_timeout_from_the_settings() {
    let timeout = Duration::from_secs("2".parse().unwrap());
    let mut peers = Heartbeats::new(SECOND, move || Timeout::new(timeout));
    peers.heard("db-1", Instant::ZERO);
    peers.check(Instant::ZERO.plus(timeout));
    assert_eq!(Vec::from_iter(peers.failed()), ["db-1"]);
}

#[test]
fn a_local_stall_of_any_length_fails_no_healthy_peer() {
    for stall_ms in [1600, 2000, 5000, 600_000] {
        let mut peers = Heartbeats::new(SECOND, || Accrual::new(8.0, SECOND));
        let run = |peers: &mut Heartbeats<Accrual, u8>, from_ms: u64| {
            for now in (0..300).map(|second| Instant::from_millis(from_ms + second * 1000)) {
                peers.check(now);
                assert_eq!(peers.failed().count(), 0, "at {now:?}, after {stall_ms} ms");
                peers.heard(1, now);
            }
        };
        run(&mut peers, 0);
        let woken = Instant::from_millis(299_000 + stall_ms);
        peers.check(woken);
        assert_eq!(peers.failed().count(), 0, "{stall_ms} ms");
        (0..stall_ms / 1000).for_each(|_| peers.heard(1, woken));
        run(&mut peers, 300_000 + stall_ms);
    }
}
