//! Every package is a member of the workspace and inherits its lints. Published ones have a README, licences and
//! other metadata, and `cargo package-published` includes them.

use super::Findings;
use super::tree::{Package, Tree};

const CONFIG: &str = ".cargo/config.toml";

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    for package in &tree.packages {
        check_package(tree, package, findings);
    }
    for member in &tree.members {
        if !tree.packages.iter().any(|package| package.folder == *member) {
            findings.add(
                ("Cargo.toml", 1),
                format!("member {member} does not exist"),
                "remove it from the list",
            );
        }
    }
    check_root(tree, findings);
}

fn check_package(tree: &Tree, package: &Package, findings: &mut Findings) {
    // Separate workspaces have their own rules.
    if package.manifest.contains_key("workspace") && !package.folder.is_empty() {
        return;
    }
    let at = |key| (package.manifest_path.as_str(), package.line_of(key));
    let name = &package.name;
    if !tree.members.contains(&package.folder) {
        findings.add(at("[package"), format!("{name} is not a member"), "list it in the root Cargo.toml");
    }
    let inherits =
        package.manifest.get("lints").and_then(|it| it.get("workspace")).and_then(toml::Value::as_bool);
    if inherits != Some(true) {
        let instead = "write `workspace = true` under `[lints]`";
        findings.add(at("[lints"), format!("{name} does not inherit the workspace's lints"), instead);
    }
    if !package.is_published() {
        return;
    }
    for needed in ["README.md", "LICENSE-APACHE", "LICENSE-MIT"] {
        if !tree.paths.contains(&format!("{}/{needed}", package.folder)) {
            let instead = "add it (a licence is a symbolic link to the root's), or set `publish = false`";
            findings.add(at("name"), format!("{name} has no {needed}"), instead);
        }
    }
    if !tree.files.get(CONFIG).is_some_and(|config| config.contains(&format!("\"-p{name}\""))) {
        let message = format!("`cargo package-published` omits {name}");
        findings.add((CONFIG, 1), message, "add it to the alias");
    }
    let about = package.manifest.get("package");
    for field in ["description", "license", "rust-version", "edition"] {
        if about.and_then(|it| it.get(field)).is_none() {
            let instead = format!("write it, or `{field}.workspace = true`");
            findings.add(at("[package"), format!("{name} has no {field}"), instead);
        }
    }
}

/// The workspace must set these lints.
fn check_root(tree: &Tree, findings: &mut Findings) {
    let Some(root) = tree.files.get("Cargo.toml").and_then(|text| text.parse::<toml::Table>().ok()) else {
        return;
    };
    let lints = root.get("workspace").and_then(|it| it.get("lints")).and_then(|it| it.get("rust"));
    for (lint, level) in [("unsafe_code", "forbid"), ("missing_docs", "deny")] {
        if lints.and_then(|it| it.get(lint)).and_then(toml::Value::as_str) != Some(level) {
            findings.add(("Cargo.toml", 1), format!("the lint {lint} is not set to {level}"), "set it again");
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::findings;

    const ROOT: &str = "[workspace]\nmembers = [\"a\"]\n[workspace.lints.rust]\nunsafe_code = \"forbid\"\n\
                        missing_docs = \"deny\"\n";
    const GOOD: &str = "[package]\nname = \"a\"\ndescription = \"A\"\nlicense.workspace = true\n\
                        rust-version.workspace = true\nedition.workspace = true\n[lints]\nworkspace = true\n";

    /// A workspace with this root manifest and one complete package.
    fn complete(root: &str) -> [(&str, &str); 6] {
        [
            ("Cargo.toml", root),
            (super::CONFIG, "[alias]\npackage-published = [\"package\", \"-pa\"]"),
            ("a/Cargo.toml", GOOD),
            ("a/README.md", ""),
            ("a/LICENSE-APACHE", ""),
            ("a/LICENSE-MIT", ""),
        ]
    }

    #[test]
    fn complete_packages_are_accepted() {
        assert_eq!(findings(super::check, &complete(ROOT)), Vec::<String>::new());
    }

    #[test]
    fn separate_workspaces_are_ignored() {
        let own = "[package]\nname = \"fuzz\"\n[workspace]\n";
        let root = "[workspace]\nmembers = []\n[workspace.lints.rust]\nunsafe_code = \"forbid\"\n\
                    missing_docs = \"deny\"\n";
        assert_eq!(
            findings(super::check, &[("Cargo.toml", root), ("fuzz/Cargo.toml", own)]),
            Vec::<String>::new()
        );
    }

    #[test]
    fn everything_that_is_missing_is_reported() {
        let bare = "[package]\nname = \"b\"\n";
        let found =
            findings(super::check, &[("Cargo.toml", ROOT), ("b/Cargo.toml", bare), ("b/README.md", "")]);
        let expected = [
            ".cargo/config.toml:1: `cargo package-published` omits b",
            "Cargo.toml:1: member a does not exist",
            "b/Cargo.toml:1: b does not inherit the workspace's lints",
            "b/Cargo.toml:1: b has no description",
            "b/Cargo.toml:1: b has no edition",
            "b/Cargo.toml:1: b has no license",
            "b/Cargo.toml:1: b has no rust-version",
            "b/Cargo.toml:1: b is not a member",
            "b/Cargo.toml:2: b has no LICENSE-APACHE",
            "b/Cargo.toml:2: b has no LICENSE-MIT",
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn unpublished_packages_need_no_metadata() {
        let tool = "[package]\nname = \"a\"\npublish = false\n[lints]\nworkspace = true\n";
        assert_eq!(
            findings(super::check, &[("Cargo.toml", ROOT), ("a/Cargo.toml", tool)]),
            Vec::<String>::new()
        );
    }

    #[test]
    fn weaker_lints_are_found() {
        let loose = ROOT.replace("forbid", "warn");
        let found = findings(super::check, &complete(&loose));
        assert_eq!(found, ["Cargo.toml:1: the lint unsafe_code is not set to forbid"]);
    }
}
