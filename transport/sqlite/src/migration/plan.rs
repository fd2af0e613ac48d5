//! Splits a script into statements, and decides which of them run with foreign keys.
//!
//! With them, dropping a table or deleting its rows cascades. Many tools turn them off around each script, and
//! release 5a67fd69 does so for any script with `DROP TABLE`. So a script that puts such rows back doesn't mean
//! that cascade, unless it also saves and restores the rows that it would reach.

use std::collections::BTreeSet;

use rusqlite::Connection;

use super::effect::{Effect, Fill};
use crate::error::Error;
use crate::syntax;

/// How one attempt at a script treats foreign keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Keys {
    /// As in SQLite.
    Plain,
    /// The same, but off while a table is dropped for a rebuild.
    SpareRebuilds,
    Off,
}

#[derive(Default)]
pub(super) struct Plan<'a> {
    pub(super) steps: Vec<Step<'a>>,
    /// The names that tables get before a copy replaces them. SQLite lets references follow such a name.
    pub(super) set_aside: BTreeSet<String>,
    pub(super) creates_virtual_table: bool,
    asks_for_check: bool,
    /// Whether it removes rows and puts others in their place, apart from a rebuild.
    refills: bool,
    /// The tables that it drops, and those from which it deletes.
    dropped: BTreeSet<String>,
    emptied: BTreeSet<String>,
    /// The other tables whose rows it copies away and back.
    restored: BTreeSet<String>,
}

pub(super) struct Step<'a> {
    pub(super) sql: &'a str,
    /// What the script's own pragmas say.
    has_keys: bool,
    /// Whether it drops a table that a copy replaces.
    rebuilds: bool,
}

impl<'a> Plan<'a> {
    pub(super) fn of(script: &'a str) -> Self {
        let statements = Vec::from_iter(syntax::statements(script));
        let effects = Vec::from_iter(statements.iter().map(|sql| Effect::of(sql)));
        let (mut this, mut has_keys, mut is_in_transaction) = (Self::default(), true, false);
        let mut later = effects.iter();
        for (sql, effect) in statements.into_iter().zip(&effects) {
            later.next();
            let (later, mut rebuilds) = (later.as_slice(), false);
            match effect {
                Effect::Begin => is_in_transaction = true,
                Effect::Commit => is_in_transaction = false,
                Effect::SetKeys(is_on) if !is_in_transaction => has_keys = *is_on,
                Effect::CheckKeys => this.asks_for_check = true,
                Effect::CreateVirtual => this.creates_virtual_table = true,
                Effect::Rename { from, to } if is_rebuilt(from, later) => this.set_aside.extend([to.clone()]),
                Effect::Delete(table) => this.emptied.extend([table.clone()]),
                Effect::Drop(table) => {
                    this.dropped.insert(table.clone());
                    rebuilds = has_keys && (is_rebuilt(table, later) || this.set_aside.contains(table));
                    this.refills |= has_keys && !rebuilds && fills(later).any(|it| it.table == *table);
                }
                Effect::Fill(fill) if has_keys && (fill.replaces || this.emptied.contains(&fill.table)) => {
                    let is_dropped =
                        |source| later.iter().any(|it| matches!(it, Effect::Drop(it) if it == source));
                    this.refills |= fill.sources.iter().any(is_dropped);
                }
                _ => {}
            }
            if let Effect::Fill(copy) = effect {
                this.restored.extend(restored_from(copy, later));
            }
            if !matches!(effect, Effect::Skipped | Effect::SetKeys(_) | Effect::CheckKeys) {
                this.steps.push(Step { sql, has_keys, rebuilds });
            }
        }
        this.restored.retain(|it| !this.dropped.contains(it) && !this.emptied.contains(it));
        this
    }

    /// The first attempt, and the one that follows its failure.
    pub(super) fn attempts(&self, connection: &Connection) -> Result<(Keys, Option<Keys>), Error> {
        Ok(match () {
            () if self.dropped.is_empty() => (Keys::Plain, None),
            () if self.expects_cascade(connection)? => (Keys::Plain, Some(Keys::Off)),
            () if self.refills => (Keys::Off, Some(Keys::SpareRebuilds)),
            () => (Keys::SpareRebuilds, Some(Keys::Off)),
        })
    }

    /// Whether this attempt must not break references.
    pub(super) fn needs_check(&self, keys: Keys) -> bool {
        self.asks_for_check
            || keys == Keys::Off
            || self.steps.iter().any(|it| it.has_keys != it.enforces(keys))
    }

    fn expects_cascade(&self, connection: &Connection) -> Result<bool, Error> {
        let sql = "SELECT lower(\"table\") FROM pragma_foreign_key_list(?) WHERE on_delete = 'CASCADE'";
        for child in &self.restored {
            for parent in connection.prepare(sql)?.query_map([child], |row| row.get::<_, String>(0))? {
                let parent = parent?;
                if self.dropped.contains(&parent) || self.emptied.contains(&parent) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

impl Step<'_> {
    pub(super) fn enforces(&self, keys: Keys) -> bool {
        match keys {
            Keys::Plain => self.has_keys,
            Keys::SpareRebuilds => self.has_keys && !self.rebuilds,
            Keys::Off => false,
        }
    }
}

fn fills(effects: &[Effect]) -> impl Iterator<Item = &Fill> {
    effects.iter().filter_map(|it| if let Effect::Fill(fill) = it { Some(fill) } else { None })
}

/// Whether a table of this name gets the rows of another one.
fn is_rebuilt(table: &str, later: &[Effect]) -> bool {
    later.iter().any(|it| matches!(it, Effect::Rename { to, .. } if to == table))
        || fills(later).any(|it| it.table == table && !it.sources.is_empty())
}

/// The tables that get their rows back from this copy, and must have lost them until then.
fn restored_from(copy: &Fill, later: &[Effect]) -> impl Iterator<Item = String> {
    let later = if copy.sources.is_empty() { &[] } else { later };
    let is_back = |it: &&Fill| it.sources.contains(&copy.table) && copy.sources.contains(&it.table);
    fills(later).filter(is_back).filter(|it| !it.has_conflict_clause).map(|it| it.table.clone())
}
