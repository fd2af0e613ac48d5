//! `cargo xtask fuzz`: run decoders, recovery and the protocols with mutated bytes.
//!
//! The targets are in `xtask/fuzz/`. Each starts from valid inputs, from those that earlier runs kept in `target/fuzz/corpus`, and
//! from inputs that once found a bug (`xtask/fuzz/regressions`).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};

use crate::{Verdict, workspace_root};

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    /// The targets to run [default: all].
    targets: Vec<String>,
    /// How long to fuzz, in seconds, for all targets together.
    #[arg(long, default_value_t = 120)]
    seconds: u64,
    /// Don't fuzz: only run the seeds, and every input that once found a bug.
    #[arg(long, conflicts_with_all = ["targets", "seconds", "input"])]
    replay: bool,
    /// Run one target on this file only.
    #[arg(long, value_name = "FILE", conflicts_with = "seconds")]
    input: Option<PathBuf>,
}

/// The result of fuzzing one target.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Outcome {
    executions: u64,
    per_second: u64,
    /// How many edges of the control flow were reached at the beginning and at the end.
    edges: Option<(u64, u64)>,
    /// Inputs that reached new code.
    kept: u64,
    /// The input that failed, or took too much time or memory.
    failure: Option<PathBuf>,
}

impl Outcome {
    /// Reads libFuzzer's output.
    fn parse(log: &str) -> Self {
        let statistic = |name: &str| {
            let line = log.lines().find_map(|line| line.strip_prefix(&format!("stat::{name}:")));
            line.and_then(|value| value.trim().parse().ok()).unwrap_or(0)
        };
        let edges = |line: &str| -> Option<u64> {
            let (_, behind) = line.split_once("cov: ")?;
            behind.split_whitespace().next()?.parse().ok()
        };
        let first = log.lines().find(|line| line.contains("INITED")).and_then(edges);
        let last = log.lines().filter(|line| line.starts_with('#')).filter_map(edges).max();
        let failure = log.lines().find_map(|line| line.split_once("Test unit written to ")).map(|it| it.1);
        Self {
            executions: statistic("number_of_executed_units"),
            per_second: statistic("average_exec_per_sec"),
            edges: first.zip(last),
            kept: statistic("new_units_added"),
            failure: failure.map(|path| PathBuf::from(path.trim())),
        }
    }

    /// A line of the table.
    fn row(&self, target: &str) -> String {
        let (before, after) = self.edges.unwrap_or_default();
        let found = self.failure.as_ref().map_or("nothing", |_| "A FAILURE");
        format!(
            "{target:<14} {:>12} {:>9} {after:>7} {:>7} {:>7}  {found}",
            self.executions,
            self.per_second,
            after.saturating_sub(before),
            self.kept
        )
    }
}

const HEAD: &str = "target           executions    exec/s   edges     new    kept  found";

pub(crate) fn run(args: &Args) -> Result<Verdict> {
    let root = workspace_root()?;
    if args.replay {
        return verdict(&mut cargo(&root, "test"));
    }
    if let Some(input) = &args.input {
        let [target] = args.targets.as_slice() else { bail!("--input needs the name of one target") };
        return verdict(cargo(&root, "run").args(["--example", "fuzz", "--", "run", target]).arg(input));
    }
    let folder = root.join("target/fuzz");
    let seeds = folder.join("seeds");
    let written = verdict(cargo(&root, "run").args(["--example", "fuzz", "--", "seeds"]).arg(&seeds))?;
    ensure!(written == Verdict::Holds, "the seeds could not be written");
    let targets = chosen(&names(&seeds)?, &args.targets)?;
    ensure!(
        args.seconds >= targets.len() as u64,
        "--seconds is too short: there are {} targets, and each needs a second",
        targets.len()
    );
    let fuzzer = build(&root)?;
    let each = args.seconds / targets.len() as u64;
    let mut outcomes = BTreeMap::new();
    for target in &targets {
        eprintln!("fuzzing {target} for {each} s");
        outcomes.insert(target.clone(), fuzz(&root, &fuzzer, target, each)?);
    }
    Ok(report(&outcomes))
}

/// Prints a table, and for each failure a command that repeats it.
fn report(outcomes: &BTreeMap<String, Outcome>) -> Verdict {
    println!("{HEAD}");
    for (target, outcome) in outcomes {
        println!("{}", outcome.row(target));
    }
    let mut verdict = Verdict::Holds;
    for (target, outcome) in outcomes {
        if let Some(input) = &outcome.failure {
            verdict = Verdict::Broken;
            println!(
                "{target} fails. Repeat it with: cargo xtask fuzz {target} --input {}\n\
                 When it's fixed, keep the input in xtask/fuzz/regressions/{target}",
                input.display()
            );
        }
    }
    verdict
}

/// The names of all targets: each has a folder with its seeds.
fn names(seeds: &Path) -> Result<Vec<String>> {
    let folders = std::fs::read_dir(seeds).with_context(|| format!("listing {}", seeds.display()))?;
    let mut names = Vec::new();
    for folder in folders {
        names.extend(folder?.file_name().into_string());
    }
    names.sort();
    Ok(names)
}

fn chosen(all: &[String], wanted: &[String]) -> Result<Vec<String>> {
    for name in wanted {
        ensure!(all.contains(name), "there is no target {name}; choose from: {}", all.join(", "));
    }
    Ok(if wanted.is_empty() { all.to_vec() } else { wanted.to_vec() })
}

