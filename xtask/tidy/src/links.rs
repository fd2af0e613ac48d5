//! Links in Markdown files lead somewhere, also when a README is shown as the documentation of its crate.

use super::Findings;
use super::modules::join;
use super::tree::Tree;

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    for (path, text) in tree.files.iter().filter(|(path, _)| path.ends_with(".md")) {
        let mut published = tree.packages.iter().filter(|package| package.is_published());
        let is_documentation = published.any(|package| *path == format!("{}/README.md", package.folder));
        for (line, link) in links(text) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { path.clone() } else { join(path, &format!("../{file}")) };
            if is_documentation && !file.is_empty() {
                let message = format!("`{link}` leads nowhere on docs.rs");
                findings.add((path, line), message, "name the file without a link");
            } else if !exists(tree, &target, anchor) {
                findings.add((path, line), format!("`{link}` doesn't exist"), "correct the link");
            }
        }
    }
}

/// Links to files and headings, with their lines. Web addresses and paths of Rust items contain a colon.
fn links(text: &str) -> Vec<(usize, &str)> {
    let (mut found, mut is_code) = (Vec::new(), false);
    for (number, line) in (1..).zip(text.lines()) {
        is_code ^= line.starts_with("```");
        let targets = line.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
        found.extend(
            targets.filter(|target| !is_code && !target.contains(':')).map(|target| (number, target)),
        );
    }
    found
}

fn exists(tree: &Tree, target: &str, anchor: &str) -> bool {
    let Some(page) = tree.files.get(target).filter(|_| target.ends_with(".md") && !anchor.is_empty()) else {
        let folder = format!("{target}/");
        return tree.paths.iter().any(|path| path == target || path.starts_with(&folder));
    };
    page.lines().filter(|line| line.starts_with('#')).any(|heading| {
        let words = heading.replace(|it: char| !it.is_alphanumeric() && !" -_".contains(it), "");
        words.trim().to_lowercase().replace(' ', "-") == anchor
    })
}

#[cfg(test)]
mod tests {
    use crate::testing::findings;

    #[test]
    fn dead_links_are_found() {
        let files = [
            (
                "docs/a.md",
                "# Why `not`?\n[](#why-not) [](../raft) [](https://example.org)\n[](b.md)\n[](a.md#why)",
            ),
            ("raft/Cargo.toml", "[package]\nname = 'raft'"),
            ("raft/README.md", "[](../docs/a.md)"),
        ];
        let expected = [
            "docs/a.md:3: `b.md` doesn't exist",
            "docs/a.md:4: `a.md#why` doesn't exist",
            "raft/README.md:1: `../docs/a.md` leads nowhere on docs.rs",
        ];
        assert_eq!(findings(super::check, &files), expected);
    }
}
