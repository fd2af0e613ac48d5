//! Rejects paths that only exist on one computer.

use super::Findings;
use super::tree::Tree;

const INSTEAD: &str = "use a path relative to the workspace, or a temporary folder";

/// The first parts of such paths.
const ROOTS: &[&str] = &["work", "root", "farm", "home", "Users"];

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    for (path, text) in &tree.files {
        for (at, line) in text.lines().enumerate() {
            if let Some(root) = local_root(line) {
                let message = format!("a path in `/{root}`, which other computers do not have");
                findings.add((path, at + 1), message, INSTEAD);
            }
        }
    }
}

fn local_root(line: &str) -> Option<&'static str> {
    ROOTS.iter().copied().find(|root| {
        line.match_indices(&format!("/{root}/")).any(|(at, _)| {
            let before = line.get(..at).and_then(|it| it.chars().next_back());
            !before.is_some_and(|it| {
                it.is_ascii_alphanumeric() || matches!(it, '/' | '.' | '_' | '-' | '}' | ')')
            })
        })
    })
}

#[cfg(test)]
mod tests {
    use crate::testing::findings;

    #[test]
    fn local_paths_are_found_in_any_file() {
        // Composed here, so that this file follows its own rule.
        let line = |root: &str| format!("first\ncd /{root}/me/synod\n");
        for root in super::ROOTS {
            let expected = [format!("notes.md:2: a path in `/{root}`, which other computers do not have")];
            assert_eq!(findings(super::check, &[("notes.md", &line(root))]), expected);
        }
    }

    #[test]
    fn relative_paths_and_addresses_are_accepted() {
        let slash = "/";
        let text = format!(
            "../work{slash}x\nhttps://example.org{slash}root{slash}x\n$CARGO_HOME{slash}bin\nhomework{slash}x\n/tmp\n"
        );
        assert_eq!(findings(super::check, &[("notes.md", &text)]), Vec::<String>::new());
    }
}
