//! The database of one replica: its transactions, its migrations and its own tables. Nothing here depends on the application's types.

use core::time::Duration;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use rusqlite::{Connection, OpenFlags};
use synod_service::Note;

use crate::error::Error;
use crate::guard::{Author, Guard};
use crate::table::Table;
use crate::transaction::Transaction;
use crate::{functions, snapshot, syntax};

const FILE: &str = "state.sqlite";
/// `PRAGMA application_id`: "Synd".
const APPLICATION_ID: i32 = 0x5379_6e64;
/// `PRAGMA user_version`: the version of our own tables.
const FORMAT: i32 = 1;
const PAGE_BYTES: u64 = 4096;
const CACHED_STATEMENTS: usize = 64;
/// How long to wait for the write lock, which only another program can hold. It is short because a stalled replica retries anyway, and hands
/// over its leadership meanwhile.
const BUSY_TIMEOUT: Duration = Duration::from_millis(100);
const RESTORE_CACHE_BYTES: u64 = 32 << 20;

/// With `NORMAL`, a commit doesn't sync. A checkpoint does, which keeps the file consistent after a power loss. `OFF` wouldn't.
const SETTINGS: &str = "PRAGMA synchronous = NORMAL; PRAGMA journal_size_limit = 8388608";

const OWN_TABLES: &str = "
    CREATE TABLE _synod_applied (applied INTEGER NOT NULL);
    INSERT INTO _synod_applied VALUES (0);
    CREATE TABLE _synod_notes (key INTEGER PRIMARY KEY, value BLOB NOT NULL);
    CREATE TABLE _synod_migrations (version INTEGER PRIMARY KEY AUTOINCREMENT, sql TEXT NOT NULL)";

#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    pub(crate) schema: &'static str,
    pub(crate) migrations: &'static [&'static str],
    pub(crate) cache_bytes: u64,
    pub(crate) max_bytes: Option<u64>,
}

impl Options {
    /// The SQL that leads to this version. Version 0 is the schema.
    fn script(&self, version: usize) -> Option<&'static str> {
        version.checked_sub(1).map_or(Some(self.schema), |at| self.migrations.get(at).copied())
    }
}

#[derive(Debug)]
pub(crate) struct Database {
    tx: Transaction,
    path: PathBuf,
    options: Options,
    /// Why this program must not use the schema of the database.
    mismatch: Option<Error>,
    /// Whether commands were undone that the replica still counts as applied. The replica calls `rollback` before it repeats them.
    has_lost_commands: bool,
    is_restoring: bool,
    /// Whether the application may have a table with `AUTOINCREMENT`.
    has_sequences: bool,
}

impl Database {
    pub(crate) fn open(directory: &Path, options: Options) -> Result<Self, Error> {
        // Try all migrations in memory, so that a mistake stops the first upgraded node, and not the first command that needs the migration.
        let mut trial = Self::new(Connection::open_in_memory()?, PathBuf::new(), options)?;
        trial.create()?;
        trial.begin()?;
        trial.migrate(options.migrations.len())?;

        std::fs::create_dir_all(directory)?;
        let path = std::path::absolute(directory.join(FILE))?;
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE
            | OpenFlags::SQLITE_OPEN_CREATE
            | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let mut this = Self::new(Connection::open_with_flags(&path, flags)?, path, options)?;
        let is_empty = this.check_format()?;
        let connection = &this.tx.connection;
        connection.execute_batch(&format!("PRAGMA page_size = {PAGE_BYTES}; {SETTINGS}"))?;
        let mode: String = connection.query_row("PRAGMA journal_mode = WAL", [], |row| row.get(0))?;
        if mode != "wal" {
            return Err(Error::local("the file system doesn't support SQLite's WAL mode"));
        }
        if is_empty {
            this.create()?;
        }
        if let Some(max_bytes) = options.max_bytes {
            let pages = u32::try_from(max_bytes / PAGE_BYTES).unwrap_or(u32::MAX).max(1);
            this.tx.connection.pragma_update(None, "max_page_count", pages)?;
        }
        this.load_version()?;
        match &this.mismatch {
            // Refuse edited SQL, but open a database that is newer than this program. The replica stalls, but can still store the log and vote.
            Some(mismatch) if this.tx.version <= options.migrations.len() => Err(mismatch.clone()),
            _ => Ok(this),
        }
    }

