//! Runs the schema and the migrations, and compares those of a database with those of a program.

use rusqlite::Connection;
use rusqlite::config::DbConfig;
use rusqlite::fallible_iterator::FallibleIterator as _;

use crate::error::Error;
use crate::guard::Author;
use crate::scripts::{Scripts, edited, name};
use crate::table::{Table, quote};
use crate::transaction::Transaction;
use crate::{settings, syntax};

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
    /// Whether a full-text index has the option `content`.
    pub(crate) has_external_content: bool,
    /// The quoted names of the tables with the options of full-text indexes.
    pub(crate) full_text_configs: Vec<String>,
    /// Whether a trigger may [copy a table](syntax::may_copy_table).
    pub(crate) may_copy_table: bool,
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
        let tables = Table::list(connection)?.into_iter().filter(|it| it.name != "_synod_migrations");
        let (virtuals, others): (Vec<_>, Vec<_>) = tables.partition(|it| it.is_virtual);
        let has_sequences =
            others.iter().any(|it| it.definition.to_ascii_uppercase().contains("AUTOINCREMENT"));
        let has_virtual_tables = !virtuals.is_empty();
        let has_external_content = virtuals.iter().any(|it| syntax::has_external_content(&it.definition));
        let full_text = virtuals.iter().filter(|it| syntax::module_of(&it.definition).contains("fts5"));
        let configs = full_text
            .map(|it| format!("{}_config", it.name))
            .filter(|name| others.iter().any(|it| it.name == *name));
        let full_text_configs = configs.map(|name| quote(&name)).collect();
        let mut select = connection.prepare("SELECT sql FROM sqlite_schema WHERE type = 'trigger'")?;
        let triggers: Vec<String> = select.query_map([], |row| row.get(0))?.collect::<Result<_, _>>()?;
        let may_copy_table = triggers.iter().any(|sql| syntax::may_copy_table(sql));
        let this = Self {
            mismatch,
            has_sequences,
            has_virtual_tables,
            has_external_content,
            full_text_configs,
            may_copy_table,
        };
        Ok((this, run.len().saturating_sub(1)))
    }

    /// The lowest limit on length under which SQLite itself works. It must be able to read the schema, and FTS5 doesn't notice if one of its pages
    /// is too long. Those have up to 64 KiB and a token of 32 KiB.
    pub(crate) fn least_value_bytes(&self, connection: &Connection) -> Result<u64, Error> {
        let sql = "SELECT 2 * max(octet_length(sql)) FROM (SELECT sql FROM sqlite_schema UNION ALL SELECT sql FROM sqlite_temp_schema)";
        let for_schema: u64 = connection.query_row(sql, [], |row| row.get(0))?;
        Ok(for_schema.max(if self.has_virtual_tables { 256 << 10 } else { 0 }))
    }
}

/// Runs the script of a version, and records it.
pub(crate) fn run(tx: &Transaction, version: usize, sql: &str, drops: Drops) -> Result<(), Error> {
    let Transaction { connection, guard, .. } = tx;
    let run = || {
        syntax::check_script(sql)?;
        let run_as = |author| guard.run(author, || run_all(tx, sql));
        match drops == Drops::CheckLater && syntax::drops_table(sql) {
            true => without_foreign_keys(connection, || run_as(Author::Rebuild))?,
            false => run_as(Author::Migration)?,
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
    // SQLite lets a schema have foreign keys that refer to nothing. Only new ones are this script's fault.
    let (earlier, mut excused) = (Table::ordinary(connection)?, Vec::new());
    for table in &earlier {
        match check_definition(connection, table, &[]) {
            Err(error) if !error.is_local() => excused.push(table.clone()),
            checked => checked?,
        }
    }
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, false)?;
    let outcome = run();
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, true)?;
    outcome?;
    for child in Table::ordinary(connection)?.iter().filter(|it| !excused.contains(it)) {
        check_definition(connection, child, &earlier)?;
        if let Some(parent) = missing_parent(connection, child)? {
            return Err(Error::refused(format!(
                "FOREIGN KEY constraint failed: rows of {child} would refer to missing rows of {parent}. A script that drops a table runs \
                 without foreign key actions, so it must keep those rows, or delete the references itself"
            )));
        }
    }
    Ok(())
}

/// A table that lacks a row to which this one refers.
pub(crate) fn missing_parent(connection: &Connection, child: &str) -> Result<Option<String>, Error> {
    Ok(connection
        .query_row("SELECT min(parent) FROM pragma_foreign_key_check(?)", [child], |row| row.get(0))?)
}

/// Fails unless each foreign key of this table names a key of its parent. A script may drop one of the `earlier` tables for good.
fn check_definition(connection: &Connection, child: &str, earlier: &[String]) -> Result<(), Error> {
    connection.prepare(&format!("PRAGMA foreign_key_check({})", quote(child)))?;
    let sql = "SELECT \"table\" FROM pragma_foreign_key_list(?) WHERE \"table\" COLLATE NOCASE NOT IN (SELECT name FROM sqlite_schema)";
    let missing: Vec<String> =
        connection.prepare(sql)?.query_map([child], |row| row.get(0))?.collect::<Result<_, _>>()?;
    match missing.into_iter().filter(|name| !earlier.iter().any(|it| it.eq_ignore_ascii_case(name))).min() {
        Some(parent) => Err(Error::refused(format!(
            "{child} would refer to the missing table {parent}. To rebuild a table, create the new one under another name, and rename it last"
        ))),
        None => Ok(()),
    }
}
