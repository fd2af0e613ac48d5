//! Shortens SQLite's write-ahead log at the moments when its automatic checkpoint would come too late.

use std::fs;
use std::time::Duration;

use super::Database;
use super::connection::BUSY_TIMEOUT;
use crate::error::Error;
use crate::growth::PAGE_BYTES;
use crate::limits::Limits;

impl Database {
    /// How much the database's file grows when it takes the pages of the write-ahead log.
    pub(super) fn checkpoint_bytes(&self) -> Result<u64, Error> {
        let pages: u64 = self.tx.connection.query_row("/*synod*/ PRAGMA page_count", [], |row| row.get(0))?;
        Ok(pages.saturating_mul(PAGE_BYTES).saturating_sub(fs::metadata(&self.source.path)?.len()))
    }

    /// A checkpoint that doesn't fit would only take the room for deletions.
    pub(super) fn checkpoint_fits(&self) -> Result<bool, Error> {
        Ok(self.checkpoint_bytes()? <= self.available_bytes()?)
    }

    /// Gives back the space of SQLite's write-ahead log, as far as readers allow. It keeps the pages of an undone transaction otherwise.
    pub(super) fn truncate_log(&self) -> Result<(), Error> {
        self.try_truncate_log().map(drop)
    }

    /// The same without waiting for readers. One long reader would otherwise delay every command.
    fn truncate_log_at_once(&self) -> Result<(), Error> {
        self.tx.connection.busy_timeout(Duration::ZERO)?;
        let truncated = self.truncate_log();
        self.tx.connection.busy_timeout(BUSY_TIMEOUT)?;
        truncated
    }

    /// Returns whether the readers have allowed it.
    pub(super) fn try_truncate_log(&self) -> Result<bool, Error> {
        let is_busy: bool =
            self.tx.connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0))?;
        Ok(!is_busy)
    }

    /// Follows the commit of a large command, for the sake of the other databases on the disk. They may need the
    /// space of a long write-ahead log before this one's next write. And they set aside only one
    /// [credit](crate::limits) for its next checkpoint, so a larger checkpoint can't wait.
    pub(super) fn settle_log(&self) {
        self.attempt(|| {
            if self.is_log_long()? {
                self.truncate_log_at_once()
            } else if self.owes_more_than_credit()? {
                self.checkpoint().map(drop)
            } else {
                Ok(())
            }
        });
    }

    /// Precedes a dump, which may directly follow another one. For each page, a reader searches the part of the
    /// write-ahead log that had no checkpoint when it began. That cost grows with the square of the database's size.
    ///
    /// The write starts that log anew, unless a query still uses it. It also gives the dump one page to begin
    /// with. Without any, each commit during the dump would sort the whole log for a checkpoint that then fails.
    pub(super) fn restart_log(&self) {
        self.attempt(|| {
            if self.is_log_long()? && self.checkpoint()? {
                let connection = &self.tx.connection;
                let format: i32 = connection.pragma_query_value(None, "user_version", |row| row.get(0))?;
                connection.pragma_update(None, "user_version", format)?;
            }
            Ok(())
        });
    }

    /// Copies what readers allow into the database's file, if it fits. Returns whether that was the whole log.
    fn checkpoint(&self) -> Result<bool, Error> {
        if !self.checkpoint_fits()? {
            return Ok(false);
        }
        let (_, logged, copied): (bool, i64, i64) =
            self.tx.connection.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |row| row.try_into())?;
        Ok(copied == logged)
    }

    fn is_log_long(&self) -> Result<bool, Error> {
        Ok(fs::metadata(self.source.path.with_extension("sqlite-wal"))?.len() > Self::KEPT_LOG_BYTES)
    }

    fn owes_more_than_credit(&self) -> Result<bool, Error> {
        self.limits.and_then(Limits::credit).map_or(Ok(false), |credit| Ok(self.checkpoint_bytes()? > credit))
    }

    /// The database works without these steps, so a failure is only reported.
    fn attempt(&self, step: impl FnOnce() -> Result<(), Error>) {
        if let Err(error) = step() {
            self.monitor.witness().note(&error);
            tracing::warn!("{} keeps its write-ahead log for now: {error}", self.source.path.display());
        }
    }
}
