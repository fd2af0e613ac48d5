//! How a scenario is prepared, and then run in a sandbox.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::Result;
use synod_rig::sandbox::{self, Output};
use xtask::Verdict;
use xtask::tools::{Unavailable, installed};

use crate::cluster::{self, Protocol, Server};
use crate::{process, tools};

/// The arguments of a subcommand, and what it does.
pub trait Scenario {
    /// Installs and builds what [`Self::run`] needs, which has no network. etcd and etcdctl are installed anyway.
    fn prepare(&self, _run: &Run) -> Result<()> {
        Ok(())
    }

    /// Runs as root and as the first process of new PID, mount and network namespaces. So every port is free, and nothing survives it.
    /// An error fails the scenario, unless it is [`Unavailable`].
    fn run(&self, run: &Run) -> Result<()>;
}

/// The arguments that all scenarios take.
#[derive(Clone, clap::Args)]
pub struct Options {
    /// Test the real etcd instead of synod-etcd.
    #[arg(long, global = true, conflicts_with_all = ["release", "server", "protocol"])]
    pub real_etcd: bool,
    /// Build and test an optimised synod-etcd.
    #[arg(long, global = true, conflicts_with = "server")]
    pub release: bool,
    /// Test this build of synod-etcd.
    #[arg(long, global = true, value_name = "PATH")]
    pub server: Option<PathBuf>,
    /// The consensus protocol of synod-etcd [default: raft].
    #[arg(long, global = true)]
    pub protocol: Option<Protocol>,
}

/// One run of a scenario.
pub struct Run {
    /// From the command line.
    pub options: Options,
    /// `target/etcd/SCENARIO`, which starts empty.
    pub directory: PathBuf,
}

impl Run {
    /// The server under test, as the command line chooses it.
    pub fn server(&self) -> Result<Server> {
        if self.options.real_etcd {
            return Ok(Server::Etcd);
        }
        let program = match &self.options.server {
            Some(path) => std::path::absolute(path)?,
            None if self.options.release => process::in_target("release/synod-etcd")?,
            None => process::sibling("synod-etcd")?,
        };
        Ok(Server::Synod { program, protocol: self.options.protocol.unwrap_or(Protocol::Raft) })
    }

    /// That server with its name, with both protocols unless the command line chooses one.
    pub fn servers(&self) -> Result<Vec<(String, Server)>> {
        let Server::Synod { program, protocol } = self.server()? else {
            return Ok(vec![("etcd".to_owned(), Server::Etcd)]);
        };
        let second = self.options.protocol.is_none().then_some(Protocol::Paxos);
        let named =
            |protocol| (process::name(&protocol), Server::Synod { program: program.clone(), protocol });
        Ok([protocol].into_iter().chain(second).map(named).collect())
    }
}

/// Prepares the scenario, and repeats this process's command line in a sandbox. There, it runs the scenario.
pub fn execute(name: &str, scenario: &dyn Scenario, options: Options) -> Result<Verdict> {
    if let Some(directory) = sandbox::enter()? {
        process::catch_interrupts()?;
        let begun = Instant::now();
        let result = scenario.run(&Run { options, directory: directory.clone() });
        return report(name, result.map(|()| begun), &directory);
    }
    let output = Output::claim("etcd", name)?;
    let run = Run { options, directory: output.path.clone() };
    for (program, package) in [("curl", "curl"), ("ip", "iproute2"), ("openssl", "openssl")] {
        installed(program, package)?;
    }
    tools::etcd()?;
    if run.options.release {
        tools::build_release(&[])?;
    }
    scenario.prepare(&run)?;
    output.repeat_inside()
}

fn report(name: &str, result: Result<Instant>, directory: &Path) -> Result<Verdict> {
    match result {
        Ok(begun) => {
            println!("{name} passed in {:.1?}.", begun.elapsed());
            Ok(Verdict::Holds)
        }
        Err(error) if error.is::<Unavailable>() => Err(error),
        Err(error) => {
            cluster::print_log_tails();
            println!("{name} FAILED: {error:#}\nThe logs are in {}.", directory.display());
            Ok(Verdict::Broken)
        }
    }
}
