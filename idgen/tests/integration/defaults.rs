//! With default options, bad input is rejected and does no harm.

use std::time::Duration;

use synod_idgen::layout::{Id, Twitter};
use synod_idgen::machine::from_text;
use synod_idgen::random::SeededRandom;
use synod_idgen::ulid::{Ulid, UlidGenerator};
use synod_idgen::uuid::{Uuid, V7Generator};
use synod_idgen::wall;

const NOW_MS: u64 = 1_767_225_600_000;
const HOUR_MS: u64 = 3_600_000;
/// The time of an id, whether it is accepted, and the time of the next id.
const RAISES: [(u64, bool, u64); 3] = [
    ((1 << 48) - 1, false, NOW_MS),
    (NOW_MS + HOUR_MS + 1, false, NOW_MS),
    (NOW_MS + HOUR_MS, true, NOW_MS + HOUR_MS),
];

#[test]
fn a_uuid_from_the_distant_future_is_rejected() {
    let clock = wall::from_fn(|| Duration::from_millis(NOW_MS));
    let ids = V7Generator::with(clock, SeededRandom::new(1), Default::default());
    for (ms, accepted, next_ms) in RAISES {
        assert_eq!(ids.raise_above(Uuid::v7_of(ms, 0, 0).unwrap()), accepted, "{ms}");
        assert_eq!(ids.try_next().unwrap().unix_ms(), Some(next_ms));
    }
}

#[test]
fn a_ulid_from_the_distant_future_is_rejected() {
    let clock = wall::from_fn(|| Duration::from_millis(NOW_MS));
    let ids = UlidGenerator::with(clock, SeededRandom::new(1), Default::default());
    for (ms, accepted, next_ms) in RAISES {
        assert_eq!(ids.raise_above(Ulid::from_parts(ms, 0).unwrap()), accepted, "{ms}");
        assert_eq!(ids.try_next().unwrap().unix_ms(), next_ms);
    }
}

#[test]
fn numbers_that_javascript_may_have_rounded_are_rejected() {
    let read = |json: &str| serde_json::from_str::<Id<Twitter>>(json).map(Id::as_u64);
    assert_eq!(read("9007199254740991").unwrap(), (1 << 53) - 1);
    // 2^53 is what JavaScript makes of 2^53 + 1.
    for number in [1 << 53, 396_814_713_251_434_500_u64] {
        let error = read(&number.to_string()).unwrap_err().to_string();
        assert!(error.contains("JavaScript") && error.contains("string"), "{error}");
        let json = serde_json::to_string(&Id::<Twitter>::from_u64(number).unwrap()).unwrap();
        assert_eq!((read(&json).unwrap(), json), (number, format!("\"{number}\"")));
    }
}

#[test]
fn a_node_with_too_many_digits_is_reported_as_it_was_written() {
    for text in ["99999999999999999999999", "web-99999999999999999999999"] {
        let error = from_text::<Twitter>(text).unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }
}
