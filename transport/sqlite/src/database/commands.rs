//! Executes one command, with the migrations that it needs, in a savepoint of its batch's transaction.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use rusqlite::limits::Limit;
use synod_service::ApplyError;
use synod_service::internal::{Attempt, Extent, refused_after_rollback};

use super::Database;
use crate::error::Error;
use crate::guard::Author;
use crate::schema::{self, Drops};
use crate::transaction::Transaction;
use crate::trial::{Bounds, Trial, no_room};
use crate::work::Work;
use crate::{functions, growth, settings};

/// FTS5 allows 2000 segments, and has this many on each level of an index.
const MAX_CRISISMERGE: u32 = 64;

type Command<'a> = &'a mut dyn FnMut(&Transaction) -> Result<(), Error>;

impl Database {
    /// Executes a command, after the migrations up to `version`.
    pub(crate) fn execute(
        &mut self,
        (index, now): (u64, SystemTime),
        version: usize,
        command: Command<'_>,
    ) -> Result<(), ApplyError> {
        let work = self.plan_work(version);
        let since_1970 = self.tx.guard.reset(now, work);
        self.tx.guard.lock().random =
            functions::mix(index) ^ functions::mix(since_1970.as_secs()).rotate_left(32);
        // Release 2078c7b4 has no math functions, and gives each command a time.
        let prepared = self.set_math(self.has_settings() || now == UNIX_EPOCH).map_err(Error::into_local);
        let executed = prepared.and_then(|()| self.in_savepoint(version, command));
        self.extent = self.extent_after(executed.as_ref().err());
        let Err(mut error) = executed else { return Ok(()) };
        if self.extent == Extent::Excessive {
            error = if error.is_full() { no_room() } else { Error::refused(error) };
        } else if !error.is_local() && !self.tx.connection.is_autocommit() {
            return Err(ApplyError::refused(error));
        }
        match self.abandon(error) {
            error if error.is_local() => {
                self.extent = Extent::Small;
                Err(ApplyError::local(error))
            }
            error => Err(refused_after_rollback(error)),
        }
    }

    /// The limits on the next attempt. There are trials only if the leader knows the size of its disk.
    fn plan_work(&mut self, version: usize) -> Work {
        let (attempt, max_steps) = (core::mem::take(&mut self.attempt), self.limits.map(|it| it.max_steps));
        let Some(mut bounds) = self.limits.and_then(|it| it.room.max_growth).map(Bounds::for_room) else {
            return Work::up_to(max_steps);
        };
        if attempt == Attempt::Accepted {
            // A higher limit would have made the leader give up.
            return Work::up_to(max_steps.filter(|steps| steps / 2 <= bounds.steps));
        }
        bounds.value_bytes = bounds.value_bytes.max(self.least_value_bytes);
        let is_large = attempt == Attempt::Wide || self.would_migrate(version) || self.schema.may_copy_table;
        let bounds = (!is_large).then_some(bounds);
        let trial = Trial::new(bounds, Arc::clone(&self.source.path), self.options.max_duration);
        Work::up_to(max_steps).in_trial(trial, self.schema.has_virtual_tables)
    }

    fn extent_after(&self, error: Option<&Error>) -> Extent {
        let shared = self.tx.guard.lock();
        let work = &shared.work;
        match error {
            Some(error) if error.is_shortage() && work.may_give_up() => Extent::Excessive,
            Some(error) if error.is_local() => Extent::Small,
            Some(_) if shared.is_too_wide => Extent::TooWide,
            Some(_) if work.is_exhausted && work.may_give_up() => Extent::Excessive,
            _ if work.is_large() => Extent::Large,
            _ => Extent::Small,
        }
    }

    /// Runs the application's code under the attempt's limit on length.
    fn run_command(&self, command: Command<'_>) -> Result<(), Error> {
        let Some(bytes) = self.tx.guard.lock().work.value_bytes() else { return command(&self.tx) };
        let set_limit = |bytes| self.tx.connection.set_limit(Limit::SQLITE_LIMIT_LENGTH, bytes);
        let usual = set_limit(i32::try_from(bytes).unwrap_or(i32::MAX))?;
        let executed = command(&self.tx);
        set_limit(usual)?;
        executed
    }

    /// Whether a command of this version would run a migration.
    pub(crate) fn would_migrate(&self, version: usize) -> bool {
        version > self.tx.version
    }

