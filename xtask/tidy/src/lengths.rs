//! Limits the length of files and functions.

use super::Findings;
use super::tree::Tree;

/// The longest Rust file, including tests.
const FILE: usize = 600;
/// The longest function, from its signature to its closing brace.
const FUNCTION: usize = 70;
/// The longest `lib.rs`, which should only introduce the crate.
const LIB: usize = 120;

/// No rule can see the functions of a file that doesn't parse.
pub(super) fn check_syntax(tree: &Tree, findings: &mut Findings) {
    for file in &tree.rust {
        if let Some((line, error)) = &file.error {
            findings.add((&file.path, *line), error, "correct it");
        }
    }
}

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    for file in &tree.rust {
        let path = file.path.as_str();
        if file.line_count > FILE {
            let message = format!("{} lines exceed the limit of {FILE} for a file", file.line_count);
            findings.add((path, FILE + 1), message, "split it by topic");
        }
        if path.ends_with("src/lib.rs") && file.line_count > LIB {
            let message = format!("{} lines exceed the limit of {LIB} for a lib.rs", file.line_count);
            findings.add((path, LIB + 1), message, "only keep an introduction, an example and the modules");
        }
        for function in &file.functions {
            let count = function.lines.clone().count();
            if count > FUNCTION {
                let message =
                    format!("`{}` has {count} lines, more than the limit of {FUNCTION}", function.name);
                findings.add((path, *function.lines.start()), message, "split it into smaller functions");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::findings;

    fn function(lines: usize) -> String {
        format!("fn long() {{\n{}}}\n", "    step();\n".repeat(lines - 2))
    }

    #[test]
    fn files_and_functions_at_the_limit_are_accepted() {
        let file = "// line\n".repeat(600);
        let lib = "//! line\n".repeat(120);
        let files = [("a/src/b.rs", file.as_str()), ("a/src/lib.rs", &lib), ("a/tests/c.rs", &function(70))];
        assert_eq!(findings(super::check, &files), Vec::<String>::new());
    }

    #[test]
    fn one_more_line_is_too_long() {
        let file = "// line\n".repeat(601);
        let lib = "//! line\n".repeat(121);
        let files =
            [("a/tests/b.rs", file.as_str()), ("a/src/lib.rs", &lib), ("a/tests/c.rs", &function(71))];
        let expected = [
            "a/src/lib.rs:121: 121 lines exceed the limit of 120 for a lib.rs",
            "a/tests/b.rs:601: 601 lines exceed the limit of 600 for a file",
            "a/tests/c.rs:1: `long` has 71 lines, more than the limit of 70",
        ];
        assert_eq!(findings(super::check, &files), expected);
    }

    #[test]
    fn files_that_cannot_be_parsed_are_reported() {
        assert_eq!(findings(super::check_syntax, &[("a/src/b.rs", "fn f( {\n")]).len(), 1);
    }
}
