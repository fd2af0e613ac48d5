//! The targets of a package, as Cargo finds them, and the files that each one compiles.

use std::collections::BTreeMap;

use super::rust::RustFile;
use super::tree::{Package, Tree};

/// A library, program, test, example or benchmark.
pub(super) struct Target {
    /// The option of `cargo test` that selects it, such as `--test main`.
    pub(super) option: String,
    /// Whether `cargo test` runs its tests without that option.
    pub(super) is_tested: bool,
    /// Whether it has a test harness of its own, and so no `#[test]`.
    pub(super) has_own_harness: bool,
    pub(super) root: String,
}

impl Target {
    fn new(kind: &str, name: &str, root: String, table: Option<&toml::Value>) -> Self {
        let flag = |key| table.and_then(|it| it.get(key)).and_then(toml::Value::as_bool);
        Self {
            option: if kind == "lib" { "--lib".to_owned() } else { format!("--{kind} {name}") },
            is_tested: flag("test").unwrap_or(matches!(kind, "lib" | "bin" | "test")),
            has_own_harness: kind == "test" && flag("harness") == Some(false),
            root,
        }
    }

    /// Its root file, and all modules below that.
    pub(super) fn files<'t>(&self, tree: &'t Tree) -> Vec<&'t RustFile> {
        let mut found = BTreeMap::new();
        let mut open = vec![self.root.clone()];
        while let Some(path) = open.pop() {
            let Some(file) = tree.rust.iter().find(|file| file.path == path) else { continue };
            if found.insert(path, file).is_none() {
                open.extend(file.module_files.iter().cloned());
            }
        }
        found.into_values().collect()
    }
}

pub(super) fn of(tree: &Tree, package: &Package) -> Vec<Target> {
    let Package { folder, manifest, .. } = package;
    let mut targets = vec![Target::new("lib", "", format!("{folder}/src/lib.rs"), manifest.get("lib"))];
    for (kind, directory) in [("bin", "src/bin"), ("test", "tests"), ("example", "examples")] {
        let mut discovered = roots_in(tree, &format!("{folder}/{directory}/"));
        if kind == "bin" {
            discovered.entry(&package.name).or_insert(format!("{folder}/src/main.rs"));
        }
        for table in manifest.get(kind).and_then(toml::Value::as_array).into_iter().flatten() {
            let text = |key| table.get(key).and_then(toml::Value::as_str);
            let name = text("name").unwrap_or_default();
            let root = text("path").map(|path| format!("{folder}/{path}")).or(discovered.remove(name));
            discovered.retain(|_, other| Some(&*other) != root.as_ref());
            targets.extend(root.map(|root| Target::new(kind, name, root, Some(table))));
        }
        let discovers = manifest.get("package").and_then(|it| it.get(format!("auto{kind}s")));
        if discovers.and_then(toml::Value::as_bool) != Some(false) {
            targets.extend(discovered.into_iter().map(|(name, root)| Target::new(kind, name, root, None)));
        }
    }
    targets
}

/// The files `NAME.rs` and `NAME/main.rs` in a directory, by name.
fn roots_in<'t>(tree: &'t Tree, directory: &str) -> BTreeMap<&'t str, String> {
    let root = |path: &'t String| {
        let file = path.strip_prefix(directory)?;
        let name = file.strip_suffix("/main.rs").or(file.strip_suffix(".rs"))?;
        (!name.contains('/')).then(|| (name, path.clone()))
    };
    tree.paths.iter().filter_map(root).collect()
}
