//! What users can do with the types: keep them in statics, share them, print them, and convert ids for databases.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use synod_idgen::generator::Generator;
use synod_idgen::keeper::{Keeper, KeeperOptions};
use synod_idgen::ksuid::Ksuid;
use synod_idgen::layout::{Id, Twitter};
use synod_idgen::machine::{GrantOptions, Granted, MemGrants};
use synod_idgen::node::NodeId;
use synod_idgen::ulid::{Ulid, UlidGenerator};
use synod_idgen::uuid::{Uuid, V7Generator};
use synod_idgen::wall::{System, TimeSource};
use synod_transport::store::MemStateStore;
use synod_transport::time::Instant;

use crate::fakes::Relayed;

static V7: LazyLock<V7Generator> = LazyLock::new(V7Generator::new);
static ULIDS: LazyLock<UlidGenerator> = LazyLock::new(UlidGenerator::new);
static ORDERS: OnceLock<Arc<Generator<Twitter>>> = OnceLock::new();

#[test]
fn generators_can_be_statics() {
    let node = NodeId::new(7).unwrap();
    let orders = ORDERS.get_or_init(|| Arc::new(Generator::with_clock(node, System).unwrap()));
    let threads = [(); 4].map(|()| std::thread::spawn(|| (V7.try_next(), ULIDS.try_next(), orders.next())));
    let ids = threads.map(|thread| thread.join().unwrap());
    let uuids: BTreeSet<Uuid> = ids.iter().map(|(uuid, ..)| uuid.unwrap()).collect();
    let ulids: BTreeSet<Ulid> = ids.iter().map(|(_, ulid, _)| ulid.unwrap()).collect();
    let orders: BTreeSet<Id<Twitter>> = ids.iter().map(|(.., order)| order.unwrap()).collect();
    assert_eq!((uuids.len(), ulids.len(), orders.len()), (4, 4, 4));
}

/// A clock without `Debug`.
struct Hidden;

impl TimeSource for Hidden {
    fn wall(&self) -> Duration {
        System.wall()
    }
    fn monotonic(&self) -> Instant {
        Instant::ZERO
    }
}

fn shown(value: &(impl Debug + Send)) -> String {
    format!("{value:?}")
}

#[test]
fn generators_can_be_printed_even_if_their_clock_or_grantor_cannot() {
    let builder = Generator::builder(NodeId::<Twitter>::new(7).unwrap());
    let keeper =
        Keeper::start(builder.build(Hidden).unwrap(), MemStateStore::new(), KeeperOptions::default())
            .unwrap();
    let text = shown(&keeper);
    assert!(text.starts_with("Keeper { shared: Generator { node: Snowflake node 7"), "{text}");
    assert!(shown(&keeper.shared().buffered(8)).starts_with("Buffered { length: 8"));
    let grants = Relayed(MemGrants::<Twitter, _>::new(3..=3, Duration::from_secs(10), System), |_, _| {});
    let granted = Granted::start(grants, Hidden, System, GrantOptions::default()).unwrap();
    let text = shown(&granted);
    assert!(text.starts_with("Granted { generator: Generator { node: Snowflake node 3"), "{text}");
}

#[test]
fn ids_can_be_converted_to_database_columns_and_back() {
    type Shop = Twitter<1_700_000_000_000>;
    let id = Id::<Shop>::from_u64(i64::MAX.unsigned_abs()).unwrap();
    assert_eq!(i64::from(id), i64::MAX);
    assert_eq!(Id::<Shop>::try_from(i64::from(id)), Ok(id));
    assert_eq!(u64::from(id), i64::MAX.unsigned_abs());
    assert_eq!(u32::from(id.node()), 1023);
    let id = Ksuid::from_parts(1, 2);
    assert_eq!(Ksuid::from(<[u8; 20]>::from(id)), id);
    let id = Uuid::from_u128(3);
    assert_eq!(Uuid::from(<[u8; 16]>::from(id)), id);
}

#[test]
fn long_ids_take_no_more_room_than_their_bytes() {
    assert_eq!([size_of::<Option<Uuid>>(), size_of::<Option<Ulid>>(), size_of::<Ksuid>()], [17, 17, 20]);
}

#[test]
fn a_uuid_offers_what_users_of_the_crate_uuid_call() {
    const TEXT: &str = "550e8400-e29b-41d4-a716-4466554400ff";
    let (ours, theirs) = (synod_idgen::uuid!(TEXT), ::uuid::Uuid::parse_str(TEXT).unwrap());
    assert_eq!(format!("{ours:x} {ours:X}"), format!("{theirs:x} {theirs:X}"));
    assert_eq!((ours.as_bytes(), String::from(ours)), (theirs.as_bytes(), TEXT.to_owned()));
    assert_eq!(Uuid::try_from(&theirs.as_bytes()[..]).unwrap(), ours);
    assert!(Uuid::try_from(&theirs.as_bytes()[1..]).is_err());
    for form in [theirs.simple().to_string(), theirs.braced().to_string(), theirs.urn().to_string()] {
        assert_eq!(form.parse(), Ok(ours));
    }
    for wrong in [&TEXT[1..], &format!("{TEXT}0"), &TEXT.replace('-', "0"), &TEXT.replace('f', "-")] {
        assert_eq!(Uuid::from_literal(wrong), None, "{wrong}");
    }
    let error = serde_json::from_str::<Uuid>("\"550e\"").unwrap_err().to_string();
    assert!(error.starts_with("not a UUID: expected 36 characters"), "{error}");
}