    /// Executes a command in a savepoint, after the migrations up to `version`.
    pub(crate) fn execute(
        &mut self,
        (index, now): (u64, SystemTime),
        version: usize,
        command: &mut dyn FnMut(&Transaction) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let now = self.reset(now);
        self.tx.guard.lock().random = functions::mix(index) ^ functions::mix(now.as_secs()).rotate_left(32);
        let executed = self.in_savepoint(version, command);
        if executed.as_ref().is_err_and(Error::is_local) {
            return executed.map_err(|error| self.abandon(error));
        }
        executed
    }

    pub(crate) fn mismatch(&self) -> Option<&Error> {
        self.mismatch.as_ref()
    }

    /// The connection that commands use, for a short query between two batches.
    pub(crate) fn read(&self) -> Result<&Transaction, Error> {
        self.check_usable()?;
        self.reset(SystemTime::now());
        Ok(&self.tx)
    }

    /// A read transaction of the application on a connection of its own.
    pub(crate) fn reader(&self) -> Result<Transaction, Error> {
        self.check_usable()?;
        let connection = self.freeze()?;
        let guard = Guard::install(&connection)?;
        Ok(Transaction { connection, guard, version: self.tx.version, is_writable: false })
    }

    /// A connection that keeps seeing the last commit.
    pub(crate) fn freeze(&self) -> Result<Connection, Error> {
        if self.has_lost_commands || !self.tx.connection.is_autocommit() {
            return Err(Error::local("the database doesn't have all applied commands yet"));
        }
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(&self.path, flags)?;
        set_cache(&connection, self.options.cache_bytes)?;
        // Read at once, because SQLite fixes a transaction's view only with its first read.
        connection.execute_batch("BEGIN; SELECT applied FROM _synod_applied")?;
        Ok(connection)
    }

    /// Restores a snapshot, and leaves the transaction open, so that the tables change together with the applied index.
    pub(crate) fn restore(&mut self, input: &mut dyn Read) -> Result<(), Error> {
        self.rollback()?;
        let restored = self.configure(true).and_then(|()| {
            self.begin()?;
            snapshot::restore(&self.tx.connection, input)?;
            self.load_version()
        });
        restored.map_err(|error| self.abandon(error))
    }

    pub(crate) fn stored(&self) -> Result<(u64, Vec<Note>), Error> {
        let connection = &self.tx.connection;
        let applied = connection.query_row("SELECT applied FROM _synod_applied", [], |row| row.get(0))?;
        let mut select = connection.prepare("SELECT key, value FROM _synod_notes ORDER BY key < 0, key")?;
        let notes = select.query_map([], |row| Ok((unsigned(row.get(0)?), Some(row.get(1)?))))?;
        Ok((unsigned(applied), notes.collect::<Result<_, _>>()?))
    }

    pub(crate) fn commit(&mut self, applied: u64, notes: &[Note]) -> Result<(), Error> {
        self.try_commit(applied, notes).map_err(|error| self.abandon(error))
    }

