//! What decides about a command besides its own code: the SQL of the schema and the migrations, and the limits.
//!
//! Replicas may run programs that differ in all of these. So a leader writes its own into the log, and every replica uses the latest ones from
//! there. Until a group's log has the first such entry, commands mean what they meant in release 2078c7b4: each replica uses its own SQL, has no
//! limit on steps and no math functions in commands, cascades at `DROP TABLE`, and stalls at `with_max_bytes`.
//!
//! ```text
//!  an entry:  1 │ postcard of (limits, [(version, SQL)])
//! ```
//!
//! An entry has only the SQL that differs from what its leader has applied. `_synod_scripts` keeps every text that a version has had.

use core::ops::RangeInclusive;
use std::borrow::Cow;
use std::time::{Duration, Instant};

use rusqlite::{Connection, OptionalExtension as _};
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::functions::mix;
use crate::growth::{COPIES, PAGE_BYTES, Room};
use crate::scripts::{Scripts, edited};

const FORMAT: u8 = 1;
/// An entry takes no further scripts once it has this many bytes of SQL. A longer script is replaced by its checksum.
const SCRIPT_BYTES: usize = 256 << 10;
/// The estimate of a database's size may be off by a page, or by this part of the remaining room, before the leader corrects it.
const DRIFT_DIVISOR: u64 = 16;
/// The room that stays free below the limit, because a row can split pages in several trees.
const SPARE_BYTES: u64 = 4 * PAGE_BYTES;

/// For how long, and for how many changed rows, a size may be used if no limit is near.
const RECENT: Duration = Duration::from_millis(20);
const RECENT_ROWS: u64 = 100;
/// A small command may always write this much. With less, ordinary commands would need verdicts.
const MIN_GROWTH: u64 = 16_000_000;

/// `PRAGMA user_version` of a database with settings. Release 2078c7b4 refuses it.
pub(crate) const DATABASE_FORMAT: i32 = 2;

const TABLES: &str = "
    CREATE TABLE _synod_settings (limits BLOB NOT NULL, growth INTEGER NOT NULL);
    INSERT INTO _synod_settings VALUES (x'', 0);
    CREATE TABLE _synod_scripts (version INTEGER NOT NULL, sql TEXT NOT NULL)";

/// What a program asks for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    pub(crate) scripts: Scripts,
    pub(crate) cache_bytes: u64,
    pub(crate) max_bytes: Option<u64>,
    pub(crate) max_steps: u64,
    pub(crate) max_duration: Duration,
}

/// The limits that the log has set.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Limits {
    pub(crate) max_steps: u64,
    pub(crate) room: Room,
}

/// The size of this replica's database, and the estimate of its growth at the same entry.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Size {
    used_bytes: u64,
    growth: i64,
    /// When it was read, and how many rows the connection had changed by then.
    read: Option<(Instant, u64)>,
}

impl Size {
    pub(crate) fn of(connection: &Connection, growth: i64) -> Result<Self, Error> {
        let read = |sql| connection.prepare_cached(sql)?.query_row([], |row| row.get::<_, u64>(0));
        let pages =
            read("/*synod*/ PRAGMA page_count")?.saturating_sub(read("/*synod*/ PRAGMA freelist_count")?);
        Ok(Self {
            used_bytes: pages * PAGE_BYTES,
            growth,
            read: Some((Instant::now(), connection.total_changes())),
        })
    }

    /// Whether the database can't have grown much since. SQLite parses `PRAGMA page_count` each time, which is too slow for every small commit.
    pub(crate) fn is_recent(self, connection: &Connection) -> bool {
        self.read.is_some_and(|(at, rows)| {
            at.elapsed() < RECENT && connection.total_changes().saturating_sub(rows) < RECENT_ROWS
        })
    }

    /// A command that changes every page writes each one twice.
    fn rewrite_bytes(self) -> u64 {
        self.used_bytes.saturating_mul(2)
    }
}

impl Limits {
    /// The limits that this replica sets if it leads.
    pub(crate) fn wanted(options: &Options, size: Size, free_bytes: u64) -> Self {
        let ceiling = |max_bytes: u64| {
            let room = max_bytes.saturating_sub(size.used_bytes + SPARE_BYTES);
            (max_bytes, size.growth.saturating_add_unsigned(room))
        };
        let max_growth = (free_bytes < u64::MAX).then(|| (free_bytes / COPIES).max(MIN_GROWTH));
        let free_bytes = Some(free_bytes).filter(|free| *free < size.rewrite_bytes());
        Self {
            max_steps: options.max_steps,
            room: Room { ceiling: options.max_bytes.map(ceiling), free_bytes, max_growth },
        }
    }

    /// For which free space on the leader's disk these limits are close enough to the wanted ones. `None` if they never are.
    pub(crate) fn hold_for(self, options: &Options, size: Size) -> Option<RangeInclusive<u64>> {
        let wanted = Self::wanted(options, size, u64::MAX);
        let is_close = match (self.room.ceiling, wanted.room.ceiling) {
            (Some((max_bytes, ceiling)), Some((wanted_bytes, wanted))) => {
                let drift = PAGE_BYTES.max(wanted.abs_diff(size.growth) / DRIFT_DIVISOR);
                max_bytes == wanted_bytes && ceiling.abs_diff(wanted) <= drift
            }
            (ceiling, wanted) => ceiling == wanted,
        };
        let (least, most) = match self.room.free_bytes {
            Some(free) => (free / 4 * 3, free.min(size.rewrite_bytes()).saturating_mul(2)),
            None => (size.rewrite_bytes(), u64::MAX),
        };
        let (least_for_growth, most_for_growth) = match self.room.max_growth {
            Some(bytes) => (if bytes > MIN_GROWTH { bytes * 2 } else { 0 }, bytes.saturating_mul(COPIES * 2)),
            None => (u64::MAX, u64::MAX),
        };
        (is_close && self.max_steps == wanted.max_steps)
            .then(|| least.max(least_for_growth)..=most.min(most_for_growth))
    }
}

