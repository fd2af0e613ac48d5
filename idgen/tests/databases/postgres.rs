//! Columns through sqlx, on the server that `SYNOD_POSTGRES_URL` names.

use sqlx::postgres::{PgHasArrayType, PgRow};
use sqlx::{AssertSqlSafe, Connection as _, Decode, Encode, PgConnection, Postgres, Row as _, Type};
use sqlx::{query, query_scalar, raw_sql};
use synod_clock::smear::TaiTime;
use synod_clock::{NodeTimestamp, SqlTimestamp, Timestamp, UnixTime};
use synod_idgen::layout::Discord;
use synod_idgen::{Id, Ksuid, SnowflakeId, Ulid, Uuid};

use crate::values::Value;

async fn connect() -> PgConnection {
    let url = std::env::var("SYNOD_POSTGRES_URL").expect("SYNOD_POSTGRES_URL must name a PostgreSQL server");
    PgConnection::connect(&url).await.unwrap()
}

async fn check<T>(column: &str)
where
    T: Value + Type<Postgres> + PgHasArrayType + for<'a> Encode<'a, Postgres> + for<'a> Decode<'a, Postgres>,
{
    const SORTED: &str = "SELECT id FROM ids ORDER BY id";
    let db = &mut connect().await;
    raw_sql(AssertSqlSafe(format!("CREATE TEMP TABLE ids (id {column})"))).execute(&mut *db).await.unwrap();
    query("INSERT INTO ids SELECT unnest($1)").bind(T::many()).execute(&mut *db).await.unwrap();
    assert_eq!(query_scalar::<_, T>(SORTED).fetch_all(&mut *db).await.unwrap(), T::sorted());
    // Without a prepared statement, the server sends text.
    let rows = raw_sql(SORTED).fetch_all(&mut *db).await.unwrap();
    assert_eq!(Vec::from_iter(rows.iter().map(|row| row.get::<T, _>(0))), T::sorted());
    let page = query_scalar::<_, Vec<T>>("SELECT array_agg(id ORDER BY id) FROM ids WHERE id > $1");
    assert_eq!(page.bind(T::sorted()[989]).fetch_one(db).await.unwrap(), T::sorted()[990..]);
}

#[tokio::test]
async fn columns_sort_like_their_values() {
    check::<Uuid>("uuid").await;
    check::<Ulid>("uuid").await;
    check::<Ksuid>("bytea").await;
    check::<SnowflakeId>("bigint").await;
    check::<UnixTime>("bigint").await;
    check::<SqlTimestamp>("timestamptz").await;
    check::<SqlTimestamp>("timestamp").await;
    check::<TaiTime>("bigint").await;
    check::<Timestamp>("bytea").await;
    check::<NodeTimestamp>("bytea").await;
}

