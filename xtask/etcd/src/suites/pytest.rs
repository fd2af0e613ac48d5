//! Installs and runs one suite, on `localhost:2379`.

use std::collections::BTreeSet;
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use synod_etcd_check::tools;
use synod_kit::{Process, output};

const PYTEST: &[&str] = &["pytest==7.4.4", "pytest-timeout==2.3.1", "testtools==2.7.2", "fixtures==4.1.0"];
const GATEWAY: &[&str] = &["etcd3gw==2.8.0", "oslotest==5.0.0"];
/// These clients and their tests break with later major versions of protobuf, tenacity, hypothesis and oslo.utils.
const GRPC: &[&str] = &[
    "etcd3==0.12.0",
    "tooz==3.1.0",
    "oslo.utils==7.4.0",
    "oslo.serialization==5.6.0",
    "grpcio==1.86.1",
    "protobuf==3.20.3",
    "tenacity==6.3.1",
    "hypothesis==5.49.0",
    "mock==5.2.0",
    "setuptools==75.8.0",
];

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Suite {
    /// etcd3gw, a client of the JSON gateway.
    Etcd3gw,
    /// python etcd3, a gRPC client.
    Etcd3,
    /// The groups and locks of tooz, on python etcd3.
    Tooz,
    /// The same on etcd3gw.
    ToozGateway,
}

/// Tests are named `Class::method`.
#[derive(Default)]
pub(super) struct Outcomes {
    pub(super) passed: BTreeSet<String>,
    pub(super) failed: BTreeSet<String>,
    pub(super) skipped: usize,
}

impl Suite {
    /// How many tests pass on etcd 3.5.16.
    pub(super) const fn passes_on_etcd(self) -> usize {
        match self {
            Self::Etcd3gw => 23,
            Self::Etcd3 => 79,
            Self::Tooz => 51,
            Self::ToozGateway => 52,
        }
    }

    pub(super) fn install(self) -> Result<()> {
        self.pytest(Path::new("")).map(drop)
    }

    /// The output goes to `pytest.log` in the directory.
    pub(super) fn run(self, directory: &Path) -> Result<Outcomes> {
        let log = directory.join("pytest.log");
        let status = Process::start(&mut self.pytest(directory)?, &log)?.wait(Duration::MAX)?;
        // 1 means that tests have failed.
        ensure!(
            matches!(status.code(), Some(0 | 1)),
            "pytest didn't finish ({status}); see {}",
            log.display()
        );
        Ok(Outcomes::parse(&fs::read_to_string(log)?))
    }

    fn pytest(self, directory: &Path) -> Result<Command> {
        let python = match self {
            Self::Etcd3gw => tools::pypi("etcd3gw", &[PYTEST, GATEWAY].concat())?,
            _ => tools::pypi("python-clients", &[PYTEST, GATEWAY, GRPC].concat())?,
        };
        let etcdctl = tools::etcdctl()?;
        let mut command = Command::new("/usr/bin/timeout");
        command.current_dir(directory).env_clear().env("PATH", etcdctl.parent().context("no directory")?);
        command.env("HYPOTHESIS_STORAGE_DIRECTORY", directory.join("hypothesis"));
        command.arg("20m").arg(python.join("bin/pytest"));
        command.args(["--verbose", "--timeout=180", "--tb=short", "-p", "no:cacheprovider"]);
        let tooz = ["--pyargs", "tooz.tests.test_coordination"];
        match self {
            Self::Etcd3gw => command.args(["--pyargs", "etcd3gw.tests.test_etcd3gw"]),
            Self::Etcd3 => command
                .current_dir(etcd3_source(&python)?)
                // Nested transactions and comparisons of ranges are tested only for exactly this version.
                .env("TEST_ETCD_VERSION", "v3.3")
                .env("PYTHON_ETCD_HTTP_URL", "http://localhost:2379")
                // The tests of serializable reads stop processes by name.
                .args(["-k", "not serializable", "--hypothesis-seed=1", "tests"]),
            Self::Tooz => command.args(tooz).env("TOOZ_TEST_URL", "etcd3://localhost:2379"),
            Self::ToozGateway => {
                command.args(tooz).env("TOOZ_TEST_URL", "etcd3+http://localhost:2379?api_version=v3")
            }
        };
        Ok(command)
    }
}

impl fmt::Display for Suite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&synod_rig::process::name(self))
    }
}

impl Outcomes {
    /// Reads lines such as `file.py::Class::method PASSED [ 5%]`, and the summary at the end, which also has timeouts.
    fn parse(log: &str) -> Self {
        let mut outcomes = Self::default();
        for line in log.lines() {
            let mut words = line.split(' ');
            let Some((_, test)) = words.clone().take(2).find_map(|it| it.split_once("::")) else { continue };
            match words.find(|word| ["PASSED", "FAILED", "ERROR", "SKIPPED"].contains(word)) {
                Some("PASSED") => outcomes.passed.extend([test.to_owned()]),
                Some("SKIPPED") => outcomes.skipped += 1,
                Some(_) => outcomes.failed.extend([test.to_owned()]),
                None => {}
            }
        }
        outcomes.passed = &outcomes.passed - &outcomes.failed;
        outcomes
    }
}

impl fmt::Display for Outcomes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} skipped, {} failed", self.passed.len(), self.skipped, self.failed.len())?;
        self.failed.iter().try_for_each(|test| write!(f, " {test}"))
    }
}

/// Only the source package of python etcd3 has its tests.
fn etcd3_source(python: &Path) -> Result<PathBuf> {
    tools::once("etcd3-source", |root| {
        let mut pip = Command::new(python.join("bin/pip"));
        output(
            pip.args(["download", "--no-deps", "--no-binary=etcd3", "etcd3==0.12.0", "--dest"]).arg(root),
        )?;
        let tests = ["--strip-components=1", "-xf", "etcd3-0.12.0.tar.gz", "etcd3-0.12.0/tests"];
        output(Command::new("tar").current_dir(root).args(tests)).map(drop)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_and_a_failed_teardown_are_failures() {
        let log = "f.py::A::good PASSED\nf.py::A::torn PASSED\nf.py::A::torn ERROR\n::A::slow \n+++ Timeout +++\nFAILED\n\
                   ::A::other SKIPPED (why)\nFAILED ::A::slow - Failed: Timeout";
        assert_eq!(Outcomes::parse(log).to_string(), "1 passed, 1 skipped, 2 failed A::slow A::torn");
    }
}
