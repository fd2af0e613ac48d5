//! Checks the table of situations in `docs/compare-clock.md`.

use std::cell::Cell;
use std::collections::HashMap;
use std::panic::catch_unwind;
use std::time::Duration;

use synod_clock::hybrid::{TimeSource, from_fn};
use synod_clock::{HybridClock, HybridError, Timestamp, VectorClock};

const START: Duration = Duration::from_secs(1_704_067_200);
const HOUR: Duration = Duration::from_secs(3600);

thread_local!(static WALL: Cell<Duration> = const { Cell::new(START) });

fn clocks() -> (uhlc::HLC, HybridClock<impl TimeSource>) {
    (
        uhlc::HLCBuilder::new().with_clock(|| WALL.get().into()).build(),
        HybridClock::new(from_fn(|| WALL.get())),
    )
}

#[test]
fn a_remote_stamp_is_ahead() {
    for (ahead_ms, accepted) in [(499, true), (501, false)] {
        WALL.set(START + Duration::from_millis(ahead_ms));
        let remote = (clocks().0.new_timestamp(), clocks().1.now().unwrap());
        WALL.set(START);
        assert_eq!(clocks().0.update_with_timestamp(&remote.0).is_ok(), accepted);
        assert_eq!(clocks().1.recv(remote.1).is_ok(), accepted);
    }
}

#[test]
fn the_wall_clock_steps_back_and_then_the_process_restarts() {
    let (theirs, ours) = clocks();
    let before = (theirs.new_timestamp(), ours.now().unwrap());
    WALL.set(START - HOUR);
    assert!(theirs.new_timestamp() > before.0);
    assert!(clocks().0.update_with_timestamp(&theirs.new_timestamp()).is_err());
    assert!(matches!(ours.now(), Err(HybridError::Lead { .. })));

    assert!(clocks().0.new_timestamp() < before.0);
    assert!(clocks().0.update_with_timestamp(&before.0).is_err());
    assert!(clocks().1.now().unwrap() < before.1);
}

#[test]
fn two_nodes_stamp_at_the_same_time() {
    assert_ne!(clocks().0.new_timestamp(), clocks().0.new_timestamp());
    assert_eq!(clocks().1.now(), clocks().1.now());
    assert_eq!((size_of::<uhlc::Timestamp>(), size_of::<Timestamp>()), (24, 8));
}

#[test]
fn json_passes_through_javascript() {
    let round = |json: String| json.parse::<f64>().map_or(json, |number| number.to_string());
    let theirs = uhlc::NTP64::from(START) + 1;
    let json = round(serde_json::to_string(&theirs).unwrap());
    assert_ne!(serde_json::from_str::<uhlc::NTP64>(&json).unwrap(), theirs);
    let ours = Timestamp::from_parts(1_704_067_200_000_000, 1).unwrap();
    let json = round(serde_json::to_string(&ours).unwrap());
    assert_eq!(serde_json::from_str::<Timestamp>(&json).unwrap(), ours);
}

#[test]
fn a_counter_is_at_its_maximum() {
    let full = [("a", u64::MAX)];
    let panics_or_wraps = if cfg!(debug_assertions) { None } else { Some(0) };
    assert_eq!(catch_unwind(|| crdts::VClock { dots: full.into() }.inc("a").counter).ok(), panics_or_wraps);
    let next = || vclock::VClock64::from(HashMap::from(full)).next(&"a").get(&"a").unwrap();
    assert_eq!(catch_unwind(next).ok(), panics_or_wraps);
    assert!(VectorClock::try_from(full.to_vec()).unwrap().tick(&"a").is_err());
}
