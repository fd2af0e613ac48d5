//! Finds the SQL that SQLite's authorizer doesn't report.
//!
//! The commands of a batch share a transaction, and replicas cut the log into different batches. So nothing may act on the transaction as a
//! whole. The conflict resolution `ROLLBACK` would undo other commands, and a deferred foreign key would fail at their commit.

use crate::error::Error;

const STATEMENTS: [&str; 7] = ["SELECT", "INSERT", "UPDATE", "DELETE", "REPLACE", "WITH", "VALUES"];

const NO_ROLLBACK: &str =
    "ROLLBACK would undo other commands too; use ABORT, and return the error to undo this command";
const NO_DEFERRED: &str = "deferred foreign keys aren't supported, because commands share a transaction";

const FORBIDDEN: [([&str; 3], &str); 5] = [
    (["INSERT", "OR", "ROLLBACK"], NO_ROLLBACK),
    (["UPDATE", "OR", "ROLLBACK"], NO_ROLLBACK),
    (["ON", "CONFLICT", "ROLLBACK"], NO_ROLLBACK),
    (["RAISE", "(", "ROLLBACK"], NO_ROLLBACK),
    (["DEFERRABLE", "INITIALLY", "DEFERRED"], NO_DEFERRED),
];

/// Checks a statement of a command or a query.
pub(crate) fn check_statement(sql: &str) -> Result<(), Error> {
    let first = Tokens(sql).next().unwrap_or_default();
    if !STATEMENTS.iter().any(|it| it.eq_ignore_ascii_case(first)) {
        let allowed = STATEMENTS.join(", ");
        return Err(Error::refused(format!("a statement must begin with one of {allowed}, not {first:?}")));
    }
    check_script(sql)
}

/// Checks a schema or a migration.
pub(crate) fn check_script(sql: &str) -> Result<(), Error> {
    if sql.contains('\0') {
        return Err(Error::refused("SQL must not contain a NUL character"));
    }
    let mut recent = [""; 3];
    for token in Tokens(sql) {
        let [_, second, third] = recent;
        recent = [second, third, token];
        let is_recent = |words: &[&str; 3]| words.iter().zip(recent).all(|(a, b)| a.eq_ignore_ascii_case(b));
        if let Some((_, why)) = FORBIDDEN.iter().find(|(words, _)| is_recent(words)) {
            return Err(Error::refused(why));
        }
    }
    Ok(())
}

pub(crate) fn drops_table(sql: &str) -> bool {
    has_pair(sql, ["DROP", "TABLE"])
}

/// Whether it may have an `INSERT INTO … SELECT * FROM` without a condition. SQLite copies such rows without checking their length.
pub(crate) fn may_copy_table(sql: &str) -> bool {
    let copies = |statement: &[&str]| {
        let has = |word: &str| statement.iter().any(|it| it.eq_ignore_ascii_case(word));
        let selects_all = |pair: &[&str]| matches!(pair, ["*", from] if from.eq_ignore_ascii_case("FROM"));
        has("INTO") && !has("WHERE") && statement.windows(2).any(selects_all)
    };
    // Most statements need no second pass over their tokens.
    sql.contains('*')
        && Vec::from_iter(Tokens(sql)).split(|it| *it == ";" || it.eq_ignore_ascii_case("BEGIN")).any(copies)
}

/// The definition of a virtual table from `USING` on, in a form that doesn't depend on spaces or case.
pub(crate) fn module_of(sql: &str) -> String {
    let tokens = Tokens(sql).skip_while(|it| !it.eq_ignore_ascii_case("USING"));
    Vec::from_iter(tokens).join(" ").to_ascii_lowercase()
}

/// Whether the definition of a virtual table has the option `content`, and not just a column of that name.
pub(crate) fn has_external_content(sql: &str) -> bool {
    has_pair(sql, ["content", "="])
}

fn has_pair(sql: &str, [first, second]: [&str; 2]) -> bool {
    Tokens(sql)
        .zip(Tokens(sql).skip(1))
        .any(|(a, b)| a.eq_ignore_ascii_case(first) && b.eq_ignore_ascii_case(second))
}

/// Words, quoted text and single other characters, without spaces and comments.
struct Tokens<'a>(&'a str);

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        loop {
            // SQLite takes a byte order mark for a space.
            let text = self.0.trim_start_matches(|it: char| it.is_ascii_whitespace() || it == '\u{feff}');
            let until = |start: usize, end: &str| {
                text.get(start..).and_then(|it| it.find(end)).map_or(text.len(), |at| start + at + end.len())
            };
            let (len, is_comment) = match text.as_bytes() {
                [] => return None,
                [b'-', b'-', ..] => (until(2, "\n"), true),
                [b'/', b'*', ..] => (until(2, "*/"), true),
                [b'\'', ..] => (until(1, "'"), false),
                [b'"', ..] => (until(1, "\""), false),
                [b'`', ..] => (until(1, "`"), false),
                [b'[', ..] => (until(1, "]"), false),
                bytes => (bytes.iter().take_while(|it| is_in_word(**it)).count().max(1), false),
            };
            let token;
            (token, self.0) = text.split_at_checked(len)?;
            if !is_comment {
                return Some(token);
            }
        }
    }
}

fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$') || !byte.is_ascii()
}
