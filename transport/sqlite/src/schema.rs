//! Runs the schema and the migrations, and compares those of a database with those of a program.

use rusqlite::config::DbConfig;
use rusqlite::fallible_iterator::FallibleIterator as _;
use rusqlite::{Connection, OptionalExtension as _};

use crate::error::Error;
use crate::guard::Author;
use crate::table::Table;
use crate::transaction::Transaction;
use crate::{settings, syntax};

/// The SQL of a program. Version 0 is the schema.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scripts {
    pub(crate) schema: &'static str,
    pub(crate) migrations: &'static [&'static str],
}

impl Scripts {
    pub(crate) fn all(self) -> impl Iterator<Item = &'static str> {
        core::iter::once(self.schema).chain(self.migrations.iter().copied())
    }

    /// The SQL that leads to this version.
    pub(crate) fn get(self, version: usize) -> Result<&'static str, Error> {
        let unknown = || Error::local(format!("this program doesn't have migration {version}; upgrade it"));
        self.all().nth(version).ok_or_else(unknown)
    }
}

/// What dropping a table does to the rows that refer to it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Drops {
    /// It acts like deleting all its rows. Entries of release 2078c7b4 mean that.
    Cascade,
    /// Nothing, so that the table can be created again. The references must be right at the end of the script.
    CheckLater,
}

/// What the engine must know about the schema of a database.
#[derive(Debug, Default)]
pub(crate) struct Schema {
    /// Why this program must not use it.
    pub(crate) mismatch: Option<Error>,
    /// Whether the application has a table with `AUTOINCREMENT`.
    pub(crate) has_sequences: bool,
    pub(crate) has_virtual_tables: bool,
}

impl Schema {
    /// Also returns how many migrations have run.
    ///
    /// A program fits if it has the SQL that has run, or an earlier text that the log has replaced. That is a program which still waits for the
    /// correction of a failed migration.
    pub(crate) fn read(connection: &Connection, scripts: Scripts) -> Result<(Self, usize), Error> {
        let mut select = connection.prepare("SELECT sql FROM _synod_migrations ORDER BY version")?;
        let run: Vec<String> = select.query_map([], |row| row.get(0))?.collect::<Result<_, _>>()?;
        let mut mismatch = None;
        for (version, run) in run.iter().enumerate().rev() {
            match scripts.get(version) {
                Ok(own) if own == run || settings::has_had(connection, version, own)? => {}
                Ok(_) => mismatch = Some(edited(version, "this database", "")),
                Err(unknown) => mismatch = Some(unknown),
            }
        }
        let has = |pattern| {
            let sql = "SELECT 1 FROM sqlite_schema WHERE type = 'table' AND name != '_synod_migrations' AND sql LIKE ?";
            connection.prepare(sql)?.exists([pattern])
        };
        let (has_sequences, has_virtual_tables) = (has("%AUTOINCREMENT%")?, has("CREATE VIRTUAL %")?);
        Ok((Self { mismatch, has_sequences, has_virtual_tables }, run.len().saturating_sub(1)))
    }
}

/// Runs the script of a version, and records it.
pub(crate) fn run(tx: &Transaction, version: usize, sql: &str, drops: Drops) -> Result<(), Error> {
    let Transaction { connection, guard, .. } = tx;
    let run = || {
        syntax::check_script(sql)?;
        let run_all = || guard.run(Author::Migration, || run_all(tx, sql));
        match drops == Drops::CheckLater && syntax::drops_table(sql) {
            true => without_foreign_keys(connection, run_all)?,
            false => run_all()?,
        }
        if connection.prepare("SELECT 1 FROM sqlite_temp_schema")?.exists([])? {
            return Err(Error::refused("temporary objects aren't replicated"));
        }
        for table in Table::list(connection)?.iter().filter(|it| !it.is_virtual) {
            Table::describe(connection, &table.name)?.check(connection)?;
        }
        connection.execute("INSERT INTO _synod_migrations VALUES (?, ?)", (version, sql))?;
        guard.lock().failure.clone().map_or(Ok(()), Err)
    };
    run().map_err(|error| error.during(format_args!("{} has failed", name(version))))
}

/// The error for a script that differs from the one that `owner` has run.
pub(crate) fn edited(version: usize, owner: &str, more: &str) -> Error {
    let name = name(version);
    Error::local(format!(
        "{name} differs from the SQL that {owner} has run; change it back, and add a migration instead{more}"
    ))
}

/// Unlike `execute_batch`, this runs each statement to its end, where a write with `RETURNING` can still fail.
fn run_all(tx: &Transaction, sql: &str) -> Result<(), Error> {
    let mut batch = rusqlite::Batch::new(&tx.connection, sql);
    while let Some(mut statement) = batch.next()? {
        tx.guard.count(&mut statement, |statement| {
            let mut rows = statement.query([])?;
            while rows.next()?.is_some() {}
            Ok(())
        })?;
    }
    Ok(())
}

/// SQLite's procedure for rebuilding a table. Unlike `PRAGMA foreign_keys`, the option also works inside a transaction.
fn without_foreign_keys(
    connection: &Connection,
    run: impl FnOnce() -> Result<(), Error>,
) -> Result<(), Error> {
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, false)?;
    let outcome = run();
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, true)?;
    outcome?;
    let sql = "SELECT \"table\", parent FROM pragma_foreign_key_check ORDER BY 1, 2 LIMIT 1";
    match connection.query_row(sql, [], |row| <(String, String)>::try_from(row)).optional()? {
        Some((child, parent)) => Err(Error::refused(format!(
            "FOREIGN KEY constraint failed: rows of {child} would refer to missing rows of {parent}. A script that drops a table runs \
             without foreign key actions, so it must keep those rows, or delete the references itself"
        ))),
        None => Ok(()),
    }
}

fn name(version: usize) -> String {
    if version == 0 { "`SqlApp::SCHEMA`".to_owned() } else { format!("migration {version}") }
}
