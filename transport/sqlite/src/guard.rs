//! Decides what the application's SQL may touch, and remembers the errors that the application must not ignore.

use core::time::Duration;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rusqlite::Connection;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};

use crate::error::Error;

/// Who has written the SQL that is running.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Author {
    #[default]
    Synod,
    Migration,
    /// A command or a query.
    Application,
}

/// What a connection shares with its hooks and functions.
#[derive(Clone, Debug, Default)]
pub(crate) struct Guard(Arc<Mutex<Shared>>);

#[derive(Debug, Default)]
pub(crate) struct Shared {
    author: Author,
    /// The time that `'now'` stands for, since the Unix epoch.
    pub(crate) now: Duration,
    /// The state of the generator behind `random()`.
    pub(crate) random: u64,
    /// Why the authorizer has denied the current statement.
    pub(crate) denial: Option<String>,
    /// An error that becomes the outcome of the command, whatever the application returns.
    pub(crate) failure: Option<Error>,
}

impl Guard {
    pub(crate) fn install(connection: &Connection) -> Result<Self, Error> {
        let this = Self::default();
        let guard = this.clone();
        connection.authorizer(Some(move |context: AuthContext<'_>| {
            let mut shared = guard.lock();
            let Err(why) = authorize(shared.author, context.action) else { return Authorization::Allow };
            shared.denial.get_or_insert(why);
            Authorization::Deny
        }))?;
        let guard = this.clone();
        connection.update_hook(Some(move |_, _: &str, table: &str, rowid| {
            if rowid == i64::MAX && guard.lock().author != Author::Synod {
                let why = format!("the rowid {rowid} would make SQLite choose random rowids in {table}");
                guard.fail(&Error::refused(why));
            }
        }))?;
        Ok(this)
    }

    /// Runs SQL of this author.
    pub(crate) fn run<T>(&self, author: Author, run: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        // Restore the previous author even after a panic, because a node survives a panic in a query.
        let _restore = Restore(self, core::mem::replace(&mut self.lock().author, author));
        run().map_err(|error| {
            let denial = self.lock().denial.take();
            if error.is_local() {
                self.fail(&error);
                return error;
            }
            denial.map_or(error, Error::refused)
        })
    }

    /// Keeps the first failure, but a local one takes precedence.
    pub(crate) fn fail(&self, error: &Error) {
        let failure = &mut self.lock().failure;
        if failure.as_ref().is_none_or(|first| error.is_local() && !first.is_local()) {
            *failure = Some(error.clone());
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Restore<'a>(&'a Guard, Author);

impl Drop for Restore<'_> {
    fn drop(&mut self) {
        self.0.lock().author = self.1;
    }
}

fn authorize(author: Author, action: AuthAction<'_>) -> Result<(), String> {
    use AuthAction as A;
    let is_migration = author == Author::Migration;
    let table = match action {
        _ if author == Author::Synod => return Ok(()),
        A::Select | A::Recursive | A::Function { .. } => return Ok(()),
        A::Read { table_name, .. } if table_name.eq_ignore_ascii_case("sqlite_sequence") => return Ok(()),
        A::Read { table_name, .. }
        | A::Insert { table_name }
        | A::Update { table_name, .. }
        | A::Delete { table_name } => table_name,
        A::CreateTable { table_name }
        | A::DropTable { table_name }
        | A::AlterTable { table_name, .. }
        | A::CreateIndex { table_name, .. }
        | A::DropIndex { table_name, .. }
        | A::CreateTrigger { table_name, .. }
        | A::DropTrigger { table_name, .. }
        | A::CreateView { view_name: table_name }
        | A::DropView { view_name: table_name }
            if is_migration =>
        {
            table_name
        }
        // `CREATE INDEX` and `ADD COLUMN` use these.
        A::Reindex { .. } | A::Pragma { pragma_name: "quick_check", .. } if is_migration => return Ok(()),
        A::Pragma { pragma_name, .. } => return Err(format!("PRAGMA {pragma_name} isn't replicated")),
        A::Transaction { .. } | A::Savepoint { .. } => {
            return Err("transactions and savepoints are managed by Synod".to_owned());
        }
        A::CreateVtable { .. } => return Err("virtual tables aren't supported".to_owned()),
        A::Attach { .. } | A::Detach { .. } => return Err("attached databases aren't replicated".to_owned()),
        other => return Err(format!("{other:?} isn't replicated")),
    };
    let starts_with =
        |prefix: &str| table.get(..prefix.len()).is_some_and(|it| it.eq_ignore_ascii_case(prefix));
    // Changes of the schema read and write SQLite's own tables.
    if starts_with("_synod")
        || table.eq_ignore_ascii_case("dbstat")
        || (starts_with("sqlite_") && !is_migration)
    {
        return Err(format!("the table {table} is reserved"));
    }
    Ok(())
}
