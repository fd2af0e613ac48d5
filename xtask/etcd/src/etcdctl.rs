//! What people do with etcdctl and curl: locks, elections, leases and the administration of a cluster.

pub(crate) mod commands;
mod gateway;
mod maintenance;
mod members;
mod recipes;

use anyhow::Result;
use synod_etcd_check::cluster::{Cluster, Spec};
use synod_etcd_check::process::step;
use synod_etcd_check::{Run, Scenario};

use commands::Shell;

type Check = fn(&mut Shell<'_>) -> Result<()>;

/// Each check with what it shows. All share one cluster, which the last check shrinks.
const CHECKS: &[(&str, Check)] = &[
    ("endpoint status, health and hashkv agree", maintenance::endpoints),
    ("lock runs one command at a time", recipes::mutual_exclusion),
    ("a killed holder's lock is released after its TTL", recipes::killed_holder),
    ("a holder keeps its lock across an election", recipes::lock_across_election),
    ("elect -l sees each leader", recipes::election),
    ("lease keep-alive renews a lease until it is killed", recipes::lease),
    ("the Lock service and etcdctl lock exclude each other", gateway::lock),
    ("the Election service and etcdctl elect take turns", gateway::election),
    ("an exhausted quota raises an alarm, and has a way out", maintenance::quota),
    ("users and roles apply while auth is enabled", maintenance::users),
    ("move-leader reaches each node", members::move_leader),
    ("a learner is promoted, and removed", members::promote),
    ("member remove keeps the quorum", members::remove),
];

#[derive(clap::Args)]
pub(crate) struct Etcdctl {
    /// Run only the checks whose description contains this text.
    only: Option<String>,
}

impl Scenario for Etcdctl {
    fn run(&self, run: &Run) -> Result<()> {
        let flags = vec![format!("--quota-backend-bytes={}", maintenance::QUOTA_BYTES)];
        let spec = Spec { flags, ..Spec::new(run.server()?, 3) };
        let cluster = step("start three nodes", || Cluster::start(&run.directory.join("nodes"), spec))?;
        let (mut shell, mut count) = (Shell { run, cluster }, 0);
        for (name, check) in CHECKS {
            if self.only.as_ref().is_none_or(|it| name.contains(it)) {
                step(name, || check(&mut shell))?;
                count += 1;
            }
        }
        anyhow::ensure!(count > 0, "no check has such a description");
        println!("{count} of {} checks have run.", CHECKS.len());
        shell.cluster.ensure_running()
    }
}
