//! Columns through rusqlite.

use rusqlite::types::FromSql;
use rusqlite::{Connection, ToSql};
use synod_clock::smear::TaiTime;
use synod_clock::{NodeTimestamp, SqlTimestamp, Timestamp, UnixTime};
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
    check::<SqlTimestamp>("TEXT");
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
        (error::<Ksuid>(Ksuid::MAX.to_string()), "read a `String` and parse it"),
        (error::<i64>(Id::<Discord>::from_u64(1 << 63).unwrap()), "too large for a BIGINT"),
    ] {
        assert!(error.to_string().contains(words), "{error}");
    }
}

fn read_time(expression: &str) -> rusqlite::Result<UnixTime> {
    Connection::open_in_memory().unwrap().query_row(&format!("SELECT {expression}"), [], |row| row.get(0))
}

#[test]
fn unix_times_are_read_from_text_as_sqlite_reads_it() {
    for text in [
        "2024-02-29",
        "2024-02-29 12:34",
        "2024-02-29 12:34:56",
        "2024-02-29T12:34:56.789Z",
        "2024-02-29 12:34:56.5 -03:30",
        "2024-02-29T00:04+14:00",
        "1969-12-31 23:59:59.250",
        "1678-01-01 00:00:00",
    ] {
        let by_sqlite = format!("CAST(round(unixepoch('{text}', 'subsec') * 1000) AS INTEGER) * 1000000");
        assert_eq!(read_time(&format!("'{text}'")).unwrap(), read_time(&by_sqlite).unwrap(), "{text}");
    }
    assert_eq!(read_time("CURRENT_TIMESTAMP").unwrap().as_nanos() % 1_000_000_000, 0);
    assert_eq!(read_time("'1970-01-01T00:00:00.123456789Z'").unwrap().as_nanos(), 123_456_789);
    assert_eq!(read_time("'2262-04-11 23:47:16.854775807'").unwrap(), UnixTime::MAX);
}

#[test]
fn text_that_is_no_unix_time_is_an_error() {
    for text in [
        "",
        "now",
        "1700000000",
        "-5",
        "12:34:56",
        "2023-02-29",
        "24-02-29",
        "2024-02-29 ",
        "2024-02-29 12",
        "2024-02-29 24:00:00",
        "2024-02-29 12:34.5",
        "2024-02-29 12:34:56.",
        "2024-02-29 12:34:56+",
        "2024-02-29 12:34:56+2",
        "2024-02-29 12:34:56Z+02",
        "2024-02-29 12:34:56 CET",
        "2024-02-é9 12:34:56",
        "2262-04-11 23:47:16.854775808",
        "0001-01-01",
    ] {
        let error = read_time(&format!("'{text}'")).unwrap_err().to_string();
        assert!(error.contains("1677 to 2262"), "{text}: {error}");
    }
    assert!(read_time("strftime('%s', 'now')").is_err());
    assert!(read_time("julianday()").is_err());
}

#[test]
fn a_sql_timestamp_is_bound_as_the_text_of_sqlite() {
    let db = Connection::open_in_memory().unwrap();
    let text = |expression: &str, time: UnixTime| -> String {
        db.query_row(&format!("SELECT {expression}"), [SqlTimestamp::from(time)], |row| row.get(0)).unwrap()
    };
    let (whole, half) = (UnixTime::from_secs(1_700_000_000), UnixTime::from_millis(-500));
    assert_eq!([text("?", whole), text("datetime(?)", whole)], ["2023-11-14 22:13:20"; 2]);
    assert_eq!([text("?", half), text("datetime(?, 'subsec')", half)], ["1969-12-31 23:59:59.500"; 2]);
    for time in [UnixTime::MIN, UnixTime::EPOCH, UnixTime::MAX] {
        assert_eq!(read_time(&format!("'{}'", text("?", time))).unwrap(), time);
    }
}
