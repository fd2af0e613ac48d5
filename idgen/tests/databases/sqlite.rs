//! Columns through rusqlite.

use rusqlite::types::FromSql;
use rusqlite::{Connection, ToSql};
use synod_clock::smear::TaiTime;
use synod_clock::{NodeTimestamp, Timestamp, UnixTime};
use synod_idgen::layout::Discord;
use synod_idgen::{Id, Ksuid, SnowflakeId, Ulid, Uuid};

use crate::values::Value;

fn check<T: Value + ToSql + FromSql>(column: &str) {
    let db = Connection::open_in_memory().unwrap();
    db.execute(&format!("CREATE TABLE ids (id {column}) STRICT"), []).unwrap();
    for value in T::many() {
        db.execute("INSERT INTO ids VALUES (?)", [value]).unwrap();
    }
    let mut sorted = db.prepare("SELECT id FROM ids ORDER BY id").unwrap();
    let read: Result<Vec<T>, _> = sorted.query_map([], |row| row.get(0)).unwrap().collect();
    assert_eq!(read.unwrap(), T::sorted());
}

#[test]
fn columns_sort_like_their_values() {
    check::<Uuid>("BLOB");
    check::<Ulid>("BLOB");
    check::<Ksuid>("BLOB");
    check::<SnowflakeId>("INTEGER");
    check::<UnixTime>("INTEGER");
    check::<TaiTime>("INTEGER");
    check::<Timestamp>("BLOB");
    check::<NodeTimestamp>("BLOB");
}

#[test]
fn values_that_do_not_fit_are_errors() {
    fn error<T: FromSql + std::fmt::Debug>(value: impl ToSql) -> rusqlite::Error {
        let db = Connection::open_in_memory().unwrap();
        db.query_row("SELECT ?", [value], |row| row.get::<_, T>(0)).unwrap_err()
    }
    for (error, words) in [
        (error::<SnowflakeId>(-1), "negative"),
        (error::<Uuid>([0; 15]), "expected 16 bytes, but the column has 15"),
        (error::<NodeTimestamp>([0; 8]), "expected 16 bytes, but the column has 8"),
        (error::<Ksuid>(Ksuid::MAX.to_string()), "Invalid column type Text"),
        (error::<i64>(Id::<Discord>::from_u64(1 << 63).unwrap()), "too large for a BIGINT"),
    ] {
        assert!(error.to_string().contains(words), "{error}");
    }
}