/// A cargo command for the package with the targets.
fn cargo(root: &Path, command: &str) -> Command {
    let mut cargo = xtask::cargo();
    cargo.args([command, "--quiet", "--package", "synod-fuzz"]).current_dir(root);
    cargo
}

fn verdict(command: &mut Command) -> Result<Verdict> {
    let status = command.status().context("starting cargo")?;
    Ok(if status.success() { Verdict::Holds } else { Verdict::Broken })
}

/// What libFuzzer needs to see which code an input reaches. There is no sanitizer: our code has no `unsafe`, and assertions
/// and overflow checks find bugs at twice the speed.
const COVERAGE: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares -Ccodegen-units=1 --cfg fuzzing \
    -Cdebug-assertions=on -Coverflow-checks=on";

/// Builds the fuzzer and returns its path.
fn build(root: &Path) -> Result<PathBuf> {
    // With an explicit target, the flags don't apply to build scripts, which couldn't be linked with them.
    let host = Command::new("rustc").args(["--print", "host-tuple"]).output().context("starting rustc")?;
    let host = String::from_utf8(host.stdout)?.trim().to_owned();
    let mut build = cargo(root, "build");
    build.args(["--release", "--features", "libfuzzer-sys", "--bin", "fuzzer", "--target", &host]);
    build.arg("--target-dir").arg(root.join("target/fuzz"));
    ensure!(verdict(build.env("RUSTFLAGS", COVERAGE))? == Verdict::Holds, "the fuzzer does not build");
    Ok(root.join("target/fuzz").join(host).join("release/fuzzer"))
}

/// Runs one target.
fn fuzz(root: &Path, fuzzer: &Path, target: &str, seconds: u64) -> Result<Outcome> {
    let folder = root.join("target/fuzz");
    let [corpus, found, logs] = ["corpus", "found", "logs"].map(|it| folder.join(it));
    let (corpus, found) = (corpus.join(target), found.join(target));
    for made in [&corpus, &found, &logs] {
        std::fs::create_dir_all(made).with_context(|| format!("creating {}", made.display()))?;
    }
    let regressions = root.join("xtask/fuzz/regressions").join(target);
    let inputs = [folder.join("seeds").join(target), regressions].into_iter().filter(|it| it.is_dir());
    let output = Command::new(fuzzer)
        .env("FUZZ_TARGET", target)
        .arg(&corpus)
        .args(inputs)
        .arg(format!("-max_total_time={seconds}"))
        .arg(format!("-artifact_prefix={}/", found.display()))
        .args(["-print_final_stats=1", "-timeout=20", "-rss_limit_mb=2048", "-max_len=8192"])
        .current_dir(root)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .output()
        .with_context(|| format!("starting {}", fuzzer.display()))?;
    let log = String::from_utf8_lossy(&output.stderr);
    let path = logs.join(format!("{target}.log"));
    std::fs::write(&path, log.as_bytes()).with_context(|| format!("writing {}", path.display()))?;
    let outcome = Outcome::parse(&log);
    ensure!(
        output.status.success() || outcome.failure.is_some(),
        "{target} did not run ({}); see {}",
        output.status,
        path.display()
    );
    Ok(outcome)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = "INFO: seed corpus: files: 12\n\
        #13\tINITED cov: 700 ft: 801 corp: 9/900b exec/s: 0 rss: 40Mb\n\
        #200\tNEW    cov: 712 ft: 830 corp: 10/1000b lim: 100 exec/s: 0 rss: 41Mb\n\
        #5000\tDONE   cov: 712 ft: 830 corp: 10/1000b lim: 100 exec/s: 2500 rss: 41Mb\n\
        stat::number_of_executed_units: 5000\n\
        stat::average_exec_per_sec:     2500\n\
        stat::new_units_added:          1\n";

    #[test]
    fn reads_the_output_of_libfuzzer() {
        let outcome = Outcome::parse(LOG);
        let quiet =
            Outcome { executions: 5000, per_second: 2500, edges: Some((700, 712)), kept: 1, failure: None };
        assert_eq!(outcome, quiet);
        let words: Vec<String> = outcome.row("wire").split_whitespace().map(str::to_owned).collect();
        assert_eq!(words, ["wire", "5000", "2500", "712", "12", "1", "nothing"]);
        assert_eq!(words.len(), HEAD.split_whitespace().count());
    }

    #[test]
    fn a_failure_fails_the_run() {
        let log = format!("{LOG}artifact_prefix='f/'; Test unit written to f/crash-1234\nBase64: AA==\n");
        let failed = Outcome::parse(&log);
        assert_eq!(failed.failure, Some(PathBuf::from("f/crash-1234")));
        let passed = ("wire".to_owned(), Outcome::parse(LOG));
        assert_eq!(report(&BTreeMap::from([passed.clone()])), Verdict::Holds);
        assert_eq!(report(&BTreeMap::from([passed, ("wal".to_owned(), failed)])), Verdict::Broken);
    }

    #[test]
    fn unknown_targets_are_refused() {
        let all = ["wal".to_owned(), "wire".to_owned()];
        assert_eq!(chosen(&all, &[]).expect("all of them"), all);
        assert_eq!(chosen(&all, &all[1..]).expect("one of them"), all[1..]);
        assert!(chosen(&all, &["none".to_owned()]).is_err());
    }
}
