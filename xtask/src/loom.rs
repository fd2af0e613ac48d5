//! `cargo xtask loom`: tests concurrent code under every thread interleaving that loom finds.
//!
//! A property must hold in all of them. To show that the test can fail, a naive version of the code must violate the
//! property in at least one. The tests are in the modules called `threads`. They use `synod_kit::interleave`, whose output is
//! parsed here.

use std::fmt;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use crate::Verdict;

/// Packages with such tests. The first one is the tool itself.
const CRATES: [&str; 7] = ["interleave", "wal", "tcp", "node", "clock", "idgen", "locks"];

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    /// The crates [default: all].
    #[arg(value_name = "CRATE", value_parser = CRATES)]
    names: Vec<String>,
    /// Allow at least this many preemptions in searches that limit them. More take longer.
    #[arg(long, value_name = "N")]
    preemptions: Option<usize>,
    /// Only run tests whose path contains this.
    #[arg(long, value_name = "TEST", requires = "names")]
    only: Option<String>,
}

/// The purpose of a search.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    /// The property must hold.
    Holds,
    /// A naive version of the code must violate the property.
    Breaks,
}

/// The result of one search.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Search {
    name: String,
    kind: Kind,
    interleavings: u64,
    /// The limit of preemptions, or `all`.
    bound: String,
    time: Duration,
    failure: Option<String>,
}

impl Search {
    /// Parses a line of `synod_kit::interleave`. Returns `None` for other lines.
    fn parse(line: &str) -> Option<Self> {
        // The test harness may have written to the same line before.
        let (_, line) = line.split_once("interleavings\t")?;
        let mut fields = line.split('\t');
        let name = fields.next()?.to_owned();
        let kind = match fields.next()? {
            "holds" => Kind::Holds,
            "breaks" => Kind::Breaks,
            _ => return None,
        };
        let interleavings = fields.next()?.parse().ok()?;
        let bound = fields.next()?.to_owned();
        let time = Duration::from_millis(fields.next()?.parse().ok()?);
        let failure = fields.next().filter(|failure| *failure != "-").map(str::to_owned);
        Some(Self { name, kind, interleavings, bound, time, failure })
    }

    fn is_as_expected(&self) -> bool {
        (self.kind == Kind::Holds) == self.failure.is_none()
    }
}

impl fmt::Display for Search {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = match (self.kind, &self.failure) {
            (Kind::Holds, None) => "holds",
            (Kind::Holds, Some(_)) => "VIOLATED",
            (Kind::Breaks, Some(_)) => "naive fails",
            (Kind::Breaks, None) => "NAIVE PASSES",
        };
        let Self { interleavings, bound, name, .. } = self;
        let seconds = self.time.as_secs_f64();
        write!(f, "{interleavings:>13}  {bound:>11}  {seconds:>7.2}  {verdict:<13}  {name}")?;
        let failure = self.failure.as_deref().unwrap_or_default();
        // The details of a deadlock are only numbers of threads.
        match failure.split(';').next().unwrap_or_default() {
            "" => Ok(()),
            what => write!(f, ": {what}"),
        }
    }
}

/// The results of one crate.
#[derive(Debug, Default)]
struct Report {
    searches: Vec<Search>,
    failed: Vec<String>,
    is_success: bool,
}

impl Report {
    fn count(&self, kind: Kind) -> usize {
        self.searches.iter().filter(|search| search.kind == kind).count()
    }

    /// Returns what is wrong, if anything. With `only_some` of the tests, a single search is enough.
    fn complaint(&self, only_some: bool) -> Option<&'static str> {
        if !self.searches.iter().all(Search::is_as_expected) || !self.failed.is_empty() {
            return Some("a check failed");
        }
        if !self.is_success {
            return Some("the tests did not finish");
        }
        if self.searches.is_empty() {
            return Some("no test ran");
        }
        if !only_some && (self.count(Kind::Holds) == 0 || self.count(Kind::Breaks) == 0) {
            return Some("a property or a naive version is missing");
        }
        None
    }
}

pub(crate) fn run(args: &Args) -> Result<Verdict> {
    let root = crate::workspace_root()?;
    let begun = Instant::now();
    let is_wanted = |name: &&str| args.names.is_empty() || args.names.iter().any(|it| it == name);
    let names: Vec<_> = CRATES.into_iter().filter(is_wanted).collect();
    let programs = build(&root, &names)?;
    let (mut properties, mut naive, mut interleavings) = (0, 0, 0u64);
    let mut broken = false;
    println!(" interleavings  preemptions  seconds  verdict");
    for (name, program) in names.iter().zip(&programs) {
        println!("{name}");
        let report = check(program, name, args)?;
        properties += report.count(Kind::Holds);
        naive += report.count(Kind::Breaks);
        interleavings += report.searches.iter().map(|search| search.interleavings).sum::<u64>();
        if let Some(complaint) = report.complaint(args.only.is_some()) {
            broken = true;
            let test = report.failed.first().map_or_default(|test| format!(" --only {test}"));
            println!("{complaint}. To repeat it: cargo xtask loom {name}{test}");
        }
    }
    let seconds = begun.elapsed().as_secs_f64();
    println!(
        "{properties} properties, {naive} naive versions, {interleavings} interleavings, {seconds:.0} s"
    );
    Ok(if broken { Verdict::Broken } else { Verdict::Holds })
}

fn package(name: &str) -> String {
    match name {
        "interleave" => "synod-kit".to_owned(),
        _ => format!("synod-{name}"),
    }
}

