//! `cargo xtask tidy`: checks the rules of the workspace, one file per rule.
//!
//! Each rule examines the [`Tree`] of tracked files and reports [`Finding`]s. Its tests show what it rejects and what it
//! accepts.

mod banned;
mod cycles;
mod dependencies;
mod layers;
mod lengths;
mod links;
mod manifests;
mod modules;
mod paths;
mod purity;
mod readmes;
mod rust;
mod targets;
#[cfg(test)]
mod testing;
mod tiers;
mod traits;
mod tree;

use std::collections::BTreeSet;

use clap::Parser;
use xtask::Verdict;

use tree::Tree;

/// Checks the rules of the workspace, such as allowed dependencies and file lengths.
#[derive(Parser)]
#[command(name = "cargo xtask tidy", bin_name = "cargo xtask tidy")]
struct Args {}

/// A violation of a rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Finding {
    path: String,
    line: usize,
    rule: &'static str,
    /// What is wrong.
    message: String,
    /// What to do about it.
    instead: String,
}

/// The violations of all rules.
#[derive(Default)]
struct Findings {
    /// The name of the rule that is being checked.
    rule: &'static str,
    all: Vec<Finding>,
}

impl Findings {
    fn add(&mut self, (path, line): (&str, usize), message: impl Into<String>, instead: impl Into<String>) {
        let (path, message, instead) = (path.to_owned(), message.into(), instead.into());
        self.all.push(Finding { path, line, rule: self.rule, message, instead });
    }
}

type Rule = fn(&Tree, &mut Findings);

/// Rules that only examine the files, with their names in findings.
const RULES: &[(&str, Rule)] = &[
    ("parse", lengths::check_syntax),
    ("dependencies", dependencies::check),
    ("manifest", manifests::check),
    ("pure protocols", purity::check),
    ("banned", banned::check_packages),
    ("banned", banned::check_sources),
    ("length", lengths::check),
    ("length", traits::check),
    ("import cycle", cycles::check),
    ("layers", layers::check),
    ("local path", paths::check),
    ("link", links::check),
    ("readme", readmes::check),
    ("tiers", tiers::check),
];

fn main() -> std::process::ExitCode {
    let Args {} = Args::parse();
    xtask::finish(run())
}

fn run() -> anyhow::Result<Verdict> {
    let root = xtask::workspace_root()?;
    let tree = Tree::read(&root)?;
    let mut findings = Findings { rule: "dependencies", all: Vec::new() };
    dependencies::check_weight(&root, &tree, &mut findings)?;
    for (name, rule) in RULES {
        findings.rule = name;
        rule(&tree, &mut findings);
    }
    let findings = BTreeSet::from_iter(findings.all);
    for Finding { path, line, rule, message, instead } in &findings {
        println!("{path}:{line}: {rule}: {message}; {instead}");
    }
    if findings.is_empty() {
        println!("{} files in {} packages follow all rules", tree.paths.len(), tree.packages.len());
        return Ok(Verdict::Holds);
    }
    println!("{} violations in {} files", findings.len(), tree.paths.len());
    Ok(Verdict::Broken)
}
