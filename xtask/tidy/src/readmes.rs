//! The code in the README of a published crate can be pasted from a repository browser. `.ci/packages` runs its first program.

use super::Findings;
use super::tree::Tree;

/// How the label of a block begins if rustdoc takes it for Rust. So it does if there is none.
const RUST: [&str; 5] = ["rust", "no_run", "ignore", "should_panic", "compile_fail"];

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    for package in tree.packages.iter().filter(|package| package.is_published()) {
        let path = format!("{}/README.md", package.folder);
        let blocks = rust_blocks(tree.files.get(&path).map_or("", String::as_str));
        for (line, _) in blocks.iter().flatten().filter(|(_, text)| is_hidden(text)) {
            findings.add((&path, *line), "only rustdoc hides this line", "show it without `#`, or remove it");
        }
        let has_main = |(_, text): &(usize, &str)| text.contains("fn main(") && !is_hidden(text);
        let is_library = tree.paths.contains(&format!("{}/src/lib.rs", package.folder));
        if is_library && !blocks.first().is_some_and(|first| first.iter().any(has_main)) {
            findings.add(
                (&path, 1),
                "the first Rust block isn't a program",
                "begin with one that has a `main`",
            );
        }
    }
}

/// The lines of each block, with their numbers.
fn rust_blocks(text: &str) -> Vec<Vec<(usize, &str)>> {
    let (mut blocks, mut lines) = (Vec::new(), (1..).zip(text.lines()));
    while let Some(label) = lines.find_map(|(_, line)| line.strip_prefix("```")) {
        let block = lines.by_ref().take_while(|(_, line)| !line.starts_with("```")).collect();
        if label.is_empty() || RUST.iter().any(|start| label.starts_with(start)) {
            blocks.push(block);
        }
    }
    blocks
}

fn is_hidden(line: &str) -> bool {
    line.split_whitespace().next() == Some("#")
}

#[cfg(test)]
mod tests {
    use crate::testing::findings;

    fn check(readme: &str) -> Vec<String> {
        let files =
            [("a/Cargo.toml", "[package]\nname = 'a'"), ("a/src/lib.rs", ""), ("a/README.md", readme)];
        findings(super::check, &files)
    }

    #[test]
    fn hidden_lines_are_found_in_all_rust_blocks() {
        let found = check("```\nfn main() {\n  #   setup();\n}\n```\n```rust,no_run\n#\n```");
        assert_eq!(found, [3, 7].map(|line| format!("a/README.md:{line}: only rustdoc hides this line")));
    }

    #[test]
    fn the_first_rust_block_needs_a_main() {
        for readme in ["", "```rust\nstruct A;\n```\n```rust\nfn main() {}\n```"] {
            assert_eq!(check(readme), ["a/README.md:1: the first Rust block isn't a program"]);
        }
    }

    #[test]
    fn headings_attributes_and_shell_comments_are_not_hidden() {
        let readme = "# a\n```sh\n# first\n```\n# b\n```rust\n#[tokio::main]\nasync fn main() {}\n```";
        assert_eq!(check(readme), [""; 0]);
    }
}
