//! Every test and every check is in a tier: `.ci/run` runs it, or an area in `.ci/areas` does.
//!
//! The rule reads the commands of those scripts as text, so each stands on one line and names its packages with `-p`. It doesn't evaluate
//! `cfg` attributes or features.

use std::collections::BTreeSet;

use super::Findings;
use super::targets::{self, Target};
use super::tree::{Package, Tree};

const INSTEAD: &str = "add a step to its area in .ci/areas";
const TASKS: &str = "xtask/src/main.rs";
/// The tasks that measure, draw, or start the tiers themselves.
const NO_CHECKS: [&str; 5] = ["bench", "check", "ci", "gallery", "trace"];

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    let scripts = tree.files.iter().filter(|(path, _)| {
        path.starts_with(".ci/areas/") || [".ci/run", ".ci/check", ".ci/databases"].contains(&path.as_str())
    });
    let lines = scripts.flat_map(|(_, text)| text.lines()).filter(|line| !line.trim().starts_with('#'));
    let commands: Vec<_> = lines.map(|line| Command(format!(" {line} "))).collect();
    check_tests(tree, &commands, findings);
    for path in &tree.paths {
        let Some((package, _)) = path.split_once("/spec/").filter(|_| path.ends_with(".tla")) else {
            continue;
        };
        if !commands.iter().any(|it| it.has("specifications") && it.has(package)) {
            findings.add((path, 1), "no tier checks this specification", INSTEAD);
        }
    }
    for (line, text) in (1..).zip(tree.files.get(TASKS).into_iter().flat_map(|it| it.lines())) {
        let Some(arm) = text.trim().strip_prefix("Task::") else { continue };
        let task = arm.split(['(', ' ']).next().unwrap_or_default().to_lowercase();
        if !NO_CHECKS.contains(&&*task) && !commands.iter().any(|it| it.has(&format!("xtask {task}"))) {
            findings.add((TASKS, line), format!("no tier runs `cargo xtask {task}`"), INSTEAD);
        }
    }
}

fn check_tests(tree: &Tree, commands: &[Command], findings: &mut Findings) {
    let (mut run, mut run_slow) = (BTreeSet::new(), BTreeSet::new());
    for package in &tree.packages {
        for target in targets::of(tree, package) {
            let commands: Vec<_> = commands.iter().filter(|it| it.runs(tree, package, &target)).collect();
            if commands.is_empty() {
                if target.has_own_harness {
                    findings.add((&target.root, 1), "no tier runs this test", INSTEAD);
                }
                continue;
            }
            // A checker that includes the tests of a crate runs them on its copy, and not on that crate.
            let is_own = |path: &&String| tree.package_of(path).is_some_and(|it| it.name == package.name);
            let files: Vec<_> = target.files(tree).into_iter().map(|it| &it.path).filter(is_own).collect();
            if commands.iter().any(|it| it.has("xtask test")) {
                run_slow.extend(files.clone());
            }
            run.extend(files);
        }
    }
    for file in &tree.rust {
        for (attribute, run) in [("#[test]", &run), ("#[tokio::test", &run), ("synod_slow::slow", &run_slow)]
        {
            if !run.contains(&file.path) {
                for line in file.find(attribute) {
                    findings.add((&file.path, line), "no tier runs this test", INSTEAD);
                }
            }
        }
    }
}

/// A line of a script, between two spaces.
struct Command(String);

impl Command {
    fn has(&self, words: &str) -> bool {
        self.0.contains(&format!(" {words} "))
    }

    /// Whether it runs all tests of this target. A command with a filter doesn't.
    fn runs(&self, tree: &Tree, package: &Package, target: &Target) -> bool {
        if self.has("xtask browser") {
            return target.option == "--test browser";
        }
        let is_filtered = self.has("--") && !self.has("-- --test-threads");
        let has_package = match self.has("-p") {
            true => self.has(&format!("-p {}", package.name)),
            false => self.has("--workspace") || tree.default_members.contains(&package.folder),
        };
        let names_targets = ["--lib", "--bin", "--test", "--example", "--doc"].iter().any(|it| self.has(it));
        let has_target = self.has(&target.option) || target.is_tested && !names_targets;
        (self.has("cargo test") || self.has("xtask test")) && !is_filtered && has_package && has_target
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::findings;

    /// The files that no tier covers if an area has these steps.
    fn left_out(steps: &str) -> Vec<String> {
        let test = "#[test] fn f() {}";
        let files = [
            ("Cargo.toml", "[workspace]\ndefault-members = ['a']"),
            (".ci/run", "step tests cargo test"),
            (".ci/areas/a", steps),
            ("a/Cargo.toml", "[package]\nname = 'a'\n[[test]]\nname = 'long'\ntest = false"),
            ("a/spec/A.tla", ""),
            ("a/src/lib.rs", "mod slow; mod inner { #[path = \"../quick.rs\"] mod tests; }"),
            ("a/src/orphan.rs", test),
            ("a/src/quick.rs", test),
            ("a/src/slow.rs", "#[synod_slow::slow] #[test] fn f() {}"),
            ("a/tests/long/main.rs", test),
            ("b/Cargo.toml", "[package]\nname = 'b'"),
            ("b/src/main.rs", test),
            ("xtask/src/main.rs", "Task::Bench(it)\nTask::Loom(it)"),
        ];
        findings(super::check, &files).iter().map(|it| it.split(':').next().unwrap().to_owned()).collect()
    }

    #[test]
    fn each_test_and_check_needs_its_own_step() {
        let steps = [
            ("specifications a", "a/spec/A.tla"),
            ("cargo xtask test -p a --tests", "a/src/slow.rs"),
            ("cargo xtask test -p a --test long", "a/tests/long/main.rs"),
            ("cargo test -p b", "b/src/main.rs"),
            ("cargo xtask loom", "xtask/src/main.rs"),
        ];
        let all = steps.map(|(step, _)| step).join("\n");
        assert_eq!(left_out(&all), ["a/src/orphan.rs"]);
        for (step, file) in steps {
            let found = left_out(&all.replace(step, &format!("# {step}")));
            assert!(found.len() == 2 && found.contains(&file.to_owned()), "{step}: {found:?}");
        }
    }

    #[test]
    fn a_command_with_a_filter_covers_nothing() {
        assert_eq!(left_out("cargo xtask test -p a -p b -- some::"), left_out(""));
    }
}
