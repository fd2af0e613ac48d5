//! Opens a database's connection, and gives it the functions that the log's rules have.

use core::time::Duration;
use std::path::Path;

use rusqlite::{Connection, OpenFlags};
use synod_transport::store::private;

use super::Database;
use crate::error::Error;
use crate::math;
use crate::rules::Rules;

const CACHED_STATEMENTS: usize = 64;
/// How long to wait for the write lock, which only another program can hold. It is short because a stalled replica retries anyway, and hands
/// over its leadership meanwhile.
pub(super) const BUSY_TIMEOUT: Duration = Duration::from_millis(100);

impl Database {
    /// With `NORMAL`, a commit doesn't sync. A checkpoint does, which keeps the file consistent after a power loss. `OFF` wouldn't.
    pub(super) const PRAGMAS: &str = "PRAGMA synchronous = NORMAL; PRAGMA journal_size_limit = 8388608";
    /// That `journal_size_limit`.
    pub(super) const KEPT_LOG_BYTES: u64 = 8 << 20;

    /// SQLite would create a file that everybody can read. It gives the mode of that file to those that it adds.
    pub(super) fn make_private(path: &Path) -> std::io::Result<()> {
        private::reserve(path)?;
        ["sqlite-wal", "sqlite-shm"].iter().try_for_each(|it| private::restrict(&path.with_extension(it)))
    }

    /// Opens the file. If the disk has no room for the index of the write-ahead log, SQLite keeps that in memory.
    /// Our readers share it, but other processes are then locked out.
    pub(super) fn connect(path: &Path) -> rusqlite::Result<Connection> {
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE
            | OpenFlags::SQLITE_OPEN_CREATE
            | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(path, flags)?;
        connection.busy_timeout(BUSY_TIMEOUT)?;
        match connection.query_row("PRAGMA schema_version", [], |_| Ok(())) {
            Err(rusqlite::Error::SqliteFailure(error, _))
                if cfg!(unix) && error.extended_code == rusqlite::ffi::SQLITE_IOERR_SHMSIZE =>
            {
                drop(connection);
                Connection::open_with_flags_and_vfs(path, flags, "unix-excl")
            }
            read => read.map(|()| connection),
        }
    }

    pub(super) fn enter_wal(connection: &Connection) -> Result<(), Error> {
        match connection.query_row("PRAGMA journal_mode = WAL", [], |row| row.get::<_, String>(0))?.as_str() {
            "wal" => Ok(()),
            _ => Err(Error::local("the file system doesn't support SQLite's WAL mode")),
        }
    }

    /// Prepares a new connection for the current rules.
    pub(super) fn equip(&self, connection: &Connection) -> Result<(), Error> {
        connection.set_prepared_statement_cache_capacity(CACHED_STATEMENTS);
        connection.busy_timeout(BUSY_TIMEOUT)?;
        self.tx.guard.watch(connection)?;
        self.functions.install(connection)?;
        math::install(connection)
    }

    /// Precedes each command.
    pub(super) fn follow_rules(&mut self) -> Result<(), Error> {
        let is_current = self.rules() == Rules::Current;
        match (self.tx.has_counters, is_current) {
            (true, false) => {
                self.functions.refuse_counters(&self.tx.connection)?;
                self.tx.has_counters = false;
            }
            (false, true) => self.reopen()?,
            _ => {}
        }
        // No release can have created a schema with such dates.
        self.set_deterministic_dates(is_current || !self.schema.stored_dates.is_empty())
    }

    /// The flag changes the plans and steps of statements, which must be those of the release that has logged them.
    pub(super) fn set_deterministic_dates(&mut self, are_deterministic: bool) -> Result<(), Error> {
        if self.has_deterministic_dates != are_deterministic {
            self.functions.define_dates(&self.tx.connection, are_deterministic)?;
            self.has_deterministic_dates = are_deterministic;
            self.tx.connection.flush_prepared_statement_cache();
            self.reread_schema()?;
        }
        Ok(())
    }

    pub(super) fn set_math(&self, has_math: bool) -> Result<(), Error> {
        if self.has_math.get() != has_math {
            (if has_math { math::install } else { math::remove })(&self.tx.connection)?;
            self.tx.connection.flush_prepared_statement_cache();
            self.has_math.set(has_math);
        }
        Ok(())
    }

    /// A connection never gets a built-in function back that it has replaced. New rules are committed before their first command.
    fn reopen(&mut self) -> Result<(), Error> {
        self.committed()?;
        let connection = Self::connect(&self.source.path)?;
        connection.execute_batch(Self::PRAGMAS)?;
        connection.pragma_update(None, "fullfsync", self.options.is_snapshot)?;
        self.equip(&connection)?;
        self.monitor.leave(&self.tx.connection)?;
        (self.tx.connection, self.tx.has_counters, self.has_deterministic_dates) = (connection, true, true);
        self.has_math.set(true);
        self.configure(false).and_then(|()| self.load())
    }
}
