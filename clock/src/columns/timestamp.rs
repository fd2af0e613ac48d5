//! Times as parameters of a database's own type.

use crate::UnixTime;

/// A [`UnixTime`] as a parameter of the database's own type for times, instead of nanoseconds. Needs the feature `sqlx-postgres` or `rusqlite`.
///
/// * In PostgreSQL, it is a `timestamptz`, rounded down to microseconds. [`UnixTime::MIN`] and [`UnixTime::MAX`] are `-infinity` and `infinity`.
/// * In SQLite, it is text in UTC, which sorts with `CURRENT_TIMESTAMP` and which SQLite's date and time functions accept.
///
/// Bind `SqlTimestamp::from(time)`. To read such a column, `UnixTime` is enough.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SqlTimestamp(UnixTime);

impl From<UnixTime> for SqlTimestamp {
    fn from(time: UnixTime) -> Self {
        Self(time)
    }
}

impl From<SqlTimestamp> for UnixTime {
    fn from(time: SqlTimestamp) -> Self {
        time.0
    }
}
