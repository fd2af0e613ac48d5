//! Programs for the release 9390a1f. Lines that end in `// edited` follow `docs/upgrade-9390a1f.md`.
#![allow(deprecated, reason = "these are old programs")]

use std::time::Duration;

use synod_idgen::codec::{base32hex, base58, base62, crockford, decimal, hex};
use synod_idgen::generator::{Block, Generator, GeneratorError, Lane};
use synod_idgen::keeper::{self, Keeper, KeeperError, KeeperOptions};
use synod_idgen::layout::{Layout, Position, Snowflake, Twitter};
use synod_idgen::machine::{CoarseUptime, GrantHold, GrantOptions, Granted, MemGrants, Monotonic, Uptime};
use synod_idgen::node::{Always, Hold, NodeId};
use synod_idgen::random::SystemRandom;
use synod_idgen::ulid::{UlidBlock, UlidGenerator};
use synod_idgen::uuid::{Uuid, V7Block, V7Generator, namespace};
use synod_idgen::wall::{self, Seam, Wall};
use synod_transport::store::{MemStateStore, StateStore as _};
use synod_transport::time::ManualTime;

const NOW: Duration = Duration::from_millis(1_767_225_600_123);

#[test]
fn alphabets_are_modules() {
    macro_rules! check {
        ($($module:ident: $text:literal),*) => {$(
            let (short, long) = ($module::encode_u64(61).to_string(), $module::encode_u128(61).to_string());
            assert!(short.ends_with($text) && long.ends_with($text), "{short}");
            assert_eq!((short.len(), long.len()), ($module::WIDTH_U64, $module::WIDTH_U128));
            assert_eq!(($module::decode_u64(&short), $module::decode_u128(&long)), (Ok(61), Ok(61)));
        )*};
    }
    check!(crockford: "1X", base32hex: "1T", base58: "24", base62: "0z", hex: "3d", decimal: "61");
    assert_eq!(crockford::decode_u64_with_aliases("00000000000O4"), Ok(4));
    assert_eq!(crockford::decode_u128_with_aliases(&format!("{:O>26}", 4)), Ok(4));
}

#[test]
fn generators_have_their_old_methods() {
    struct Lost;
    impl Hold for Lost {
        fn is_held(&self) -> bool {
            false
        }
    }
    fn read(wall: &impl Wall) -> Duration {
        wall.now()
    }

    let (node, time) = (NodeId::<Snowflake>::new(7).unwrap(), ManualTime::default());
    time.advance(NOW);
    let ids = Generator::builder(node).build(Seam(&time)).unwrap();
    assert_eq!(read(ids.wall()), NOW);
    let block: Block<Twitter> = ids.reserve(3).unwrap();
    let mut lane: Lane<'_, Twitter, _, Always> = ids.lane(8);
    assert!(block.last() < lane.try_next().ok());

    let wall: wall::FromFn<_> = wall::from_fn(|| NOW);
    let ids = Generator::builder(node).hold(Lost).build(wall).unwrap();
    assert_eq!((ids.hold().is_held(), ids.try_next()), (false, Err(GeneratorError::NotHeld)));
    assert_eq!(Snowflake::<5>::EPOCH_MS, 5);
}

#[test]
fn a_ceiling_is_stored_inspected_and_overruled_under_the_name_of_its_node() {
    let node = NodeId::<Twitter>::new(7).unwrap();
    let ids = Generator::builder(node).build(wall::from_fn(|| NOW)).unwrap();
    let keeper = Keeper::start(ids, MemStateStore::new(), KeeperOptions::of_node(node)).unwrap(); // edited
    assert!(!keeper.is_due());
    let (ceiling, mut store) = (keeper.generator().ceiling(), keeper.into_store());

    let kept = keeper::inspect(&store, "idgen-node-7").unwrap().unwrap();
    assert_eq!((kept.node, kept.ceiling, kept.turn), (7, ceiling.as_u64(), 1));
    assert_eq!(kept.time, NOW + Duration::from_secs(2));
    keeper::overrule(&mut store, "idgen-node-7", node, Position::at(NOW)).unwrap();
    let kept = keeper::inspect(&store, "idgen-node-7").unwrap().unwrap();
    assert_eq!((kept.time, kept.turn), (NOW, 2));

    assert_eq!(keeper::inspect(&store, "idgen"), Ok(None));
    store.set("idgen", b"41").unwrap();
    assert_eq!(keeper::inspect(&store, "idgen"), Err(KeeperError::Damaged)); // edited
}

#[test]
fn leases_are_timed_by_the_uptime() {
    fn read(clock: &impl Monotonic) -> Duration {
        Monotonic::now(clock)
    }
    assert!(read(&CoarseUptime::new()) <= Uptime::default().now());
    let grantor = MemGrants::<Twitter, _>::new(0..=3, Duration::from_secs(600), Uptime::default());
    let granted = Granted::start(grantor, wall::System, Uptime::default(), GrantOptions::default()).unwrap();
    let hold: &GrantHold<Uptime> = granted.generator().hold();
    assert!(hold.is_held());
}

#[test]
fn long_ids_have_their_old_blocks_and_constants() {
    let (uuids, ulids) = (V7Generator::new(), UlidGenerator::new());
    let uuids: V7Block<'_, SystemRandom> = uuids.reserve(3).unwrap();
    let ulids: UlidBlock<'_, SystemRandom> = ulids.reserve(4).unwrap();
    assert_eq!((uuids.len(), ulids.len()), (3, 4));
    assert_eq!(
        Uuid::v5(namespace::DNS, b"www.example.com").to_string(),
        "2ed6657d-e927-568b-95e1-2665a8aea6a2"
    );
    assert_eq!(
        [namespace::URL, namespace::OID, namespace::X500],
        [Uuid::NAMESPACE_URL, Uuid::NAMESPACE_OID, Uuid::NAMESPACE_X500]
    );
    assert_eq!(synod_idgen::ksuid::EPOCH_SECONDS, 1_400_000_000);
}
