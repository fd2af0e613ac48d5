//! UUID version 7 and ULID with many threads, and with a clock that steps. Ids are unique and in order, and return to the clock's time.

use std::collections::BTreeSet;
use std::sync::Barrier;
use std::time::Duration;

use super::support::{Fixed, VECTORS, wall_at};
use crate::shared::in_threads;
use synod_idgen::random::{Random, SeededRandom, SystemRandom};
use synod_idgen::ulid::{Ulid, UlidError, UlidGenerator, UlidOptions};
use synod_idgen::uuid::{TimeGenerator, TimeOptions, Uuid, UuidError, V7Generator, V7Method, V7Options};
use synod_idgen::wall::{System, TimeSource};
use synod_transport::time::ManualTime;

const MS: Duration = Duration::from_millis(1);
const THREADS: usize = 8;
const EACH: usize = 250_000;

/// Eight threads make ids at the same time. Each thread's ids rise, and all are different.
fn unique<Id: Ord + Copy + Send>(make: impl Fn() -> Id + Sync) -> Vec<Id> {
    let barrier = Barrier::new(THREADS);
    let thread = || {
        barrier.wait();
        let ids: Vec<Id> = (0..EACH).map(|_| make()).collect();
        assert!(ids.is_sorted_by(|a, b| a < b), "a thread's ids fall");
        ids
    };
    let mut all: Vec<Id> = in_threads(THREADS, thread).concat();
    // The stable sort only has to merge the eight runs.
    all.sort();
    all.dedup();
    assert_eq!(all.len(), THREADS * EACH);
    all
}

#[synod_slow::slow]
#[test]
fn idgen_p14_eight_threads_make_different_v7_uuids_in_order() {
    for method in [V7Method::Counter, V7Method::Precision] {
        // The random bits are always the same, so only the counter can make ids different.
        let options = V7Options { method, ..V7Options::default() };
        let ids = V7Generator::with(System, Fixed(u128::MAX), options);
        let all = unique(|| ids.try_next().unwrap());
        assert!(all.iter().all(|id| id.version() == Some(7)));
    }
}

#[synod_slow::slow]
#[test]
fn idgen_p14_eight_threads_make_different_ulids_and_v6_uuids() {
    let ids = UlidGenerator::with(System, Fixed(0), UlidOptions::default());
    unique(|| ids.try_next().unwrap());
    let options = TimeOptions { max_lead: Duration::from_secs(3600) };
    let ids = TimeGenerator::new(System, &SystemRandom, options).unwrap();
    unique(|| ids.try_next_v6().unwrap());
}

/// A generator of either kind.
struct Kind<'a> {
    next: Box<dyn Fn() -> u128 + 'a>,
    lead: Box<dyn Fn() -> Duration + 'a>,
    ms: fn(u128) -> u64,
    /// The 16 bits of the counter.
    counter: fn(u128) -> u128,
}

fn kinds<'a>(wall: &'a ManualTime, random: &'a (impl Random + Sync)) -> [Kind<'a>; 2] {
    let v7 = std::rc::Rc::new(V7Generator::with(wall, random, V7Options::default()));
    let ulid = std::rc::Rc::new(UlidGenerator::with(wall, random, UlidOptions::default()));
    let (v7_lead, ulid_lead) = (v7.clone(), ulid.clone());
    [
        Kind {
            next: Box::new(move || v7.try_next().unwrap().as_u128()),
            lead: Box::new(move || v7_lead.lead().unwrap()),
            ms: |bits| Uuid::from_u128(bits).unix_ms().unwrap(),
            counter: |bits| (bits >> 64 & 0xfff) << 4 | bits >> 58 & 0xf,
        },
        Kind {
            next: Box::new(move || ulid.try_next().unwrap().as_u128()),
            lead: Box::new(move || ulid_lead.lead().unwrap()),
            ms: |bits| Ulid::from_u128(bits).unix_ms(),
            counter: |bits| bits >> 64 & 0xffff,
        },
    ]
}

fn ms_of(wall: &ManualTime) -> u64 {
    wall.wall().as_millis().try_into().unwrap()
}

#[test]
fn idgen_p05_ids_stay_in_order_after_any_step_back_and_return_to_the_clock() {
    for step in [MS, 5 * MS, Duration::from_secs(10), Duration::from_secs(3600)] {
        let wall = wall_at(VECTORS);
        let random = SeededRandom::new(1);
        for kind in kinds(&wall, &random) {
            wall.set_wall(VECTORS);
            let mut all = vec![(kind.next)()];
            wall.set_wall(VECTORS - step);
            all.extend((0..1000).map(|_| (kind.next)()));
            // Ids keep the time that they had.
            assert_eq!((kind.ms)(all[1000]), (kind.ms)(all[0]));
            assert_eq!((kind.lead)(), step);
            wall.set_wall(VECTORS + MS);
            all.push((kind.next)());
            assert_eq!((kind.ms)(all[1001]), ms_of(&wall));
            assert!(all.is_sorted_by(|a, b| a < b));
            assert_eq!((kind.lead)(), Duration::ZERO);
        }
    }
}