    fn in_savepoint(&mut self, version: usize, command: Command<'_>) -> Result<(), Error> {
        self.check_usable()?;
        self.prepare_transaction()
            .and_then(|()| self.tx.own("/*synod*/ SAVEPOINT command", []))
            .map_err(Error::into_local)?;
        let migrates = self.would_migrate(version);
        self.tx.is_writable = true;
        let executed =
            self.migrate(version).and_then(|()| self.run_command(command)).and_then(|()| self.finish());
        self.tx.is_writable = false;
        if let Some(error) = executed.as_ref().err().filter(|error| error.is_local()) {
            self.tx.guard.fail(error);
        }
        let executed = self.tx.guard.outcome(executed);
        match &executed {
            Ok(()) => {}
            // SQLite undoes the whole transaction when it stops a write.
            Err(error) if error.is_local() || self.tx.guard.has_stopped(&self.tx.connection) => {
                return executed;
            }
            Err(_) => {
                self.tx.own("/*synod*/ ROLLBACK TO command", []).map_err(Error::into_local)?;
                if migrates {
                    self.load_schema().map_err(Error::into_local)?;
                } else if self.schema.has_virtual_tables {
                    self.clear_caches().map_err(Error::into_local)?;
                }
            }
        }
        self.tx.own("/*synod*/ RELEASE command", []).map_err(Error::into_local)?;
        executed
    }

    fn prepare_transaction(&self) -> Result<(), Error> {
        if self.tx.connection.is_autocommit() {
            // On a nearly full disk, SQLite's write-ahead log can't wait for its usual checkpoint.
            if self.needs_checkpoint() {
                self.tx.connection.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |_| Ok(()))?;
                self.tx.guard.lock().growth.logged_pages = 0;
            }
            self.begin()?;
        }
        Ok(())
    }

    /// Makes the errors happen that would otherwise hit a later command, or the commit.
    fn finish(&self) -> Result<(), Error> {
        // FTS5 keeps changes in memory until the next savepoint.
        if self.schema.has_virtual_tables && !self.tx.connection.is_autocommit() {
            self.tx.guard.run(Author::Synod, || self.tx.own("/*synod*/ SAVEPOINT flush", []))?;
            self.tx.own("/*synod*/ RELEASE flush", [])?;
        }
        self.check_merges()?;
        // Even an ignored insert can exhaust a sequence. The next insert would stall every replica with `SQLITE_FULL`.
        let sql = "/*synod*/ SELECT 1 FROM sqlite_sequence WHERE seq = 9223372036854775807";
        if self.schema.has_sequences && self.tx.connection.prepare_cached(sql)?.exists([])? {
            return Err(Error::refused(format!(
                "the rowid {} would exhaust an AUTOINCREMENT column",
                i64::MAX
            )));
        }
        Ok(())
    }

    /// With a higher `crisismerge`, FTS5 can run out of segments, which it reports as a full disk.
    pub(super) fn check_merges(&self) -> Result<(), Error> {
        for config in &self.schema.full_text_configs {
            let sql =
                format!("/*synod*/ SELECT 1 FROM {config} WHERE k = 'crisismerge' AND v > {MAX_CRISISMERGE}");
            if self.tx.connection.prepare_cached(&sql)?.exists([])? {
                return Err(Error::refused(format!(
                    "the option 'crisismerge' of FTS5 is limited to {MAX_CRISISMERGE}"
                )));
            }
        }
        Ok(())
    }

    fn migrate(&mut self, version: usize) -> Result<(), Error> {
        if !self.would_migrate(version) {
            return Ok(());
        }
        let drops = if self.has_settings() { Drops::CheckLater } else { Drops::Cascade };
        let scripts = (self.tx.version + 1..=version).map(|next| Ok((next, self.script(next)?)));
        let scripts = scripts.collect::<Result<Vec<_>, Error>>()?;
        // Stall if the schema would become newer than this program.
        self.options.scripts.get(version)?;
        growth::remove_triggers(&self.tx.connection).map_err(Error::into_local)?;
        scripts.iter().try_for_each(|(next, sql)| schema::run(&self.tx, *next, sql, drops))?;
        // If this program has another text, it stalls only after the command. A refusal would undo the migration, which may still be corrected.
        self.load_schema().map_err(Error::into_local)
    }

    fn script(&self, version: usize) -> Result<String, Error> {
        if !self.has_settings() {
            return self.options.scripts.get(version).map(str::to_owned);
        }
        let logged = settings::sql(&self.tx.connection, self.options.scripts, version)?;
        logged.ok_or_else(|| {
            Error::refused(format!("the leader's program doesn't have migration {version}; upgrade it"))
        })
    }
}
