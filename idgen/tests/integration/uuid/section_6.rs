//! Section 6: best practices.

use std::collections::BTreeSet;
use std::time::Duration;

use super::super::support::{Fixed, Listed, VECTORS, vectors, wall_at};
use synod_idgen::random::{RandomError, SeededRandom, SystemRandom};
use synod_idgen::uuid::{
    Node, StateError, TimeGenerator, TimeOptions, Uuid, UuidError, V7Generator, V7Method, V7Options, V7Random,
};
use synod_idgen::wall::System;
use synod_transport::store::{MemStateStore, StateStore, StoreError};

const MS: Duration = Duration::from_millis(1);

#[test]
fn idgen_rfc9562_6_1_if_ids_are_made_faster_than_ticks_they_continue_ahead_and_then_fail() {
    let wall = wall_at(VECTORS);
    let options = TimeOptions { max_lead: Duration::from_nanos(400) };
    let ids = TimeGenerator::new(&wall, &Fixed(0), options).unwrap();
    let ticks: Vec<u64> = (0..5).map(|_| ids.try_next_v6().unwrap().ticks().unwrap()).collect();
    assert_eq!(ticks, (ticks[0]..ticks[0] + 5).collect::<Vec<_>>());
    // After the allowed lead, the next clock sequence starts at the clock's time.
    let next = ids.try_next_v6().unwrap();
    assert_eq!((next.ticks(), next.clock_sequence()), (Some(ticks[0]), Some(1)));
    // There are 16 clock sequences of five ticks. Then calls fail until the clock advances.
    let more = (0..74).filter(|_| ids.try_next_v6().is_ok()).count();
    assert_eq!(more, 74);
    assert!(matches!(ids.try_next_v6(), Err(UuidError::NoClockSequence { .. })));
    wall.set_wall(VECTORS + MS);
    assert_eq!(ids.try_next_v6().unwrap().time(), Some(VECTORS + MS));
}

#[test]
fn idgen_rfc9562_6_2_the_counter_has_16_bits_and_starts_in_its_lower_half() {
    for (random, counter) in [(0, 0), (u64::MAX, 0x7fff), (0x8001, 1)] {
        let ids = V7Generator::with(wall_at(VECTORS), Listed::new(&[0, random, 0]), V7Options::default());
        let count = || {
            let id = ids.try_next().unwrap().as_u128();
            (id >> 64 & 0xfff) << 4 | id >> 58 & 0xf
        };
        // The next id of the same millisecond adds one.
        assert_eq!([count(), count()], [counter, counter + 1]);
    }
}

#[test]
fn idgen_rfc9562_6_2_without_random_bits_there_is_an_error_and_no_id() {
    let ids = V7Generator::with(wall_at(VECTORS), Listed::new(&[]), V7Options::default());
    assert_eq!(ids.try_next(), Err(UuidError::Random(RandomError::Source)));
    assert_eq!(V7Random::new().try_next_at(VECTORS, &Listed::new(&[1])), Err(RandomError::Source.into()));
    let ids = V7Generator::with(wall_at(VECTORS), Listed::new(&[0, 7, 9]), V7Options::default());
    let mut block = ids.reserve(3).unwrap();
    assert!(matches!((block.next(), block.next()), (Some(Ok(_)), Some(Ok(_)))));
    assert_eq!((block.next(), block.len()), (Some(Err(RandomError::Source)), 0));
}

#[test]
fn idgen_rfc9562_6_2_a_call_that_fails_takes_nothing() {
    let counter = |id: Uuid| (id.as_u128() >> 64 & 0xfff) << 4 | id.as_u128() >> 58 & 0xf;
    let random = Listed::flaky(&[Some(0), Some(0), None, Some(0)]);
    let ids = V7Generator::with(wall_at(VECTORS), random, V7Options::default());
    assert_eq!(ids.try_next().map(counter), Ok(0));
    assert_eq!(ids.try_next(), Err(UuidError::Random(RandomError::Source)));
    assert_eq!(ids.try_next().map(counter), Ok(1));
}

