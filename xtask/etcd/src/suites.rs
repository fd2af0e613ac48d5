//! The test suites of etcd's Python clients. What passes on etcd must pass on synod-etcd.
//!
//! tooz skips 25 of its tests with gRPC, and 24 with JSON. Two tests of python etcd3 are left out because they stop processes by name, and its
//! `test_user_pwd_auth` fails on both servers because of a wrong import.
//! On a busy host, `test_get_lock_concurrency_locking_same_lock` of tooz can time out: after a failed attempt, python etcd3's lock watches its key
//! without a start revision, so it waits forever if the holder releases the lock in between.

mod forward;
mod pytest;

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use clap::ValueEnum as _;
use synod_etcd_check::cluster::{Cluster, Server, Spec};
use synod_etcd_check::process::step;
use synod_etcd_check::{Run, Scenario};

use forward::Forwarder;
use pytest::{Outcomes, Suite};

/// The tests that pass on etcd and must fail on synod-etcd, each with the reason.
const EXCEPTIONS: &[(Suite, &str, &str)] = &[(
    Suite::Etcd3,
    "TestEtcd3::test_snapshot",
    "it opens the snapshot with etcdctl, which reads only files of etcd's storage engine",
)];

#[derive(clap::Args)]
pub(crate) struct Suites {
    /// Run only this suite.
    only: Option<Suite>,
}

impl Scenario for Suites {
    fn prepare(&self, _run: &Run) -> Result<()> {
        self.chosen().iter().try_for_each(|suite| suite.install())
    }

    fn run(&self, run: &Run) -> Result<()> {
        let (forwarder, mut problems) = (Forwarder::start()?, Vec::new());
        for &suite in self.chosen() {
            let tested = on_server(run, &forwarder, suite, run.server()?)?;
            let reference = match run.options.real_etcd {
                true => None,
                false => Some(on_server(run, &forwarder, suite, Server::Etcd)?),
            };
            let excepted = EXCEPTIONS.iter().filter(|it| it.0 == suite && !run.options.real_etcd);
            let excepted =
                excepted.inspect(|(_, test, reason)| println!("          except {test}: {reason}"));
            let excepted = BTreeSet::from_iter(excepted.map(|it| it.1.to_owned()));
            let found = compare(&tested, reference.as_ref(), &excepted, suite.passes_on_etcd());
            problems.extend(found.iter().map(|problem| format!("{suite}: {problem}")));
        }
        ensure!(problems.is_empty(), "\n{}", problems.join("\n"));
        Ok(())
    }
}

impl Suites {
    fn chosen(&self) -> &[Suite] {
        if self.only.is_some() { self.only.as_slice() } else { Suite::value_variants() }
    }
}

/// Runs a suite on a follower of a new cluster.
fn on_server(run: &Run, forwarder: &Forwarder, suite: Suite, server: Server) -> Result<Outcomes> {
    let name = if matches!(server, Server::Etcd) { "etcd" } else { "synod-etcd" };
    let directory = run.directory.join(format!("{suite}-on-{name}"));
    let outcomes = step(&format!("{suite} on {name}"), || {
        // python etcd3 expects the names that its own launcher gives to members.
        let spec = Spec { name_prefix: "pifpaf", ..Spec::new(server, 3) };
        let mut cluster = Cluster::start(&directory, spec)?;
        forwarder.point_at(&cluster.url((cluster.leader()? + 1) % 3)?)?;
        let outcomes = suite.run(&directory)?;
        cluster.ensure_running().map(|()| outcomes)
    })?;
    println!("          {outcomes}");
    Ok(outcomes)
}

/// What is wrong. The expected number of passes also catches a setup in which tests fail or are skipped on both servers.
fn compare(
    tested: &Outcomes,
    reference: Option<&Outcomes>,
    excepted: &BTreeSet<String>,
    passes_on_etcd: usize,
) -> Vec<String> {
    let mut problems = Vec::new();
    for test in excepted.difference(&tested.failed) {
        problems.push(format!("{test} is listed as an exception, but didn't fail"));
    }
    if let Some(reference) = reference {
        let lost = reference.passed.difference(&tested.passed).filter(|test| !excepted.contains(*test));
        problems.extend(lost.map(|test| format!("{test} passes only on etcd")));
        let needless = excepted.difference(&reference.passed);
        problems
            .extend(needless.map(|test| format!("{test} is listed as an exception, but fails on etcd too")));
    }
    let expected = passes_on_etcd.saturating_sub(excepted.len());
    if tested.passed.len() < expected {
        problems.push(format!("{} tests passed instead of {expected}", tested.passed.len()));
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a test. On etcd, `a` and `b` pass, and `c` fails.
    fn check(passed: &str, failed: &str, excepted: &str, expected: &[&str]) {
        let tests = |letters: &str| BTreeSet::from_iter(letters.chars().map(String::from));
        let outcomes = |passed, failed| Outcomes { passed: tests(passed), failed: tests(failed), skipped: 0 };
        assert_eq!(
            compare(&outcomes(passed, failed), Some(&outcomes("ab", "c")), &tests(excepted), 2),
            expected
        );
    }

    #[test]
    fn what_passes_on_etcd_must_pass() {
        check("ab", "c", "", &[]);
        check("ac", "b", "", &["b passes only on etcd"]);
        check("a", "c", "", &["b passes only on etcd", "1 tests passed instead of 2"]);
    }

    #[test]
    fn an_exception_must_be_needed() {
        check("a", "bc", "b", &[]);
        check("ab", "c", "b", &["b is listed as an exception, but didn't fail"]);
        check("ab", "c", "c", &["c is listed as an exception, but fails on etcd too"]);
    }
}
