//! Shortens SQLite's write-ahead log at the moments when its automatic checkpoint would come too late.

use std::fs;

use super::Database;
use crate::error::Error;

impl Database {
    /// Gives back the space of SQLite's write-ahead log, as far as readers allow. It keeps the pages of an undone transaction otherwise.
    pub(super) fn truncate_log(&self) -> Result<(), Error> {
        self.try_truncate_log().map(drop)
    }

    /// Returns whether the readers have allowed it.
    pub(super) fn try_truncate_log(&self) -> Result<bool, Error> {
        let is_busy: bool =
            self.tx.connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0))?;
        Ok(!is_busy)
    }

    /// Follows the commit of a large command. SQLite would keep a long write-ahead log until the next write,
    /// but another database may need that space earlier.
    pub(super) fn shorten_log(&self) {
        self.if_log_is_long(Self::truncate_log);
    }

    /// Precedes a dump, which may directly follow another one. A reader searches all of the write-ahead log
    /// that it has begun with for each page, so its time would grow with the square of the database's size.
    ///
    /// The write starts that log anew, and leaves one page in it. While a reader that has begun with none runs,
    /// each commit sorts the whole log for a checkpoint that then fails.
    pub(super) fn restart_log(&self) {
        self.if_log_is_long(|this| {
            let connection = &this.tx.connection;
            let (_, logged, copied): (bool, i64, i64) =
                connection.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |row| row.try_into())?;
            if copied == logged {
                let format: i32 = connection.pragma_query_value(None, "user_version", |row| row.get(0))?;
                connection.pragma_update(None, "user_version", format)?;
            }
            Ok(())
        });
    }

    fn if_log_is_long(&self, shorten: fn(&Self) -> Result<(), Error>) {
        let shorten = || {
            let bytes = fs::metadata(self.source.path.with_extension("sqlite-wal"))?.len();
            if bytes > Self::KEPT_LOG_BYTES { shorten(self) } else { Ok(()) }
        };
        if let Err(error) = shorten() {
            self.monitor.witness().note(&error);
            tracing::warn!("{} keeps its write-ahead log for now: {error}", self.source.path.display());
        }
    }
}