/// An iterator that skips errors must still end, and `len` must be right.
#[test]
fn idgen_rfc9562_6_2_a_block_ends_even_if_its_random_bits_fail() {
    let random = Listed::flaky(&[Some(0), Some(0), None, Some(0)]);
    let ids = V7Generator::with(wall_at(VECTORS), random, V7Options::default());
    let drawn: Vec<_> = ids.reserve(3).unwrap().take(10).collect();
    assert_eq!(drawn.len(), 3);
    // The id without random bits leaves a gap.
    assert_eq!(drawn[1], Err(RandomError::Source));
    assert_eq!(drawn[2].unwrap().as_u128() - drawn[0].unwrap().as_u128(), 2 << 58);
    let failing = ids.reserve(u16::MAX).map(|block| block.take(70_000).filter(Result::is_err).count());
    assert_eq!(failing, Ok(usize::from(u16::MAX)));
}

#[test]
fn idgen_rfc9562_6_2_steps_of_method_2_are_never_zero() {
    // The smallest and the greatest step.
    for (step, least) in [(0, 1), (u64::MAX, 1_u128 << 32)] {
        let random = Listed::new(&[1, 0xffff, step]);
        let mut ids = V7Random::new();
        let first = ids.try_next_at(VECTORS, &random).unwrap();
        let second = ids.try_next_at(VECTORS, &random).unwrap();
        assert_eq!(second.as_u128() - first.as_u128(), least);
        assert_eq!((first.unix_ms(), second.unix_ms()), (first.unix_ms(), first.unix_ms()));
    }
}

#[test]
fn idgen_rfc9562_6_2_method_2_starts_in_the_lower_half() {
    let mut ids = V7Random::new();
    let first = ids.try_next_at(VECTORS, &Fixed(u128::MAX)).unwrap();
    assert_eq!(first, Uuid::v7_of(first.unix_ms().unwrap(), 0x7ff, u64::MAX).unwrap());
    // The same is true for the first id of the next millisecond.
    let next = ids.try_next_at(VECTORS + MS, &Fixed(u128::MAX)).unwrap();
    assert_eq!(next.as_u128() >> 64 & 0xfff, 0x7ff);
}

#[test]
fn idgen_rfc9562_6_2_method_2_carries_around_version_and_variant() {
    let mut ids = V7Random::new();
    let random = Listed::new(&[0, u64::MAX >> 2, 0, 3]);
    let first = ids.try_next_at(VECTORS, &random).unwrap();
    assert_eq!(first.as_u128() >> 64 & 0xfff, 0);
    let second = ids.try_next_at(VECTORS, &random).unwrap();
    // All 62 bits were one, so the carry passes the variant and reaches `rand_a`.
    assert_eq!((second.as_u128() >> 64 & 0xfff, second.version()), (1, Some(7)));
    assert_eq!(second.as_u128() & u128::from(u64::MAX >> 2), 0);
    assert!(second > first);
}

#[test]
fn idgen_rfc9562_6_2_method_3_contains_the_fraction_of_the_millisecond() {
    let vectors = vectors();
    let vector = &vectors["v7_method3"];
    // 0.4567 ms is 456.7 µs.
    assert_eq!((vector["frac_of_ms"].as_str(), vector["bits"].as_u64()), (Some("0.4567"), Some(12)));
    let options = V7Options { method: V7Method::Precision, ..V7Options::default() };
    let precise = |nanos| {
        let ids = V7Generator::with(wall_at(VECTORS + Duration::from_nanos(nanos)), Fixed(0), options);
        let id = ids.try_next().unwrap();
        assert_eq!(id.time(), Some(VECTORS));
        u64::try_from(id.as_u128() >> 64 & 0xfff).unwrap()
    };
    assert_eq!(precise(456_700), vector["rand_a"].as_u64().unwrap());
    assert_eq!([0, 244, 245, 999_999].map(precise), [0, 0, 1, 4095]);
}

