//! Tells the files of a database from those that an operator has put into its directory.

use std::ops::RangeInclusive;

/// The name that stands for everything in a directory.
pub(super) const ALL: &str = ".";
/// The length of the file numbers of log-structured stores, as in `000009.sst` and `MANIFEST-000005`.
const NUMBER_DIGITS: RangeInclusive<usize> = 6..=7;

/// The entries in `found` that belong to a database. `kinds` has the [files](synod_service::App::FILES) of each kind of group.
/// The directory belongs to the kind with the most files in it.
pub(super) fn select<'a>(found: &'a [String], kinds: &[Vec<String>]) -> Vec<&'a str> {
    let entries = || found.iter().map(String::as_str);
    let candidates = kinds.iter().map(|files| {
        let listed = Vec::from_iter(entries().filter(|entry| files.iter().any(|file| matches(entry, file))));
        (listed, files.iter().any(|it| it == ALL))
    });
    let (listed, claims_all) =
        candidates.max_by_key(|(listed, claims_all)| (listed.len(), !claims_all)).unwrap_or_default();
    if claims_all && !listed.is_empty() { entries().collect() } else { listed }
}

/// Also accepts the journals of SQLite and the rotated logs of log-structured stores, which an empty database lacks.
fn matches(entry: &str, file: &str) -> bool {
    matches!(entry.strip_prefix(file), Some("" | "-journal" | "-wal" | "-shm"))
        || file == "LOG" && entry.trim_end_matches(|it: char| it.is_ascii_digit() || it == '.') == "LOG.old"
        || series(file).is_some_and(|it| series(entry) == Some(it))
}

/// For a numbered file of such a store: the text before its number.
fn series(name: &str) -> Option<&str> {
    let stem = [".log", ".sst", ".ldb", ".blob"].iter().find_map(|it| name.strip_suffix(it)).unwrap_or(name);
    let prefix = stem.trim_end_matches(|it: char| it.is_ascii_digit());
    // A bare number may be a date.
    let is_bare = prefix.is_empty() && stem == name;
    (NUMBER_DIGITS.contains(&(stem.len() - prefix.len())) && !is_bare).then_some(prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(list: &str) -> Vec<String> {
        list.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn a_numbered_file_stands_for_its_series_and_for_no_copy() {
        let own = "000012.sst 1000013.log CURRENT LOG.old LOG.old.1798 MANIFEST-000011";
        let found = names(&format!(
            "{own} 000012.sst.bak 261231.sql 261231 20261231.log CURRENT.bak MANIFEST-000011.bak 1.log"
        ));
        assert_eq!(select(&found, &[names("000004.log CURRENT LOG MANIFEST-000005")]), names(own));
    }

    #[test]
    fn a_kind_claims_only_the_directories_that_have_one_of_its_files() {
        let kinds = [names("index ."), names("state")];
        assert_eq!(select(&names("index key"), &kinds), ["index", "key"]);
        assert_eq!(select(&names("dump state"), &kinds), ["state"]);
        assert_eq!(select(&names("index state state-journal"), &kinds), ["state", "state-journal"]);
        assert_eq!(select(&names("dump"), &kinds[..1]), [""; 0]);
    }
}