#[test]
fn idgen_p15_when_the_counter_is_used_up_ids_continue_ahead_and_return_to_the_clock() {
    let wall = wall_at(VECTORS);
    for kind in kinds(&wall, &Fixed(u128::MAX)) {
        wall.set_wall(VECTORS);
        // The counter starts at 0x7fff, so 32 769 ids fit.
        let all: Vec<u128> = (0..32_769).map(|_| (kind.next)()).collect();
        assert_eq!(((kind.counter)(all[0]), (kind.counter)(all[32_768])), (0x7fff, 0xffff));
        assert!(all.iter().all(|id| (kind.ms)(*id) == ms_of(&wall)));
        // The next id is a millisecond ahead. The carry passes the version and the variant.
        let ahead = (kind.next)();
        assert_eq!(((kind.ms)(ahead), (kind.counter)(ahead)), (ms_of(&wall) + 1, 0));
        assert_eq!((kind.lead)(), MS);
        // When the clock reaches that millisecond, its counter continues. A millisecond later, ids have the clock's time and a new counter.
        wall.set_wall(VECTORS + MS);
        let same = (kind.next)();
        assert_eq!(((kind.ms)(same), (kind.counter)(same)), (ms_of(&wall), 1));
        wall.set_wall(VECTORS + 2 * MS);
        let back = (kind.next)();
        assert_eq!(((kind.ms)(back), (kind.counter)(back)), (ms_of(&wall), 0x7fff));
        assert!(ahead < same && same < back);
    }
}

#[test]
fn idgen_p05_the_lead_can_be_limited() {
    let wall = wall_at(VECTORS);
    let max_lead = Duration::from_secs(10);
    let v7 = V7Generator::with(&wall, Fixed(0), V7Options { max_lead, ..V7Options::default() });
    let ulid = UlidGenerator::with(&wall, Fixed(0), UlidOptions { max_lead, ..UlidOptions::default() });
    let first = v7.try_next().unwrap();
    ulid.try_next().unwrap();
    wall.set_wall(VECTORS - max_lead);
    assert!(v7.try_next().is_ok() && ulid.try_next().is_ok());
    wall.set_wall(VECTORS - max_lead - MS);
    let lead = max_lead + MS;
    for _ in 0..3 {
        assert_eq!(v7.try_next(), Err(UuidError::Ahead { lead, most: max_lead }));
        assert_eq!(v7.reserve(9).map(|block| block.len()), Err(UuidError::Ahead { lead, most: max_lead }));
        assert_eq!(ulid.try_next(), Err(UlidError::Ahead { lead, most: max_lead }));
    }
    // Calls that failed have taken nothing.
    wall.set_wall(VECTORS);
    assert_eq!((v7.try_next().unwrap().as_u128() - first.as_u128()) >> 58, 2);
}

#[test]
fn idgen_p12_v7_uuids_end_with_the_time_field_and_do_not_start_again() {
    let last_ms = (1 << 48) - 1;
    let wall = synod_idgen::wall::from_fn(move || Duration::from_millis(last_ms));
    let ids = V7Generator::with(wall, Fixed(0), V7Options::default());
    assert!(ids.raise_above(Uuid::v7_of(last_ms, 0xfff, 0xe << 58).unwrap()));
    let last = ids.try_next().unwrap();
    assert_eq!((last.unix_ms(), last.as_u128() >> 64 & 0xfff), (Some(last_ms), 0xfff));
    for _ in 0..3 {
        assert_eq!(ids.try_next(), Err(UuidError::TimeOverflow));
    }
    let beyond = synod_idgen::wall::from_fn(move || Duration::from_millis(last_ms + 1));
    for method in [V7Method::Counter, V7Method::Precision] {
        let ids = V7Generator::with(&beyond, Fixed(0), V7Options { method, ..V7Options::default() });
        assert_eq!(ids.try_next(), Err(UuidError::TimeOverflow));
    }
    assert_eq!(Uuid::v7_of(last_ms + 1, 0, 0), Err(UuidError::TimeOverflow));
}

#[test]
fn idgen_p06_after_a_restart_ids_continue_above_the_old_ones() {
    let wall = wall_at(VECTORS);
    let before = V7Generator::with(&wall, Fixed(u128::MAX), V7Options::default()).try_next().unwrap();
    wall.set_wall(VECTORS - Duration::from_secs(3600));
    let ids = V7Generator::with(&wall, Fixed(0), V7Options::default());
    assert!(ids.raise_above(before));
    let after = ids.try_next().unwrap();
    assert!(after > before);
    // A smaller id changes nothing.
    assert!(ids.raise_above(Uuid::v7_of(1, 0, 0).unwrap()));
    assert!(ids.try_next().unwrap() > after);
    // Ids of other versions are ignored.
    assert!(!ids.raise_above(Uuid::MAX));
    assert_eq!(ids.try_next().unwrap().unix_ms(), before.unix_ms());
}

