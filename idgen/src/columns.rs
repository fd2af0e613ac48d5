//! Ids as columns of a database. Each column sorts like its ids, whatever the database's collation.

#[cfg(feature = "generators")]
use crate::layout::{Id, Layout};
use crate::{Ksuid, Ulid, Uuid};

type Error = Box<dyn core::error::Error + Send + Sync>;

#[cfg(feature = "rusqlite")]
const TEXT_COLUMN: &str = "the column has text: read a `String` and parse it, and bind `id.to_string()`";

/// Stores a type as another one, which the driver already knows. `sqlx` and `rusqlite` name that type for each driver.
macro_rules! column {
    ($type:ty $(where $parameter:ident: $bound:path)?, sqlx: $sqlx:ty, rusqlite: $rusqlite:ty) => {
        #[cfg(feature = "sqlx")]
        impl<DB: sqlx::Database, $($parameter: $bound)?> sqlx::Type<DB> for $type
        where
            $sqlx: sqlx::Type<DB>,
        {
            fn type_info() -> DB::TypeInfo {
                <$sqlx>::type_info()
            }

            fn compatible(column: &DB::TypeInfo) -> bool {
                <$sqlx>::compatible(column)
            }
        }

        #[cfg(feature = "sqlx")]
        impl<'q, DB: sqlx::Database, $($parameter: $bound)?> sqlx::Encode<'q, DB> for $type
        where
            $sqlx: sqlx::Encode<'q, DB>,
        {
            fn encode_by_ref(&self, buffer: &mut DB::ArgumentBuffer) -> Result<sqlx::encode::IsNull, Error> {
                sqlx::Encode::encode(Column::<$sqlx>::store(self)?, buffer)
            }
        }

        #[cfg(feature = "sqlx")]
        impl<'r, DB: sqlx::Database, $($parameter: $bound)?> sqlx::Decode<'r, DB> for $type
        where
            $sqlx: sqlx::Decode<'r, DB>,
        {
            fn decode(value: DB::ValueRef<'r>) -> Result<Self, Error> {
                Self::load(<$sqlx as sqlx::Decode<'r, DB>>::decode(value)?)
            }
        }

        #[cfg(feature = "sqlx-postgres")]
        impl<$($parameter: $bound)?> sqlx::postgres::PgHasArrayType for $type {
            fn array_type_info() -> sqlx::postgres::PgTypeInfo {
                <$sqlx>::array_type_info()
            }
        }

        #[cfg(feature = "rusqlite")]
        impl<$($parameter: $bound)?> rusqlite::ToSql for $type {
            fn to_sql(&self) -> rusqlite::Result<rusqlite::types::ToSqlOutput<'_>> {
                Column::<$rusqlite>::store(self).map(Into::into).map_err(rusqlite::Error::ToSqlConversionFailure)
            }
        }

        #[cfg(feature = "rusqlite")]
        impl<$($parameter: $bound)?> rusqlite::types::FromSql for $type {
            fn column_result(value: rusqlite::types::ValueRef<'_>) -> rusqlite::types::FromSqlResult<Self> {
                // Reading the text would hide that a parameter, which isn't text, matches none of these rows.
                if let rusqlite::types::ValueRef::Text(_) = value {
                    return Err(rusqlite::types::FromSqlError::Other(TEXT_COLUMN.into()));
                }
                Self::load(<$rusqlite>::column_result(value)?).map_err(rusqlite::types::FromSqlError::Other)
            }
        }
    };
}

column!(Uuid, sqlx: sqlx::types::Uuid, rusqlite: Vec<u8>);
column!(Ulid, sqlx: sqlx::types::Uuid, rusqlite: Vec<u8>);
column!(Ksuid, sqlx: Vec<u8>, rusqlite: Vec<u8>);
#[cfg(feature = "generators")]
column!(Id<L> where L: Layout, sqlx: i64, rusqlite: i64);

/// A conversion that preserves the order.
trait Column<Stored>: Sized {
    fn store(&self) -> Result<Stored, Error>;
    fn load(stored: Stored) -> Result<Self, Error>;
}

macro_rules! as_bytes {
    ($($type:ty),*) => {$(
        impl Column<Vec<u8>> for $type {
            fn store(&self) -> Result<Vec<u8>, Error> {
                Ok(self.to_bytes().into())
            }

            fn load(stored: Vec<u8>) -> Result<Self, Error> {
                exactly(&stored).map(Self::from_bytes)
            }
        }
    )*};
}

as_bytes!(Uuid, Ulid, Ksuid);

#[cfg(feature = "sqlx")]
impl<T: Copy + From<u128> + Into<u128>> Column<sqlx::types::Uuid> for T {
    fn store(&self) -> Result<sqlx::types::Uuid, Error> {
        Ok(sqlx::types::Uuid::from_u128((*self).into()))
    }

    fn load(stored: sqlx::types::Uuid) -> Result<Self, Error> {
        Ok(stored.as_u128().into())
    }
}

/// An id with its 64th bit set is refused. As a negative number, it would sort before all others.
#[cfg(feature = "generators")]
impl<L: Layout> Column<i64> for Id<L> {
    fn store(&self) -> Result<i64, Error> {
        self.as_u64().try_into().map_err(|_| format!("the id {self} is too large for a BIGINT").into())
    }

    fn load(stored: i64) -> Result<Self, Error> {
        Ok(stored.try_into()?)
    }
}

fn exactly<const N: usize>(bytes: &[u8]) -> Result<[u8; N], Error> {
    bytes.try_into().map_err(|_| format!("expected {N} bytes, but the column has {}", bytes.len()).into())
}
