//! No files import each other, directly or in a loop: none of them could be understood alone.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Findings;
use super::tree::Tree;

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    let files: BTreeSet<&str> = tree.rust.iter().map(|file| file.path.as_str()).collect();
    let mut imports = BTreeMap::new();
    for file in &tree.rust {
        for (path, line) in file.imports.iter().filter(|(_, line)| !file.is_test(*line)) {
            let imported = imported_file(&file.path, path, &files).filter(|other| *other != file.path);
            imports.extend(imported.map(|other| ((file.path.clone(), other), *line)));
        }
    }
    for ((from, to), line) in &imports {
        // Reported once, at the first of the files.
        if let Some(others) = path(&imports, to, from).filter(|others| others.iter().all(|file| *file > from))
        {
            let others: Vec<&str> = others.into_iter().map(String::as_str).collect();
            let message = format!("this file and {} import each other", others.join(", "));
            findings.add((from, *line), message, "move what they share to another file");
        }
    }
}

/// The shortest way from one file to another along imports, without the last file.
fn path<'i>(
    imports: &'i BTreeMap<(String, String), usize>,
    from: &'i String,
    to: &String,
) -> Option<Vec<&'i String>> {
    let mut seen = BTreeSet::from([from]);
    let mut ways = VecDeque::from([vec![from]]);
    while let Some(way) = ways.pop_front() {
        for (_, imported) in imports.keys().filter(|(importer, _)| way.last() == Some(&importer)) {
            if imported == to {
                return Some(way);
            }
            if seen.insert(imported) {
                ways.push_back(way.iter().copied().chain([imported]).collect());
            }
        }
    }
    None
}

/// The file of this crate that an import refers to. A crate's root isn't one, because it declares all modules.
fn imported_file(importer: &str, path: &str, files: &BTreeSet<&str>) -> Option<String> {
    let folders = importer.rmatch_indices('/').filter_map(|(at, _)| importer.get(..at));
    let is_root =
        |folder: &&str| folder.ends_with("/src") || files.contains(format!("{folder}/main.rs").as_str());
    let root = folders.filter(|folder| folder.contains("/src")).find(is_root)?;
    let is_file = |module: &str| files.contains(format!("{module}.rs").as_str());
    // The folder of a module's children, which is also the path of its file without `.rs`.
    let own = importer.trim_end_matches(".rs");
    let own = ["/lib", "/main"].iter().find_map(|name| own.strip_suffix(name)).unwrap_or(own);
    let mut module = own.to_owned();
    for part in path.split("::") {
        match part {
            "crate" => root.clone_into(&mut module),
            "self" => {}
            "super" => module.truncate(module.rfind('/')?),
            name if is_file(&format!("{module}/{name}")) => module = format!("{module}/{name}"),
            _ => break,
        }
    }
    is_file(&module).then(|| format!("{module}.rs"))
}

#[cfg(test)]
mod tests {
    use crate::testing::findings;

    #[test]
    fn files_that_import_each_other_are_found() {
        let files = [
            ("a/src/lib.rs", "mod one;\nmod two;\nuse one::One;\n"),
            ("a/src/one.rs", "mod part;\nuse crate::two::Two;\nuse part::Part;\n"),
            ("a/src/one/part.rs", "use super::One;\nuse super::super::two;\n"),
            ("a/src/two.rs", "use std::fmt;\nuse super::{Root, one::One};\n"),
        ];
        let expected = [
            "a/src/one.rs:2: this file and a/src/two.rs import each other",
            "a/src/one.rs:3: this file and a/src/one/part.rs import each other",
        ];
        assert_eq!(findings(super::check, &files), expected);
    }

    #[test]
    fn loops_of_three_files_are_found() {
        let files = [
            ("a/src/one.rs", "use crate::two::Two;\n"),
            ("a/src/two.rs", "use crate::three::Three;\n"),
            ("a/src/three.rs", "use crate::one::One;\n"),
        ];
        let expected = ["a/src/one.rs:1: this file and a/src/two.rs, a/src/three.rs import each other"];
        assert_eq!(findings(super::check, &files), expected);
    }

    #[test]
    fn reexports_and_tests_may_refer_back() {
        let files = [
            (
                "a/src/one.rs",
                "mod part;\npub use part::Part;\n#[cfg(test)]\nmod tests { use super::part::Part; }\n",
            ),
            ("a/src/one/part.rs", "use super::One;\n"),
        ];
        assert_eq!(findings(super::check, &files), Vec::<String>::new());
    }
}
