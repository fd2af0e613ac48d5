//! Tells the files of a database from those that an operator has put into its directory.

/// The name that stands for everything in a directory.
pub(super) const ALL: &str = ".";
/// The length of the file numbers of log-structured stores, as in `000009.sst` and `MANIFEST-000005`.
const NUMBER_DIGITS: usize = 6;

/// The entries in `found` that belong to a database. `kinds` has the [files](synod_service::App::FILES) of each kind of group.
pub(super) fn select<'a>(found: &'a [String], kinds: &[Vec<String>]) -> Vec<&'a str> {
    let is_listed = |entry: &str, files: &[String]| files.iter().any(|file| matches(entry, file));
    let claims_all = |files: &Vec<String>| {
        files.iter().any(|it| it == ALL) && found.iter().any(|entry| is_listed(entry, files))
    };
    let is_all = kinds.iter().any(claims_all);
    let is_own = |entry: &&str| is_all || kinds.iter().any(|files| is_listed(entry, files));
    found.iter().map(String::as_str).filter(is_own).collect()
}

fn matches(entry: &str, file: &str) -> bool {
    entry == file || series(file).is_some_and(|it| series(entry) == Some(it))
}

/// For a numbered file of such a store: the text before its number.
fn series(name: &str) -> Option<&str> {
    let stem = [".log", ".sst", ".ldb", ".blob"].iter().find_map(|it| name.strip_suffix(it)).unwrap_or(name);
    let prefix = stem.trim_end_matches(|it: char| it.is_ascii_digit());
    // A bare number may be a date.
    let is_bare = prefix.is_empty() && stem == name;
    (stem.len() - prefix.len() >= NUMBER_DIGITS && !is_bare).then_some(prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(list: &str) -> Vec<String> {
        list.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn a_numbered_file_stands_for_its_series_and_for_no_copy() {
        let own = "000012.sst 1000013.log CURRENT MANIFEST-000011";
        let found =
            names(&format!("{own} 000012.sst.bak 261231.sql 20261231 CURRENT.bak MANIFEST-000011.bak 1.log"));
        assert_eq!(select(&found, &[names("000004.log CURRENT MANIFEST-000005")]), names(own));
    }

    #[test]
    fn a_kind_claims_only_the_directories_that_have_one_of_its_files() {
        let kinds = [names("index ."), names("state")];
        assert_eq!(select(&names("index key"), &kinds), ["index", "key"]);
        assert_eq!(select(&names("dump state"), &kinds), ["state"]);
    }
}
