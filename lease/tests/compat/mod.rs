//! What releases have stored still opens. Format version 1 had no leases.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::Path;
use std::time::Duration;

use synod_lease::local::{Local, LocalError};
use synod_lease::table::{Acquire, Mode, Operation, Refused, Table};
use synod_transport::store::{MemStateStore, StateStore as _};
use synod_transport::time::ManualTime;
use synod_wal::FileStateStore;

const TTL: Duration = Duration::from_secs(10);

fn acquire(name: &str, owner: &str) -> Operation {
    Operation::Acquire(Acquire::new(name, owner, TTL))
}

#[test]
fn the_store_of_a_crashed_process_opens_and_keeps_its_layout() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compat/fixtures/v2/crashed");
    std::fs::copy(fixture.join("synod-lease.state"), folder.path().join("synod-lease.state")).unwrap();
    let open = || FileStateStore::open(folder.path()).unwrap();

    let clock = ManualTime::default();
    let mut locks = Local::with_clock(open(), &clock).unwrap();
    let left = Duration::from_millis(700);
    assert_eq!(locks.apply(&acquire("a", "new")), Err(LocalError::Restarted { left }));
    clock.advance(left);
    let claim = locks.apply(&acquire("a", "new")).unwrap();
    assert_eq!(claim.token, Some(65_538));
    drop(locks);

    // A rollback reads exactly these two numbers.
    let (store, record) = (open(), [131_074_u64.to_le_bytes(), 10_000_000_000_u64.to_le_bytes()].concat());
    assert_eq!(store.get("synod-lease").unwrap().unwrap(), record);
    assert_eq!(store.get("synod-lease-version").unwrap().unwrap(), [2, 0, 0, 0][..]);
}

#[test]
fn a_newer_format_is_refused_by_name() {
    let mut store = MemStateStore::new();
    store.set("synod-lease-version", &[3, 0, 0, 0]).unwrap();
    store.set("synod-lease", &[0; 16]).unwrap();
    assert_eq!(
        Local::open(store).unwrap_err().to_string(),
        "the record \"synod-lease\" has format version 3, but this program reads only version 2"
    );
}

#[test]
fn a_table_opens_and_keeps_its_layout() {
    let bytes = include_bytes!("fixtures/v2/table.postcard");
    let mut table: Table = postcard::from_bytes(bytes).unwrap();
    assert_eq!(postcard::to_stdvec(&table).unwrap(), bytes);
    let claims: Vec<_> =
        table.claims("a").map(|(_, it)| (it.owner(), it.token(), it.mode(), it.ttl())).collect();
    assert_eq!(claims, [("first", Some(2), Mode::Exclusive, TTL), ("second", None, Mode::Shared, TTL)]);
    let (id, first) = table.claims("a").next().unwrap();
    assert_eq!(first.items().collect::<Vec<_>>(), [("address", &b"here"[..])]);

    let mut apply = |index, operation| table.apply(index, &operation, &mut Vec::new());
    assert_eq!(apply(8, Operation::Renew(id)), Err(Refused::Revoked));
    let within = TTL + Duration::from_secs(2);
    assert_eq!(apply(9, acquire("a", "third")), Err(Refused::Held { by: "first".to_owned(), within }));
    assert_eq!(apply(10, acquire("b", "third")).unwrap().token, Some(10));
}
