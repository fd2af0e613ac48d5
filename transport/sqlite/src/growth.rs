//! Estimates how much a command adds to the database, and how many pages it changes.
//!
//! The pages of equal replicas differ, because a restore packs them. So the size of a file must not decide about a command. Instead, temporary
//! triggers add up the rows that it writes, which are the same everywhere. The leader corrects the drift of that estimate through the
//! [settings](crate::settings). Triggers slow a database down. So it has them only with a limit or a tight disk.
//!
//! They can't stop a recursion without end, because SQLite collects its rows in a temporary file before the first trigger runs. A
//! [trial](crate::trial) does that.

use core::fmt::Write as _;

use rusqlite::Connection;

use crate::error::Error;
use crate::table::{Table, quote};

pub(crate) const PAGE_BYTES: u64 = 4096;
/// The SQL function that the triggers call, with the bytes and the pages of a row.
pub(crate) const FUNCTION: &str = "_synod_grow";
/// What a row or an entry of an index takes besides its values.
const ENTRY_BYTES: usize = 12;
/// What a row of a virtual table counts. Such a table can't have triggers, so only the number of its rows is known.
const VIRTUAL_ROW_BYTES: i64 = 256;
/// SQLite limits the depth of an expression, so a sum has at most this many terms.
const TERMS: usize = 100;
/// A changed page goes to the write-ahead log and to the journal of its savepoint. The third copy is a margin for the other replicas.
pub(crate) const COPIES: u64 = 3;

/// What the commands may add and change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Room {
    /// The limit of the file's size, and the value of [`Growth::total`] at which the file would reach it.
    pub(crate) ceiling: Option<(u64, i64)>,
    /// The free bytes of the leader's disk, if changing the whole database would need more.
    pub(crate) free_bytes: Option<u64>,
    /// How many bytes a command may write without a verdict, so that it fits on the leader's disk. `None` if that disk's size is unknown.
    pub(crate) max_growth: Option<u64>,
}