#[tokio::test]
async fn the_text_of_ksuids_sorts_only_with_the_collation_c() {
    let db = &mut connect().await;
    let texts = |ids: Vec<Ksuid>| Vec::from_iter(ids.iter().map(Ksuid::to_string));
    for (collation, sorts) in [("en-x-icu", false), ("C", true)] {
        let sql = format!(r#"SELECT id FROM unnest($1) AS id ORDER BY id COLLATE "{collation}""#);
        let read = query_scalar::<_, String>(AssertSqlSafe(sql)).bind(texts(Ksuid::many()));
        assert_eq!(read.fetch_all(&mut *db).await.unwrap() == texts(Ksuid::sorted()), sorts, "{collation}");
    }
}

#[tokio::test]
async fn the_server_shows_the_same_text_for_uuids_and_snowflakes() {
    let (uuid, id) = (Uuid::many()[0], SnowflakeId::many()[0]);
    let text = query_scalar::<_, String>("SELECT $1::text || ' ' || $2::text").bind(uuid).bind(id);
    assert_eq!(text.fetch_one(&mut connect().await).await.unwrap(), format!("{uuid} {id}"));
}

#[tokio::test]
async fn values_that_do_not_fit_are_errors() {
    let db = &mut connect().await;
    let row = query(r"SELECT -1::bigint, '\x0102'::bytea, 'text'").fetch_one(&mut *db).await.unwrap();
    let large = query("SELECT $1").bind(Id::<Discord>::from_u64(1 << 63).unwrap()).execute(db).await;
    for (error, words) in [
        (row.try_get::<SnowflakeId, _>(0).unwrap_err(), "negative"),
        (row.try_get::<Ksuid, _>(1).unwrap_err(), "expected 20 bytes, but the column has 2"),
        (row.try_get::<Timestamp, _>(1).unwrap_err(), "expected 8 bytes, but the column has 2"),
        (row.try_get::<Uuid, _>(2).unwrap_err(), "mismatched types"),
        (large.unwrap_err(), "too large for a BIGINT"),
    ] {
        assert!(error.to_string().contains(words), "{error}");
    }
}

/// 2024-02-29 12:34:56.789012 UTC.
const LEAP_DAY: UnixTime = UnixTime::from_nanos(1_709_210_096_789_012_000);

/// Reads an expression in the binary format and as text, alone and in an array.
async fn read_time(db: &mut PgConnection, expression: &str) -> [Result<UnixTime, sqlx::Error>; 4] {
    let sql = || AssertSqlSafe(format!("SELECT {expression}, ARRAY[{expression}]"));
    let binary = query(sql()).fetch_one(&mut *db).await.unwrap();
    let text = raw_sql(sql()).fetch_one(db).await.unwrap();
    let element = |row: &PgRow| row.try_get::<Vec<UnixTime>, _>(1).map(|times| times[0]);
    [binary.try_get(0), text.try_get(0), element(&binary), element(&text)]
}

#[tokio::test]
async fn unix_times_are_read_from_timestamps() {
    let db = &mut connect().await;
    // In 1900, Amsterdam's offset had seconds.
    for zone in ["UTC", "Asia/Kolkata", "America/St_Johns", "Europe/Amsterdam"] {
        raw_sql(AssertSqlSafe(format!("SET TIME ZONE '{zone}'"))).execute(&mut *db).await.unwrap();
        for (expression, expected) in [
            ("timestamptz '2024-02-29 14:34:56.789012+02'", LEAP_DAY),
            ("timestamp '2024-02-29 12:34:56.789012'", LEAP_DAY),
            ("timestamptz '1969-12-31 23:59:59.5Z'", UnixTime::from_millis(-500)),
            ("timestamptz '1900-01-01 00:00Z'", UnixTime::from_secs(-2_208_988_800)),
            ("timestamptz 'infinity'", UnixTime::MAX),
            ("timestamp '-infinity'", UnixTime::MIN),
            ("-5::bigint", UnixTime::from_nanos(-5)),
        ] {
            let read = read_time(db, &format!("({expression})")).await.map(Result::unwrap);
            assert_eq!(read, [expected; 4], "{expression} in {zone}");
        }
    }
    let null = query_scalar::<_, Option<UnixTime>>("SELECT NULL::timestamptz").fetch_one(db).await;
    assert_eq!(null.unwrap(), None);
}

#[tokio::test]
async fn timestamps_that_are_no_unix_time_are_errors() {
    let db = &mut connect().await;
    for (expression, words) in [
        ("timestamptz '2263-01-01Z'", "1677 to 2262"),
        ("timestamptz '294276-01-01Z'", "1677 to 2262"),
        ("timestamptz '1677-01-01Z'", "1677 to 2262"),
        ("timestamptz '2000-01-01Z BC'", "1677 to 2262"),
        ("date '2024-02-29'", "mismatched types"),
        ("interval '1 day'", "mismatched types"),
    ] {
        for read in read_time(db, expression).await {
            let error = read.unwrap_err().to_string();
            assert!(error.contains(words), "{expression}: {error}");
        }
    }
}

#[tokio::test]
async fn a_sql_timestamp_is_bound_as_the_same_instant() {
    let db = &mut connect().await;
    for (time, expected) in [
        (LEAP_DAY.shifted(999), "2024-02-29 12:34:56.789012+00"),
        (UnixTime::from_nanos(-1), "1969-12-31 23:59:59.999999+00"),
        (UnixTime::MIN.shifted(1), "1677-09-21 00:12:43.145225+00"),
        (UnixTime::MIN, "-infinity"),
        (UnixTime::MAX, "infinity"),
    ] {
        let text = query_scalar::<_, String>("SELECT $1::text").bind(SqlTimestamp::from(time));
        assert_eq!(text.fetch_one(&mut *db).await.unwrap(), expected);
    }
    // The server never takes nanoseconds for a timestamp.
    let error = query("SELECT now() > $1").bind(LEAP_DAY).execute(db).await.unwrap_err();
    assert!(error.to_string().contains("timestamp with time zone > bigint"), "{error}");
}
