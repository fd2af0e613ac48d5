//! Columns through sqlx, on the server that `SYNOD_POSTGRES_URL` names.

use sqlx::postgres::PgHasArrayType;
use sqlx::{AssertSqlSafe, Connection as _, Decode, Encode, PgConnection, Postgres, Row as _, Type};
use sqlx::{query, query_scalar, raw_sql};
use synod_clock::smear::TaiTime;
use synod_clock::{NodeTimestamp, Timestamp, UnixTime};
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