/// A single id from the year 10889 must not stop the generator forever.
#[test]
fn idgen_p06_ids_from_the_far_future_are_ignored_if_the_lead_is_limited() {
    let wall = wall_at(VECTORS);
    let max_lead = Duration::from_secs(1);
    let ms = u64::try_from(VECTORS.as_millis()).unwrap();
    let last_ms = (1 << 48) - 1;

    for method in [V7Method::Counter, V7Method::Precision] {
        let ids = V7Generator::with(&wall, Fixed(0), V7Options { method, max_lead });
        for far in [last_ms, ms + 1002] {
            assert!(!ids.raise_above(Uuid::v7_of(far, 0, 0).unwrap()), "{far}");
            assert_eq!(ids.try_next().unwrap().unix_ms(), Some(ms));
        }
        assert!(ids.raise_above(Uuid::v7_of(ms + 999, 0, 0).unwrap()));
        assert_eq!(ids.try_next().unwrap().unix_ms(), Some(ms + 999));
    }

    let ids = UlidGenerator::with(&wall, Fixed(0), UlidOptions { max_lead, ..UlidOptions::default() });
    for far in [last_ms, ms + 1002] {
        assert!(!ids.raise_above(Ulid::from_parts(far, 0).unwrap()), "{far}");
        assert_eq!(ids.try_next().unwrap().unix_ms(), ms);
    }
    assert!(ids.raise_above(Ulid::from_parts(ms + 999, 0).unwrap()));
    assert_eq!(ids.try_next().unwrap().unix_ms(), ms + 999);

    // After the last id that is close enough, there are no more until the clock advances.
    assert!(!ids.raise_above(Ulid::from_parts(ms + 1001, 0).unwrap()));
    assert!(ids.raise_above(Ulid::from_parts(ms + 1000, 0xffff << 64).unwrap()));
    assert!(matches!(ids.try_next(), Err(UlidError::Ahead { .. })));

    // If the clock is past the end, no id can be compared with it.
    let beyond = synod_idgen::wall::from_fn(|| Duration::from_millis(last_ms + 1));
    let ids = UlidGenerator::with(beyond, Fixed(0), UlidOptions::default());
    assert!(!ids.raise_above(Ulid::NIL));
}

#[test]
fn idgen_p15_with_a_lead_of_zero_ids_always_have_the_clocks_millisecond() {
    let wall = wall_at(VECTORS);
    let options = V7Options { max_lead: Duration::ZERO, ..V7Options::default() };
    let ids = V7Generator::with(&wall, Fixed(u128::MAX), options);
    // The counter goes from 0x7fff, its greatest start, to 0xffff.
    assert_eq!((0..0x9000).map_while(|_| ids.try_next().ok()).count(), 0x8001);
    let ahead = UuidError::Ahead { lead: Duration::from_millis(1), most: Duration::ZERO };
    assert_eq!(ids.try_next(), Err(ahead));
    assert_eq!(ids.lead(), Ok(Duration::ZERO));
    // A block must fit as a whole.
    wall.set_wall(VECTORS + Duration::from_millis(1));
    assert_eq!(ids.reserve(0x8002).map(|block| block.len()), Err(ahead));
    assert_eq!(ids.reserve(0x8001).map(|block| block.len()), Ok(0x8001));
    assert_eq!(ids.try_next(), Err(ahead));
    // Less than a millisecond is not a lead.
    wall.set_wall(VECTORS);
    assert_eq!(ids.lead(), Ok(Duration::from_millis(1)));
}

#[test]
fn idgen_v7_blocks_are_complete_and_share_no_id() {
    let wall = wall_at(VECTORS);
    let ids = V7Generator::with(&wall, SystemRandom, V7Options::default());
    let mut all = BTreeSet::new();
    for count in [0, 1, 7, u16::MAX] {
        let single = ids.try_next().unwrap();
        let block: Vec<Uuid> = ids.reserve(count).unwrap().map(Result::unwrap).collect();
        assert_eq!(block.len(), usize::from(count));
        assert!(block.is_sorted_by(|a, b| a < b) && block.iter().all(|id| *id > single));
        assert!(block.iter().all(|id| id.version() == Some(7)));
        all.extend(block);
        all.insert(single);
    }
    assert_eq!(all.len(), usize::from(u16::MAX) + 12);
    assert!(ids.try_next().unwrap() > *all.last().unwrap());
    let ulids = UlidGenerator::with(&wall, SystemRandom, UlidOptions::default());
    let block: Vec<Ulid> = ulids.reserve(1000).unwrap().map(Result::unwrap).collect();
    assert!(
        block.len() == 1000 && block.is_sorted_by(|a, b| a < b) && ulids.try_next().unwrap() > block[999]
    );
}

#[test]
fn idgen_p34_with_a_clock_before_1970_there_are_ids_and_no_panic() {
    let wall = wall_at(Duration::ZERO);
    for kind in kinds(&wall, &Fixed(0)) {
        wall.set_wall(Duration::ZERO);
        let first = (kind.next)();
        assert_eq!((kind.ms)(first), 0);
        assert!((kind.next)() > first);
    }
}