    pub(crate) fn rollback(&mut self) -> Result<(), Error> {
        if !self.tx.connection.is_autocommit() {
            self.tx.connection.execute_batch("ROLLBACK")?;
        }
        if self.is_restoring {
            self.configure(false)?;
            // Truncate SQLite's write-ahead log. Otherwise the pages of the failed restore would stay on a disk that they may have filled.
            self.tx.connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(()))?;
        }
        self.load_version()?;
        self.has_lost_commands = false;
        Ok(())
    }

    fn new(connection: Connection, path: PathBuf, options: Options) -> Result<Self, Error> {
        connection.set_prepared_statement_cache_capacity(CACHED_STATEMENTS);
        connection.busy_timeout(BUSY_TIMEOUT)?;
        let guard = Guard::install(&connection)?;
        functions::install(&connection, &guard)?;
        let tx = Transaction { connection, guard, version: 0, is_writable: false };
        let mut scripts = options.migrations.iter().chain([&options.schema]);
        let has_sequences = scripts.any(|sql| sql.to_ascii_uppercase().contains("AUTOINCREMENT"));
        let mut this = Self {
            tx,
            path,
            options,
            mismatch: None,
            has_lost_commands: false,
            is_restoring: false,
            has_sequences,
        };
        this.configure(false).map(|()| this)
    }

    /// Switches between the settings for a restore and those for commands. SQLite ignores the change to foreign keys while a transaction is open.
    fn configure(&mut self, is_restoring: bool) -> Result<(), Error> {
        self.is_restoring = true;
        let connection = &self.tx.connection;
        connection.pragma_update(None, "foreign_keys", !is_restoring)?;
        connection.pragma_update(None, "ignore_check_constraints", is_restoring)?;
        set_cache(
            connection,
            self.options.cache_bytes.max(if is_restoring { RESTORE_CACHE_BYTES } else { 0 }),
        )?;
        self.is_restoring = is_restoring;
        Ok(())
    }

    /// Refuses a database of another program or format. Returns whether the database is empty.
    fn check_format(&self) -> Result<bool, Error> {
        let sql = "SELECT application_id, user_version, (SELECT count(*) FROM sqlite_schema)
                   FROM pragma_application_id, pragma_user_version";
        match self.tx.connection.query_row(sql, [], |row| <(i32, i32, i64)>::try_from(row))? {
            (0, 0, 0) => Ok(true),
            (APPLICATION_ID, FORMAT, _) => Ok(false),
            (APPLICATION_ID, format, _) => {
                Err(Error::local(format!("its format {format} needs a newer synod-sqlite")))
            }
            _ => Err(Error::local("it wasn't created by synod-sqlite")),
        }
    }

    fn create(&mut self) -> Result<(), Error> {
        self.tx.connection.execute_batch(&format!(
            "BEGIN IMMEDIATE; PRAGMA application_id = {APPLICATION_ID}; PRAGMA user_version = {FORMAT}; {OWN_TABLES}"
        ))?;
        self.run_script(0)?;
        Ok(self.tx.connection.execute_batch("COMMIT")?)
    }

    /// Reads which migrations the database has, and compares them with those of this program.
    fn load_version(&mut self) -> Result<(), Error> {
        let mut select = self.tx.connection.prepare("SELECT sql FROM _synod_migrations ORDER BY version")?;
        let scripts: Vec<String> = select.query_map([], |row| row.get(0))?.collect::<Result<_, _>>()?;
        let differs =
            |version: &usize| self.options.script(*version) != scripts.get(*version).map(String::as_str);
        self.mismatch = (0..scripts.len()).find(differs).map(|version| match self.options.script(version) {
            None => unknown_migration(version),
            Some(_) => Error::local(format!(
                "{} differs from the SQL that this database has run; change it back, and add a migration instead",
                script_name(version)
            )),
        });
        self.tx.version = scripts.len().saturating_sub(1);
        Ok(())
    }

    fn check_usable(&self) -> Result<(), Error> {
        if self.has_lost_commands {
            return Err(Error::local("the database hasn't recovered from an error yet"));
        }
        self.mismatch.clone().map_or(Ok(()), Err)
    }

    /// Forgets what earlier commands and queries have left behind.
    fn reset(&self, now: SystemTime) -> Duration {
        let mut shared = self.tx.guard.lock();
        (shared.failure, shared.denial) = (None, None);
        shared.now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
        shared.now
    }

    fn begin(&self) -> Result<(), Error> {
        if self.tx.connection.is_autocommit() {
            self.tx.own("/*synod*/ BEGIN IMMEDIATE", [])?;
        }
        Ok(())
    }

    fn in_savepoint(
        &mut self,
        version: usize,
        command: &mut dyn FnMut(&Transaction) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.check_usable()?;
        self.begin()
            .and_then(|()| self.tx.own("/*synod*/ SAVEPOINT command", []))
            .map_err(Error::into_local)?;
        let version_before = self.tx.version;
        self.tx.is_writable = true;
        let executed =
            self.migrate(version).and_then(|()| command(&self.tx)).and_then(|()| self.check_sequences());
        self.tx.is_writable = false;
        if let Some(error) = executed.as_ref().err().filter(|error| error.is_local()) {
            self.tx.guard.fail(error);
        }
        let executed = self.tx.guard.lock().failure.take().map_or(executed, Err);
        match &executed {
            Ok(()) => {}
            Err(error) if error.is_local() => return executed,
            Err(_) => {
                self.tx.version = version_before;
                self.tx.own("/*synod*/ ROLLBACK TO command", []).map_err(Error::into_local)?;
            }
        }
        self.tx.own("/*synod*/ RELEASE command", []).map_err(Error::into_local)?;
        executed
    }

    /// Refuses a command that exhausts an `AUTOINCREMENT` sequence, which even an ignored insert can do. Otherwise the next insert would stall
    /// every replica with `SQLITE_FULL`.
    fn check_sequences(&self) -> Result<(), Error> {
        let sql = "/*synod*/ SELECT 1 FROM sqlite_sequence WHERE seq = 9223372036854775807";
        match self.has_sequences && self.tx.connection.prepare_cached(sql)?.exists([])? {
            true => {
                Err(Error::refused(format!("the rowid {} would exhaust an AUTOINCREMENT column", i64::MAX)))
            }
            false => Ok(()),
        }
    }

    fn migrate(&mut self, version: usize) -> Result<(), Error> {
        if version > self.options.migrations.len() {
            return Err(unknown_migration(version));
        }
        (self.tx.version + 1..=version).try_for_each(|next| self.run_script(next))
    }

    fn run_script(&mut self, version: usize) -> Result<(), Error> {
        let sql = self.options.script(version).ok_or_else(|| unknown_migration(version))?;
        let Transaction { connection, guard, .. } = &self.tx;
        let run = || {
            syntax::check_script(sql)?;
            guard.run(Author::Migration, || run_all(connection, sql))?;
            if connection.prepare("SELECT 1 FROM sqlite_temp_schema")?.exists([])? {
                return Err(Error::refused("temporary objects aren't replicated"));
            }
            for (table, _) in Table::list(connection)? {
                Table::describe(connection, &table)?.check(connection)?;
            }
            connection.execute("INSERT INTO _synod_migrations VALUES (?, ?)", (version as i64, sql))?;
            guard.lock().failure.clone().map_or(Ok(()), Err)
        };
        run().map_err(|error| error.during(format_args!("{} has failed", script_name(version))))?;
        self.tx.version = version;
        Ok(())
    }

    fn try_commit(&mut self, applied: u64, notes: &[Note]) -> Result<(), Error> {
        if self.has_lost_commands {
            return Err(Error::local("the commands of this transaction were undone"));
        }
        self.begin()?;
        for (key, value) in notes {
            match value {
                Some(value) => {
                    self.tx.own("/*synod*/ REPLACE INTO _synod_notes VALUES (?, ?)", (*key as i64, value))?;
                }
                None => self.tx.own("/*synod*/ DELETE FROM _synod_notes WHERE key = ?", [*key as i64])?,
            }
        }
        self.tx
            .own("/*synod*/ UPDATE _synod_applied SET applied = ?1 WHERE applied != ?1", [applied as i64])?;
        self.tx.own("/*synod*/ COMMIT", [])?;
        if self.is_restoring {
            self.configure(false)?;
        }
        Ok(())
    }

    /// Ends the transaction after a local error, so that a stalled replica doesn't hold the write lock.
    fn abandon(&mut self, error: Error) -> Error {
        let rolled_back = self.rollback();
        self.has_lost_commands = true;
        match rolled_back {
            Ok(()) => error,
            Err(second) => error.during(format_args!("can't roll back ({second}) after")),
        }
    }
}

/// Unlike `execute_batch`, this runs each statement to its end, where a write with `RETURNING` can still fail.
fn run_all(connection: &Connection, sql: &str) -> Result<(), Error> {
    use rusqlite::fallible_iterator::FallibleIterator as _;
    let mut batch = rusqlite::Batch::new(connection, sql);
    while let Some(mut statement) = batch.next()? {
        let mut rows = statement.query([])?;
        while rows.next()?.is_some() {}
    }
    Ok(())
}

fn set_cache(connection: &Connection, bytes: u64) -> Result<(), Error> {
    // A negative size is in KiB.
    Ok(connection.pragma_update(None, "cache_size", -i32::try_from(bytes >> 10).unwrap_or(i32::MAX))?)
}

/// SQLite's integers are signed, so large numbers are stored as negative ones.
fn unsigned(stored: i64) -> u64 {
    u64::from_le_bytes(stored.to_le_bytes())
}

fn unknown_migration(version: usize) -> Error {
    Error::local(format!("this program doesn't have migration {version}; upgrade it"))
}

fn script_name(version: usize) -> String {
    if version == 0 { "`SqlApp::SCHEMA`".to_owned() } else { format!("migration {version}") }
}
