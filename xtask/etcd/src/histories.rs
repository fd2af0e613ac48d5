//! Records what concurrent clients see while nodes fail, and checks that one sequence of revisions explains all of it.

mod audit;
mod clients;
mod journal;
mod model;
mod watchers;
mod workload;

use std::path::Path;
use std::thread;
use std::time::Duration;

pub(crate) use self::journal::Journal;
use anyhow::{Context as _, Result, ensure};
use synod_etcd_check::cluster::{Cluster, FAULTS, Fault, Spec};
use synod_etcd_check::process::{alongside, step};
use synod_etcd_check::{Run, Scenario};

/// Longer than an election, and than the TTL of a lease.
const FAULT_DURATION: Duration = Duration::from_secs(3);
const CALM_DURATION: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub(crate) struct Histories {
    /// Determines the choices of each client, but not their interleaving.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How often the leader and a follower suffer each fault.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Victim {
    Leader,
    Follower,
}

impl Scenario for Histories {
    fn run(&self, run: &Run) -> Result<()> {
        let round = FAULTS.into_iter().flat_map(|fault| [(fault, Victim::Leader), (fault, Victim::Follower)]);
        let plan = Vec::from_iter(round).repeat(self.rounds);
        for (name, server) in run.servers()? {
            step(&format!("{} faults with {name}", plan.len()), || {
                let journal = record(&run.directory.join(&name), Spec::new(server, 3), &plan, self.seed)?;
                let coverage = journal.coverage();
                println!(
                    "{}",
                    Vec::from_iter(coverage.map(|(what, count)| format!("{count} {what}"))).join(", ")
                );
                journal.ensure_no_violation()?;
                let missing = Vec::from_iter(coverage.into_iter().filter(|(_, count)| *count == 0));
                ensure!(missing.is_empty(), "the history proves too little: {missing:?}");
                Ok(())
            })?;
        }
        Ok(())
    }
}

/// Runs the clients on a new cluster during these faults. The result has all violations.
pub(crate) fn record(directory: &Path, spec: Spec, plan: &[(Fault, Victim)], seed: u64) -> Result<Journal> {
    // With frequent snapshots, a node that was away catches up from one.
    let spec = Spec { namespaces: true, flags: vec!["--snapshot-count=300".to_owned()], ..spec };
    let mut cluster = Cluster::start(directory, spec)?;
    let urls = cluster.urls();
    let faults = || plan.iter().try_for_each(|(fault, victim)| suffer(&mut cluster, *fault, *victim));
    let mut journals = alongside([seed], |seed, is_over| workload::run(&urls, seed, is_over), faults)?;
    let mut journal = journals.pop().context("no journal")?;
    cluster.ensure_running()?;
    audit::check(&mut journal);
    Ok(journal)
}

fn suffer(cluster: &mut Cluster, fault: Fault, victim: Victim) -> Result<()> {
    thread::sleep(CALM_DURATION);
    let node = match victim {
        Victim::Leader => cluster.leader()?,
        Victim::Follower => (cluster.leader()? + 1) % 3,
    };
    (fault.inject)(cluster, node)?;
    thread::sleep(FAULT_DURATION);
    (fault.repair)(cluster, node)?;
    cluster.wait_until_ready()
}