/// The limits and the total growth, if the log has set any limits.
pub(crate) fn load(connection: &Connection) -> Result<Option<(Limits, i64)>, Error> {
    if !exist(connection)? {
        return Ok(None);
    }
    let (limits, growth): (Vec<u8>, i64) =
        connection.query_row("SELECT limits, growth FROM _synod_settings", [], |row| row.try_into())?;
    Ok(Some((decode(&limits)?, growth)))
}

pub(crate) fn exist(connection: &Connection) -> Result<bool, Error> {
    Ok(connection.prepare("SELECT 1 FROM sqlite_schema WHERE name = '_synod_settings'")?.exists([])?)
}

/// The SQL that the log has for this version, if any. For a long script, that must be the program's own.
pub(crate) fn sql(
    connection: &Connection,
    scripts: Scripts,
    version: usize,
) -> Result<Option<String>, Error> {
    match script(connection, version).map_err(Error::into_local)? {
        Some(checksum) if checksum.starts_with('\0') => match scripts.get(version)? {
            own if logged_form(own) == checksum => Ok(Some(own.to_owned())),
            _ => Err(edited(version, "the group's leader", "")),
        },
        script => Ok(script),
    }
}

/// The script, or a checksum if it is too long for an entry. No script contains a NUL.
fn logged_form(sql: &str) -> Cow<'_, str> {
    let checksum = || sql.bytes().fold(0, |sum, byte| mix(sum ^ u64::from(byte)).wrapping_add(1));
    if sql.len() <= SCRIPT_BYTES { sql.into() } else { format!("\0{:016x}", checksum()).into() }
}

/// The latest text that the log has for this version.
fn script(connection: &Connection, version: usize) -> Result<Option<String>, Error> {
    let sql = "SELECT sql FROM _synod_scripts WHERE version = ? ORDER BY rowid DESC LIMIT 1";
    Ok(connection.query_row(sql, [version], |row| row.get(0)).optional()?)
}

/// Whether a version has ever had this SQL in the log.
pub(crate) fn has_had(connection: &Connection, version: usize, sql: &str) -> Result<bool, Error> {
    let select = "SELECT 1 FROM _synod_scripts WHERE version = ? AND sql = ?";
    Ok(exist(connection)? && connection.prepare(select)?.exists((version, logged_form(sql)))?)
}

/// The program's scripts that belong into the log. A script that has run, up to the version `current`, can't be replaced.
pub(crate) fn missing_scripts(
    connection: &Connection,
    scripts: Scripts,
    current: usize,
) -> Result<Vec<(usize, Cow<'static, str>)>, Error> {
    let (exist, mut missing, mut bytes) = (exist(connection)?, Vec::new(), 0);
    for (version, sql) in scripts.all().map(logged_form).enumerate() {
        let logged = if exist { script(connection, version)? } else { None };
        if logged.is_none_or(|logged| version > current && logged != sql) && bytes < SCRIPT_BYTES {
            bytes += sql.len();
            missing.push((version, sql));
        }
    }
    Ok(missing)
}

pub(crate) fn entry(limits: Limits, scripts: &[(usize, Cow<'_, str>)]) -> Result<Vec<u8>, Error> {
    encode(&(limits, scripts))
}

/// Applies an entry to a database of the version `current`.
pub(crate) fn adopt(connection: &Connection, entry: &[u8], current: usize) -> Result<(), Error> {
    let (limits, scripts): (Limits, Vec<(usize, &str)>) = decode(entry)?;
    if !exist(connection)? {
        connection.execute_batch(&format!("PRAGMA user_version = {DATABASE_FORMAT}; {TABLES}"))?;
    }
    connection.execute("UPDATE _synod_settings SET limits = ?", [encode(&limits)?])?;
    for (version, sql) in scripts {
        if version <= current {
            if script(connection, version)?.is_some() {
                // The script has run while this entry was on its way.
                continue;
            }
            // This replica has taken the script from its own program.
            let select = "SELECT sql FROM _synod_migrations WHERE version = ?";
            if logged_form(&connection.query_row(select, [version], |row| row.get::<_, String>(0))?) != sql {
                return Err(edited(version, "the group's leader", ", and rebuild this database"));
            }
        }
        connection.execute("DELETE FROM _synod_scripts WHERE version = ? AND sql = ?", (version, sql))?;
        connection.execute("INSERT INTO _synod_scripts VALUES (?, ?)", (version, sql))?;
    }
    Ok(())
}

fn encode(value: &impl Serialize) -> Result<Vec<u8>, Error> {
    postcard::to_extend(value, vec![FORMAT]).map_err(Error::local)
}

fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Error> {
    let read = bytes.strip_prefix(&[FORMAT]).and_then(|it| postcard::take_from_bytes(it).ok());
    let whole = read.filter(|(_, rest)| rest.is_empty()).map(|(value, _)| value);
    whole.ok_or_else(|| Error::local("the group's settings need a newer synod-sqlite"))
}
