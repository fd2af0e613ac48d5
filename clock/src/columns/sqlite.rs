//! Reads times from SQLite's integers and text, and writes its text.

use rusqlite::types::{FromSql, FromSqlError, FromSqlResult, ToSql, ToSqlOutput, ValueRef};

use super::text;
use super::timestamp::SqlTimestamp;
use crate::UnixTime;

impl FromSql for UnixTime {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        match value {
            ValueRef::Text(_) => text::parse(value.as_str()?).map_err(FromSqlError::Other),
            _ => value.as_i64().map(Self::from_nanos),
        }
    }
}

impl ToSql for SqlTimestamp {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok(text::format((*self).into()).into())
    }
}

impl FromSql for SqlTimestamp {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        UnixTime::column_result(value).map(Self::from)
    }
}
