//! Times and timestamps as columns of a database. Each column sorts like its values.
//!
//! A hybrid timestamp is stored as bytes. As a `BIGINT`, it would turn negative in 2041 with the default resolution.

#[cfg(feature = "sqlx")]
mod postgres;
#[cfg(feature = "rusqlite")]
mod sqlite;
#[cfg(any(feature = "sqlx-postgres", feature = "rusqlite"))]
mod text;
#[cfg(any(feature = "sqlx-postgres", feature = "rusqlite"))]
pub(crate) mod timestamp;

use crate::UnixTime;
use crate::hybrid::{NodeTimestamp, Resolution, Timestamp};
#[cfg(feature = "smear")]
use crate::smear::TaiTime;

type Error = Box<dyn core::error::Error + Send + Sync>;

/// Binds a type as another one, which the driver already knows. `$store` must preserve the order.
macro_rules! parameter {
    ($type:ty $(where $parameter:ident: $bound:path)?, $stored:ty, $store:expr) => {
        #[cfg(feature = "sqlx")]
        impl<'q, DB: sqlx::Database, $($parameter: $bound)?> sqlx::Encode<'q, DB> for $type
        where
            $stored: sqlx::Encode<'q, DB>,
        {
            fn encode_by_ref(&self, buffer: &mut DB::ArgumentBuffer) -> Result<sqlx::encode::IsNull, Error> {
                <$stored as sqlx::Encode<'q, DB>>::encode($store(*self).into(), buffer)
            }
        }

        #[cfg(feature = "rusqlite")]
        impl<$($parameter: $bound)?> rusqlite::ToSql for $type {
            fn to_sql(&self) -> rusqlite::Result<rusqlite::types::ToSqlOutput<'_>> {
                Ok(<$stored>::from($store(*self)).into())
            }
        }
    };
}

/// Like `parameter`, and reads the type from the same column. `$load` may fail.
macro_rules! column {
    ($type:ty $(where $parameter:ident: $bound:path)?, $stored:ty, $store:expr, $load:expr) => {
        parameter!($type $(where $parameter: $bound)?, $stored, $store);

        #[cfg(feature = "sqlx")]
        impl<DB: sqlx::Database, $($parameter: $bound)?> sqlx::Type<DB> for $type
        where
            $stored: sqlx::Type<DB>,
        {
            fn type_info() -> DB::TypeInfo {
                <$stored>::type_info()
            }

            fn compatible(column: &DB::TypeInfo) -> bool {
                <$stored>::compatible(column)
            }
        }

        #[cfg(feature = "sqlx")]
        impl<'r, DB: sqlx::Database, $($parameter: $bound)?> sqlx::Decode<'r, DB> for $type
        where
            $stored: sqlx::Decode<'r, DB>,
        {
            fn decode(value: DB::ValueRef<'r>) -> Result<Self, Error> {
                $load(<$stored as sqlx::Decode<'r, DB>>::decode(value)?)
            }
        }

        #[cfg(feature = "sqlx-postgres")]
        impl<$($parameter: $bound)?> sqlx::postgres::PgHasArrayType for $type {
            fn array_type_info() -> sqlx::postgres::PgTypeInfo {
                <$stored>::array_type_info()
            }
        }

        #[cfg(feature = "rusqlite")]
        impl<$($parameter: $bound)?> rusqlite::types::FromSql for $type {
            fn column_result(value: rusqlite::types::ValueRef<'_>) -> rusqlite::types::FromSqlResult<Self> {
                $load(<$stored>::column_result(value)?).map_err(rusqlite::types::FromSqlError::Other)
            }
        }
    };
}

// The modules `postgres` and `sqlite` read it.
parameter!(UnixTime, i64, Self::as_nanos);
#[cfg(feature = "smear")]
column!(TaiTime, i64, Self::as_nanos, |nanos| Ok::<_, Error>(Self::from_nanos(nanos)));
column!(Timestamp<L> where L: Resolution, Vec<u8>, Self::to_bytes, |bytes: Vec<u8>| exactly(&bytes).map(Self::from_bytes));
column!(NodeTimestamp<u64, L> where L: Resolution, Vec<u8>, Self::to_bytes, |bytes: Vec<u8>| exactly(&bytes).map(Self::from_bytes));

fn exactly<const N: usize>(bytes: &[u8]) -> Result<[u8; N], Error> {
    bytes.try_into().map_err(|_| format!("expected {N} bytes, but the column has {}", bytes.len()).into())
}
