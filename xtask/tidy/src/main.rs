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
mod rust;
mod targets;
#[cfg(test)]
mod testing;
mod tiers;
mod traits;
mod tree;

use std::fmt;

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

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, line, rule, message, instead } = self;
        write!(f, "{path}:{line}: {rule}: {message}; {instead}")
    }
}

/// The violations of all rules.
#[derive(Default)]
struct Findings(Vec<Finding>);

impl Findings {
    fn add(
        &mut self,
        rule: &'static str,
        (path, line): (&str, usize),
        message: impl Into<String>,
        instead: impl Into<String>,
    ) {
        let (path, message, instead) = (path.to_owned(), message.into(), instead.into());
        self.0.push(Finding { path, line, rule, message, instead });
    }
}

type Rule = fn(&Tree, &mut Findings);

/// Rules that only examine the files.
const RULES: &[Rule] = &[
    dependencies::check,
    manifests::check,
    purity::check,
    banned::check_packages,
    banned::check_sources,
    lengths::check,
    traits::check,
    cycles::check,
    layers::check,
    paths::check,
    links::check,
    tiers::check,
];

fn main() -> std::process::ExitCode {
    let Args {} = Args::parse();
    xtask::finish(run())
}

fn run() -> anyhow::Result<Verdict> {
    let root = xtask::workspace_root()?;
    let tree = Tree::read(&root)?;
    let mut findings = Findings::default();
    for rule in RULES {
        rule(&tree, &mut findings);
    }
    dependencies::check_weight(&root, &tree, &mut findings)?;
    let mut findings = findings.0;
    findings.sort();
    findings.dedup();
    for finding in &findings {
        println!("{finding}");
    }
    if findings.is_empty() {
        println!("{} files in {} packages follow all rules", tree.paths.len(), tree.packages.len());
        return Ok(Verdict::Holds);
    }
    println!("{} violations in {} files", findings.len(), tree.paths.len());
    Ok(Verdict::Broken)
}