/// Builds the unit tests of these crates, and returns their programs. With one call of cargo, they share their dependencies.
fn build(root: &Path, names: &[&str]) -> Result<Vec<PathBuf>> {
    let flags = format!("{} --cfg synod_loom", std::env::var("RUSTFLAGS").unwrap_or_default());
    let mut cargo = xtask::cargo();
    cargo
        .current_dir(root)
        .args(["test", "--quiet", "--no-run", "--lib", "--profile", "loom"])
        .args(["--message-format", "json-render-diagnostics", "--target-dir"])
        .arg(root.join("target/loom"))
        .args(names.iter().map(|name| format!("--package={}", package(name))))
        .env("RUSTFLAGS", flags.trim());
    let output = cargo.stderr(Stdio::inherit()).output().context("cannot start cargo")?;
    ensure!(output.status.success(), "the tests do not build");
    let messages = String::from_utf8(output.stdout)?;
    let find =
        |name: &&str| program(&messages, &package(name)).with_context(|| format!("{name} has no tests"));
    names.iter().map(find).collect()
}

/// Finds the unit tests of a package in cargo's JSON messages.
fn program(messages: &str, package: &str) -> Option<PathBuf> {
    let prefix = format!("{}-", package.replace('-', "_"));
    let paths = messages.split(r#""executable":""#).skip(1).filter_map(|rest| rest.split('"').next());
    paths
        .map(PathBuf::from)
        .find(|path| path.file_name().is_some_and(|it| it.to_string_lossy().starts_with(&prefix)))
}

/// Runs the tests of one crate and prints each result.
fn check(program: &Path, name: &str, args: &Args) -> Result<Report> {
    let filter =
        args.only.as_deref().unwrap_or(if name == "interleave" { "interleave::" } else { "threads::" });
    let mut command = Command::new(program);
    command
        .args([filter, "--nocapture", "--format=pretty"])
        .env("RUST_BACKTRACE", "0")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    if let Some(most) = args.preemptions {
        command.env("LOOM_MAX_PREEMPTIONS", most.to_string());
    }
    let mut child = command.spawn().context("cannot start the tests")?;
    // Naive versions panic, which is expected. The errors are only shown if the tests fail.
    let errors = child.stderr.take().context("a pipe")?;
    let errors = std::thread::spawn(move || std::io::read_to_string(errors));
    let mut report = Report::default();
    for line in BufReader::new(child.stdout.take().context("a pipe")?).lines() {
        let line = line.context("the output of the tests is not text")?;
        if let Some(search) = Search::parse(&line) {
            println!("{search}");
            report.searches.push(search);
        } else if let Some(test) = line.strip_prefix("test ").and_then(|it| it.strip_suffix(" ... FAILED")) {
            report.failed.push(test.to_owned());
        }
    }
    report.is_success = child.wait().context("cannot wait for the tests")?.success();
    let errors = errors.join().ok().context("a thread panicked")?.context("the errors are not text")?;
    if !report.is_success {
        eprintln!("{errors}");
    }
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOLDS: &str = "interleavings\ta lane\tholds\t1454\t4\t557\t-";
    const BROKEN: &str = "interleavings\ta lane\tholds\t9\tall\t1\tdeadlock; threads = [(Id(0))]";
    const NAIVE: &str =
        "test x ... interleavings\tRoomInTwoSteps\tbreaks\t2\tall\t0\tthe lane holds too much";
    const UNBROKEN: &str = "interleavings\tRoomInTwoSteps\tbreaks\t200\tall\t10\t-";

    fn report(lines: &[&str]) -> Report {
        let searches = lines.iter().map(|line| Search::parse(line).expect("a search")).collect();
        Report { searches, failed: Vec::new(), is_success: true }
    }

    #[test]
    fn lines_are_parsed_and_printed() {
        let row = |line: &str| Search::parse(line).expect("a search").to_string();
        assert_eq!(row(HOLDS), "         1454            4     0.56  holds          a lane");
        assert_eq!(row(BROKEN), "            9          all     0.00  VIOLATED       a lane: deadlock");
        assert_eq!(
            row(NAIVE),
            "            2          all     0.00  naive fails    RoomInTwoSteps: the lane holds too much"
        );
        assert_eq!(row(UNBROKEN), "          200          all     0.01  NAIVE PASSES   RoomInTwoSteps");
        assert_eq!(Search::parse("test x ... ok"), None);
    }

    #[test]
    fn each_package_gets_its_own_program() {
        let messages =
            r#"{"executable":null}{"executable":"/t/synod_wal-1"}{"executable":"/t/synod_locks-2"}"#;
        assert_eq!(program(messages, &package("wal")), Some("/t/synod_wal-1".into()));
        assert_eq!(program(messages, &package("locks")), Some("/t/synod_locks-2".into()));
        assert_eq!(program(messages, &package("tcp")), None);
    }

    #[test]
    fn failures_and_missing_tests_are_reported() {
        assert_eq!(report(&[HOLDS, NAIVE]).complaint(false), None);
        for lines in [&[HOLDS, UNBROKEN][..], &[BROKEN, NAIVE], &[HOLDS], &[NAIVE], &[]] {
            assert!(report(lines).complaint(false).is_some(), "{lines:?}");
        }
        for line in [HOLDS, NAIVE] {
            assert_eq!(report(&[line]).complaint(true), None);
        }
        assert!(report(&[]).complaint(true).is_some(), "no test has this name");
        let crashed = Report { is_success: false, ..report(&[HOLDS, NAIVE]) };
        assert_eq!(crashed.complaint(false), Some("the tests did not finish"));
    }
}