#[test]
fn idgen_rfc9562_6_2_method_3_stays_in_order_within_a_fraction() {
    let wall = wall_at(VECTORS);
    let options = V7Options { method: V7Method::Precision, ..V7Options::default() };
    let ids = V7Generator::with(&wall, SeededRandom::new(1), options);
    let mut all: Vec<Uuid> = (0..100).map(|_| ids.try_next().unwrap()).collect();
    wall.set_wall(VECTORS + Duration::from_micros(500));
    all.push(ids.try_next().unwrap());
    assert_eq!(all[100].as_u128() >> 64 & 0xfff, 2048);
    assert!(all.is_sorted_by(|a, b| a < b));
}

#[test]
fn idgen_rfc9562_6_3_node_and_clock_sequence_can_be_stored() {
    let mut store = MemStateStore::new();
    let mut start = |node| {
        TimeGenerator::restore(System, node, &SystemRandom, TimeOptions::default(), &mut store, "ids")
            .unwrap()
    };
    let first = start(None);
    // Each restart has the same node and new clock sequences.
    for run in 1..=1023 {
        let next = start(None);
        assert_eq!(next.node(), first.node());
        assert_eq!(next.clock_sequence(), (first.clock_sequence() + 16 * run) % (1 << 14));
    }
    // Another node has a random clock sequence, and replaces the stored node.
    let other = Node::from_bytes([2, 0, 0, 0, 0, 1]);
    assert_eq!(start(Some(other)).node(), other);
    assert_eq!(start(None).node(), other);
}

#[test]
fn idgen_rfc9562_6_3_other_stored_values_are_rejected() {
    let mut store = MemStateStore::new();
    store.set("ids", b"something else").unwrap();
    let start =
        TimeGenerator::restore(System, None, &SystemRandom, TimeOptions::default(), &mut store, "ids");
    assert_eq!(start.unwrap_err(), StateError::Damaged);
    assert_eq!(store.get("ids").unwrap().unwrap(), &b"something else"[..]);
}

/// A store whose writes return errors. Their values may still reach the disk.
#[derive(Default)]
struct Failing {
    store: MemStateStore,
    reaches: bool,
}

impl StateStore for Failing {
    fn get(&self, name: &str) -> Result<Option<bytes::Bytes>, StoreError> {
        self.store.get(name)
    }

    fn set(&mut self, name: &str, value: &[u8]) -> Result<(), StoreError> {
        if self.reaches {
            self.store.set(name, value)?;
        }
        Err(StoreError::Full)
    }
}

#[test]
fn idgen_p06_if_the_store_fails_there_is_no_v1_uuid() {
    fn start(store: &mut impl StateStore) -> Result<u16, StateError> {
        let options = TimeOptions::default();
        let ids = TimeGenerator::restore(System, None, &SystemRandom, options, store, "ids")?;
        Ok(ids.clock_sequence())
    }
    let mut failing = Failing::default();
    assert_eq!(start(&mut failing), Err(StateError::Store(StoreError::Full)));
    assert_eq!(failing.get("ids"), Ok(None));
    let first = start(&mut failing.store).unwrap();
    // Whether the value was written or not, the next run has its own clock sequences.
    for (reaches, runs) in [(false, 1), (true, 3)] {
        failing.reaches = reaches;
        assert_eq!(start(&mut failing), Err(StateError::Store(StoreError::Full)));
        assert_eq!(start(&mut failing.store).unwrap(), (first + 16 * runs) % (1 << 14));
    }
}

#[test]
fn idgen_p06_a_restart_with_a_clock_that_was_set_back_repeats_no_v1_uuid() {
    let mut store = MemStateStore::new();
    let wall = wall_at(Duration::ZERO);
    let mut all = BTreeSet::new();
    for run in 0..200 {
        // Each run starts at the same time, so all ticks repeat.
        wall.set_wall(VECTORS);
        let ids =
            TimeGenerator::restore(&wall, None, &SystemRandom, TimeOptions::default(), &mut store, "ids")
                .unwrap();
        for step in 0..10 {
            wall.set_wall(VECTORS + MS * (step % 3) * run);
            assert!(all.insert(ids.try_next_v1().unwrap()), "run {run}");
        }
    }
    assert_eq!(all.len(), 2000);
}

