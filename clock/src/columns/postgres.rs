//! Reads times through sqlx: from integers in any database, and from PostgreSQL's `timestamptz` and `timestamp`. In the binary format, those
//! are microseconds since 2000 as a `bigint`.

use sqlx::error::BoxDynError;
use sqlx::{Database, Decode, Type, TypeInfo as _, ValueRef as _};

use crate::UnixTime;

/// 2000-01-01 in microseconds since 1970.
const EPOCH_MICROS: i64 = 946_684_800_000_000;

impl<DB: Database> Type<DB> for UnixTime
where
    i64: Type<DB>,
{
    fn type_info() -> DB::TypeInfo {
        i64::type_info()
    }

    fn compatible(column: &DB::TypeInfo) -> bool {
        i64::compatible(column) || is_timestamp::<DB>(column.name())
    }
}

impl<'r, DB: Database> Decode<'r, DB> for UnixTime
where
    i64: Decode<'r, DB>,
{
    fn decode(value: DB::ValueRef<'r>) -> Result<Self, BoxDynError> {
        #[cfg(feature = "sqlx-postgres")]
        if let Some(time) = driver::from_text::<DB>(&value) {
            return time;
        }
        let is_timestamp = is_timestamp::<DB>(value.type_info().name());
        let number = i64::decode(value)?;
        if is_timestamp { from_micros(number) } else { Ok(Self::from_nanos(number)) }
    }
}

/// MySQL has a `TIMESTAMP` too, in another format.
fn is_timestamp<DB: Database>(name: &str) -> bool {
    DB::NAME == "PostgreSQL" && matches!(name, "TIMESTAMPTZ" | "TIMESTAMP")
}

fn from_micros(micros: i64) -> Result<UnixTime, BoxDynError> {
    let nanos = match micros {
        // The two infinities.
        i64::MIN | i64::MAX => Some(micros),
        _ => micros.checked_add(EPOCH_MICROS).and_then(|micros| micros.checked_mul(1000)),
    };
    nanos
        .map(UnixTime::from_nanos)
        .ok_or_else(|| "the timestamp is outside a UnixTime's range, 1677 to 2262".into())
}

/// What needs the driver's own types.
#[cfg(feature = "sqlx-postgres")]
mod driver {
    use core::any::Any;

    use sqlx::encode::IsNull;
    use sqlx::postgres::types::Oid;
    use sqlx::postgres::{PgArgumentBuffer, PgHasArrayType, PgTypeInfo, PgValue, PgValueFormat, PgValueRef};
    use sqlx::{Encode, Postgres, TypeInfo as _, Value as _};

    use super::super::text;
    use super::super::timestamp::SqlTimestamp;
    use super::{BoxDynError, Database, Decode, EPOCH_MICROS, Type, UnixTime, is_timestamp};

    /// From PostgreSQL's `pg_type.dat`.
    const TIMESTAMPTZ: Oid = Oid(1184);
    const TIMESTAMPTZ_ARRAY: Oid = Oid(1185);

    /// `None` unless PostgreSQL has sent the value as text. Its type doesn't help: sqlx calls the elements of such an array `bigint`.
    pub(super) fn from_text<DB: Database>(value: &DB::ValueRef<'_>) -> Option<Result<UnixTime, BoxDynError>> {
        let owned = (DB::NAME == Postgres::NAME).then(|| sqlx::ValueRef::to_owned(value))?;
        let value = (&owned as &dyn Any).downcast_ref::<PgValue>()?.as_ref();
        (value.format() == PgValueFormat::Text).then(|| {
            let text = value.as_str()?;
            text.parse().map(UnixTime::from_nanos).or_else(|_| text::parse(text))
        })
    }

    impl PgHasArrayType for UnixTime {
        fn array_type_info() -> PgTypeInfo {
            i64::array_type_info()
        }

        fn array_compatible(column: &PgTypeInfo) -> bool {
            i64::array_compatible(column)
                || column.name().strip_suffix("[]").is_some_and(is_timestamp::<Postgres>)
        }
    }

    impl Type<Postgres> for SqlTimestamp {
        fn type_info() -> PgTypeInfo {
            PgTypeInfo::with_oid(TIMESTAMPTZ)
        }

        fn compatible(column: &PgTypeInfo) -> bool {
            <UnixTime as Type<Postgres>>::compatible(column)
        }
    }

    impl PgHasArrayType for SqlTimestamp {
        fn array_type_info() -> PgTypeInfo {
            PgTypeInfo::with_oid(TIMESTAMPTZ_ARRAY)
        }

        fn array_compatible(column: &PgTypeInfo) -> bool {
            UnixTime::array_compatible(column)
        }
    }

    impl Encode<'_, Postgres> for SqlTimestamp {
        fn encode_by_ref(&self, buffer: &mut PgArgumentBuffer) -> Result<IsNull, BoxDynError> {
            let micros = match UnixTime::from(*self).as_nanos() {
                infinite @ (i64::MIN | i64::MAX) => infinite,
                // The first nanoseconds are rounded up, or they couldn't be read back.
                nanos => nanos.div_euclid(1000).max(i64::MIN / 1000) - EPOCH_MICROS,
            };
            Encode::<Postgres>::encode(micros, buffer)
        }
    }

    impl Decode<'_, Postgres> for SqlTimestamp {
        fn decode(value: PgValueRef<'_>) -> Result<Self, BoxDynError> {
            <UnixTime as Decode<Postgres>>::decode(value).map(Self::from)
        }
    }
}