impl Room {
    /// Whether the rows of every statement must be counted.
    pub(crate) fn counts_all(self) -> bool {
        self.ceiling.is_some() || self.free_bytes.is_some()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Growth {
    room: Room,
    /// The bytes that all counted commands have added, less those that they have removed.
    pub(crate) total: i64,
    /// The same for the current command.
    bytes: i64,
    /// How many pages the current command may have changed, and how many the others since the last checkpoint.
    pages: u64,
    pub(crate) logged_pages: u64,
}

impl Growth {
    pub(crate) fn continue_from(&mut self, total: i64, room: Option<Room>) {
        (self.total, self.room) = (total, room.unwrap_or_default());
    }

    pub(crate) fn begin_command(&mut self) {
        (self.bytes, self.pages) = (0, 0);
    }

    /// Counts a row. A command may exceed the ceiling for a while, because it may delete later.
    pub(crate) fn add(&mut self, bytes: i64, pages: i64) -> Result<(), Error> {
        self.bytes = self.bytes.saturating_add(bytes);
        self.pages =
            self.pages.saturating_add(pages.unsigned_abs() + bytes.max(0).unsigned_abs() / PAGE_BYTES);
        if let Some(most) = self.max_pages().filter(|most| self.pages > *most) {
            return Err(Error::refused(format!(
                "the disk has too little room for a command that changes more than {most} rows and index entries; split it up, for example \
                 with `WHERE rowid IN (SELECT rowid FROM … LIMIT …)`"
            )));
        }
        match self.room.ceiling {
            Some((max_bytes, _)) if self.bytes.max(0).unsigned_abs() > max_bytes => Err(too_large(max_bytes)),
            _ => Ok(()),
        }
    }

    /// Counts a row that was inserted or deleted, if its table is one of those behind a virtual table that have a row for each of its own.
    pub(crate) fn add_if_virtual(&mut self, table: &str, sign: i64) -> Result<(), Error> {
        let is_behind = || ["_content", "_docsize", "_rowid"].iter().any(|it| table.ends_with(it));
        if self.room.counts_all() && is_behind() { self.add(sign * VIRTUAL_ROW_BYTES, 1) } else { Ok(()) }
    }

    /// Accepts the current command, unless it adds more than fits.
    pub(crate) fn end_command(&mut self) -> Result<(), Error> {
        let total = self.total.saturating_add(self.bytes);
        if let Some((max_bytes, _)) = self.room.ceiling.filter(|(_, it)| self.bytes > 0 && total > *it) {
            return Err(too_large(max_bytes));
        }
        (self.total, self.logged_pages) = (total, self.logged_pages.saturating_add(self.pages));
        Ok(())
    }

    /// Whether further commands could fill the disk, unless a commit and a checkpoint come first.
    pub(crate) fn needs_checkpoint(&self) -> bool {
        self.max_pages().is_some_and(|most| self.logged_pages > most / 4)
    }

    fn max_pages(&self) -> Option<u64> {
        self.room.free_bytes.map(|bytes| (bytes / PAGE_BYTES / COPIES).max(32))
    }
}

fn too_large(max_bytes: u64) -> Error {
    Error::refused(format!(
        "the database would exceed its limit of {max_bytes} bytes; delete rows, or raise `Sqlite::with_max_bytes`"
    ))
}

pub(crate) fn remove_triggers(connection: &Connection) -> Result<(), Error> {
    let mut select = connection.prepare("SELECT name FROM sqlite_temp_schema WHERE type = 'trigger'")?;
    for name in select.query_map([], |row| row.get(0))?.collect::<Result<Vec<String>, _>>()? {
        connection.execute(&format!("DROP TRIGGER temp.{}", quote(&name)), [])?;
    }
    Ok(())
}

pub(crate) fn add_triggers(connection: &Connection) -> Result<(), Error> {
    for (number, table) in Table::ordinary(connection)?.iter().enumerate() {
        let mut select = connection.prepare(
            "SELECT 1, name FROM pragma_table_xinfo(?1) WHERE hidden != 2 UNION ALL
             SELECT 0, part.name FROM pragma_index_list(?1) AS list, pragma_index_info(list.name) AS part
             WHERE part.name IS NOT NULL AND NOT (list.origin = 'pk' AND (SELECT wr FROM pragma_table_list(?1)))
             ORDER BY 1, 2",
        )?;
        let columns: Vec<String> = select.query_map([table], |row| row.get(1))?.collect::<Result<_, _>>()?;
        let count = "SELECT 1 + count(*) FROM pragma_index_list(?)";
        let entries: usize = connection.query_row(count, [table], |row| row.get(0))?;
        let [add, remove] = [("new", ""), ("old", "-")].map(|row| count_row(row, &columns, entries));
        for (event, body) in [("INSERT", add.clone()), ("DELETE", remove.clone()), ("UPDATE", remove + &add)]
        {
            let (name, table) = (format!("_synod_{event}_{number}"), quote(table));
            connection.execute(
                &format!("CREATE TEMP TRIGGER {name} AFTER {event} ON main.{table} BEGIN {body} END"),
                [],
            )?;
        }
    }
    Ok(())
}

/// The statements that count one version of a row, which is in this many trees.
fn count_row((row, sign): (&str, &str), columns: &[String], entries: usize) -> String {
    let (mut body, mut fixed) = (String::new(), (entries * ENTRY_BYTES, entries));
    for columns in columns.chunks(TERMS) {
        let lengths = columns.iter().map(|it| format!("ifnull(octet_length({row}.{}), 0)", quote(it)));
        let ((bytes, pages), sum) = (core::mem::take(&mut fixed), Vec::from_iter(lengths).join(" + "));
        // Writing to a string never fails.
        let _ = write!(body, "SELECT {FUNCTION}({sign}({bytes} + {sum}), {pages});");
    }
    body
}