#[test]
fn idgen_rfc9562_6_3_without_a_store_the_node_is_random_each_time() {
    let start = || TimeGenerator::new(System, &SystemRandom, TimeOptions::default()).unwrap();
    let nodes: BTreeSet<Node> = (0..100).map(|_| start().node()).collect();
    assert_eq!(nodes.len(), 100);
}

#[cfg(feature = "name-based")]
#[test]
fn idgen_rfc9562_6_5_the_same_name_and_namespace_give_the_same_id() {
    for make in [Uuid::v3 as fn(_, &[u8]) -> _, Uuid::v5 as fn(_, &[u8]) -> _] {
        let id: Uuid = make(Uuid::NAMESPACE_DNS, b"example.com");
        assert_eq!(make(Uuid::NAMESPACE_DNS, b"example.com"), id);
        // Another name or another namespace gives another id.
        assert_ne!(make(Uuid::NAMESPACE_DNS, b"example.org"), id);
        assert_ne!(make(Uuid::NAMESPACE_URL, b"example.com"), id);
    }
}

#[cfg(feature = "name-based")]
#[test]
fn idgen_rfc9562_6_6_the_namespaces_of_table_3() {
    let texts = [Uuid::NAMESPACE_DNS, Uuid::NAMESPACE_URL, Uuid::NAMESPACE_OID, Uuid::NAMESPACE_X500]
        .map(|id| id.to_string());
    let expected = ["0", "1", "2", "4"].map(|digit| format!("6ba7b81{digit}-9dad-11d1-80b4-00c04fd430c8"));
    assert_eq!(texts, expected);
}

#[test]
fn idgen_rfc9562_6_10_random_nodes_have_the_multicast_bit() {
    assert_eq!(Node::random(&Fixed(0)).unwrap().to_bytes(), [1, 0, 0, 0, 0, 0]);
    assert!((0..100).all(|_| Node::random(&SystemRandom).unwrap().is_multicast()));
    assert!(!Node::from_bytes([0x02, 1, 2, 3, 4, 5]).is_multicast());
    let ids = TimeGenerator::new(System, &SystemRandom, TimeOptions::default()).unwrap();
    assert_eq!(ids.try_next_v1().unwrap().node(), Some(ids.node()));
    assert!(ids.node().is_multicast());
}

#[test]
fn idgen_rfc9562_6_11_versions_6_and_7_sort_by_time_as_bytes_and_as_text() {
    let wall = wall_at(VECTORS);
    let sixes = TimeGenerator::new(&wall, &Fixed(7), TimeOptions::default()).unwrap();
    let sevens = V7Generator::with(&wall, SeededRandom::new(1), V7Options::default());
    for make in [&(|| sixes.try_next_v6()) as &dyn Fn() -> _, &(|| sevens.try_next())] {
        let mut all: Vec<Uuid> = Vec::new();
        for step in 0..1000_u32 {
            wall.set_wall(VECTORS + Duration::from_micros(700) * (step / 3));
            all.push(make().unwrap());
        }
        assert!(all.is_sorted_by(|a, b| a < b));
        assert!(all.is_sorted_by(|a, b| a.to_bytes() < b.to_bytes()));
        assert!(all.is_sorted_by(|a, b| a.to_string() < b.to_string()));
        wall.set_wall(VECTORS);
    }
}

#[test]
fn idgen_rfc9562_6_12_any_128_bits_are_accepted() {
    let random = SeededRandom::new(3);
    for _ in 0..1000 {
        let bits = synod_idgen::random::Random::next_u128(&random).unwrap();
        let id = Uuid::from_u128(bits);
        assert_eq!(id.to_string().parse(), Ok(id));
        assert_eq!(Uuid::from_bytes(id.to_bytes()), id);
        // Other versions have no time.
        if !matches!(id.version(), Some(1 | 6 | 7)) {
            assert_eq!((id.time(), id.ticks(), id.unix_ms()), (None, None, None));
        }
    }
}
